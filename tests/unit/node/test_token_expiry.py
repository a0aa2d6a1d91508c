"""Which tokens are announced before they expire, and what the log says afterwards."""

import pytest
from twisted.logger import capturedLogs, formatEvent

from minicloud.kv.commands import CreateToken, RevokeToken
from minicloud.kv.tokens import Tokens
from tests.sim.branches.put_back import stop_in_order
from tests.sim.stage import elect, propose_directly, world_of

DAY_S = 86400


def creation(name, ttl_s, heir_of=0):
    return CreateToken(name, name.encode().ljust(32), ttl_ms=int(ttl_s * 1000), heir_of=heir_of)


@pytest.mark.parametrize(
    ("days", "days_left", "is_named"),
    [(90, 7.1, False), (90, 6.9, True), (3, 1.1, False), (3, 0.9, True), (1.1, 0, True), (1, 0, False), (0, 0, False)],
)
def test_a_long_lived_token_is_named_in_its_last_week_or_third(days, days_left, is_named):
    tokens = Tokens()
    tokens.apply(1, creation("shop", days * DAY_S))
    assert ("shop" in tokens.names_to_replace(lambda token: days_left * DAY_S)) == is_named


def test_only_the_newest_token_of_an_application_is_named():
    tokens = Tokens()
    tokens.apply(1, creation("first", 9 * DAY_S))
    tokens.apply(2, creation("second", 9 * DAY_S, heir_of=1))
    tokens.apply(3, creation("third", 9 * DAY_S, heir_of=1))
    assert tokens.names_to_replace(lambda token: 1) == {"third"}
    tokens.apply(4, RevokeToken("third"))
    assert tokens.names_to_replace(lambda token: 1) == {"second"}


@pytest.mark.parametrize("voters", [1, 3])
def test_an_expiry_is_logged_once_on_each_node_even_after_a_restart(voters):
    world = world_of(voters)
    leader_id = elect(world).node_id
    with capturedLogs() as logged:
        for command in (creation("shop", 1), creation("bank", 1), RevokeToken("bank")):
            propose_directly(world, command)
        world.run(3)
        stop_in_order(world, leader_id)
        world.start(leader_id)
        elect(world)
    lines = [line.partition(", at ")[0] for line in map(formatEvent, logged) if "token_expire" in line]
    assert lines == ['token_expire {"token":"shop"} by (cluster)'] * voters
