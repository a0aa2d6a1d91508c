"""Deadlines, last uses and backups while clocks are wrong, or members are silent."""

from datetime import datetime

import pytest
from twisted.internet.defer import Deferred

from minicloud.web.member_clocks import BRIEF_TIMEOUT_S, MAX_DATE_LAG_S
from minicloud.web.tokens.uses import SAVE_PAUSE_S, TICK_S
from tests.sim.stage import elect, world_of
from tests.support.world import ROLES, RealWorld, new_cluster
from tests.unit.web.backups import NDJSON, download, restore
from tests.unit.web.credentials import BEARER, TOKEN, listed, new_token, record_uses, rotate

pytestmark = pytest.mark.thorough(but_first=1)

HOUR_S = 3600
YEAR_S = 365 * 24 * HOUR_S

ROUND_TRIPS_S = 0.1
"""Time for a request that waits for no silent member."""


def guarded(cluster):
    world = RealWorld(cluster, auth_token=TOKEN, auth_reads=True)
    record_uses(world)
    return world


@pytest.fixture
def world():
    return guarded(new_cluster())


def run(world, seconds):
    for _ in range(round(seconds / ROUND_TRIPS_S)):
        world.pass_time(ROUND_TRIPS_S)
        world.network.settle()


def move_clocks(world, seconds, *roles):
    for role in roles or ROLES:
        world.cluster.machines[world.id_of(role)].wall_offset_s += seconds
    run(world, MAX_DATE_LAG_S)


def silence(world, *roles):
    """Let the HTTP requests to these members time out. Their Raft links stay."""
    addresses = [world.member(role).http_addr for role in roles]
    for server in world.servers.values():
        clocks = server.application.clocks

        def date_of(member, timeout_s, original=clocks.date_of):
            if member.http_addr not in addresses:
                return original(member, timeout_s)
            return Deferred().addTimeout(timeout_s, world.clock, time_out)

        clocks.date_of = date_of


def time_out(_result, _timeout_s):
    raise ValueError("no response")


def took_s(world, work):
    began_s = world.clock.seconds()
    work()
    return world.clock.seconds() - began_s


def works_on(world, token):
    return [world.ask("GET", "/kv/a", token, node=role).code != 401 for role in ROLES]


# Deadlines


@pytest.mark.medium
@pytest.mark.parametrize("wrong", ["leader", "follower"])
@pytest.mark.parametrize("offset_s", [-2 * HOUR_S, -100])
def test_one_slow_clock_shortens_no_grace_and_no_ttl(world, wrong, offset_s):
    earlier = new_token(world, "app")
    move_clocks(world, offset_s, wrong)
    rotated = rotate(world, "app", "1m", ttl="1m")
    created = new_token(world, "guest", ttl="1m")
    move_clocks(world, -offset_s, wrong)
    move_clocks(world, 50)
    assert all(all(works_on(world, token)) for token in (earlier, rotated, created))
    move_clocks(world, 10)
    assert not any(any(works_on(world, token)) for token in (earlier, rotated, created))


def test_a_fast_leader_accepts_the_token_that_it_has_made(world):
    move_clocks(world, 2 * HOUR_S, "leader")
    assert all(works_on(world, new_token(world, "guest", ttl="1m")))


def test_a_fast_follower_prolongs_no_token(world):
    move_clocks(world, 2 * HOUR_S, "follower")
    guest = new_token(world, "guest", ttl="1m")
    move_clocks(world, 60, "leader", "other")
    assert not any(works_on(world, guest))


def test_a_silent_member_delays_no_token_no_grace_and_no_backup(world):
    silence(world, "other")
    assert took_s(world, lambda: new_token(world, "app", ttl="1h")) < ROUND_TRIPS_S
    assert took_s(world, lambda: rotate(world, "app", "1m")) < ROUND_TRIPS_S
    assert took_s(world, lambda: download(world, "follower", headers=BEARER)) < ROUND_TRIPS_S


def test_a_slow_leader_waits_only_briefly_for_a_silent_member(world):
    earlier = new_token(world, "app")
    move_clocks(world, -2 * HOUR_S, "leader")
    silence(world, "other")
    assert took_s(world, lambda: rotate(world, "app", "1m")) < BRIEF_TIMEOUT_S + ROUND_TRIPS_S
    assert all(works_on(world, earlier))


def test_two_silent_members_delay_a_backup_and_a_restore_only_briefly(world):
    new_token(world, "app", ttl="1h")
    backup = download(world, headers=BEARER)
    silence(world, "follower", "other")
    assert took_s(world, lambda: download(world, headers=BEARER)) < BRIEF_TIMEOUT_S + ROUND_TRIPS_S
    began_s = world.clock.seconds()
    assert restore(world, backup, headers=BEARER | NDJSON).code == 200
    assert world.clock.seconds() - began_s < BRIEF_TIMEOUT_S + ROUND_TRIPS_S


# Last uses


def use(world, token, role):
    """Use the token, and give the nodes time to save that. Return the node's time of the use."""
    assert world.ask("GET", "/kv/a", token, node=role).code == 404
    used_s = world.node(role).wall_s()
    run(world, 2 * SAVE_PAUSE_S)
    return used_s


def shown_s(world):
    return [datetime.fromisoformat(listed(world, role)["app"]["last_used"]).timestamp() for role in ROLES]


def saved_s(world):
    return world.node("other").store.tokens.get("app").used_ms / 1000


def about(seconds):
    return pytest.approx(seconds, abs=TICK_S + MAX_DATE_LAG_S + 1)


@pytest.mark.medium
@pytest.mark.parametrize("next_on", ROLES)
@pytest.mark.parametrize("ahead_s", [YEAR_S, HOUR_S])
def test_a_last_use_in_the_future_gives_way_to_the_next_use(world, ahead_s, next_on):
    app = new_token(world, "app")
    use(world, app, "other")
    move_clocks(world, ahead_s)
    use(world, app, "follower")
    use(world, app, "follower")
    move_clocks(world, -ahead_s)
    used_s = use(world, app, next_on)
    assert shown_s(world) == [about(used_s)] * 3
    run(world, 2 * SAVE_PAUSE_S)
    revision = world.revision()
    run(world, 2 * SAVE_PAUSE_S)
    assert shown_s(world) == [about(used_s)] * 3
    assert (saved_s(world) < used_s + TICK_S, world.revision()) == (True, revision)


@pytest.mark.parametrize("wrong", ["leader", "follower"])
@pytest.mark.parametrize("offset_s", [-YEAR_S, YEAR_S])
def test_one_wrong_clock_falsifies_no_use(world, wrong, offset_s):
    app = new_token(world, "app")
    use(world, app, "other")
    first_s = saved_s(world)
    move_clocks(world, offset_s, wrong)
    used_s = use(world, app, wrong) - offset_s
    assert (shown_s(world), saved_s(world)) == ([about(used_s)] * 3, first_s)


def test_a_slow_clock_that_hears_no_other_moves_no_use_back(world):
    app = new_token(world, "app")
    used_s = use(world, app, "leader")
    move_clocks(world, -YEAR_S, "leader")
    silence(world, "follower", "other")
    use(world, app, "leader")
    assert (shown_s(world), saved_s(world)) == ([about(used_s)] * 3, about(used_s))


@pytest.mark.medium
def test_slow_clocks_alone_do_not_bring_back_an_earlier_use(world):
    app = new_token(world, "app")
    use(world, app, "leader")
    move_clocks(world, YEAR_S)
    used_s = use(world, app, "follower")
    move_clocks(world, -YEAR_S // 2)
    assert (shown_s(world), saved_s(world)) == ([about(used_s)] * 3, about(used_s))


@pytest.mark.parametrize(
    ("offsets_s", "counts"),
    [
        pytest.param((0, 0, -YEAR_S), 0, id="slow at the second use"),
        pytest.param((0, YEAR_S, 0), 1, id="fast at the first use"),
        pytest.param((YEAR_S, 0, 0), 1, id="fast at the creation"),
    ],
)
def test_a_lone_node_moves_a_use_back_but_not_before_the_tokens_creation(offsets_s, counts):
    cluster = world_of(voters=1)
    elect(cluster)
    world = guarded(cluster)
    machine = cluster.machines[world.id_of("leader")]
    machine.wall_offset_s = offsets_s[0]
    app = new_token(world, "app")
    uses_s = []
    for offset_s in offsets_s[1:]:
        machine.wall_offset_s = offset_s
        uses_s.append(use(world, app, "leader"))
    assert datetime.fromisoformat(listed(world)["app"]["last_used"]).timestamp() == about(uses_s[counts])
    assert world.node().store.tokens.get("app").used_ms / 1000 == pytest.approx(uses_s[counts], abs=HOUR_S)
