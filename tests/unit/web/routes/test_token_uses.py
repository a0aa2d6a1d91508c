"""What ``GET /tokens`` knows about the creation and the last use of each token."""

from datetime import datetime

import pytest

from minicloud.web.member_clocks import MAX_DATE_LAG_S
from minicloud.web.tokens.uses import SAVE_MS, SAVE_PAUSE_S, TICK_S
from tests.support.world import RealWorld
from tests.unit.web.credentials import TOKEN, listed, new_token, record_uses
from tests.unit.web.watchers import Watcher

pytestmark = pytest.mark.medium(but_first=1)

SAVED_TICKS = int(SAVE_PAUSE_S / TICK_S) + 4


@pytest.fixture
def world(make_world):
    return make_world(auth_token=TOKEN, auth_reads=True)


def last_use_s(world, name, node="leader"):
    return datetime.fromisoformat(listed(world, node)[name]["last_used"]).timestamp()


def test_a_use_on_any_node_shows_on_every_node(world):
    app = new_token(world, "app")
    new_token(world, "idle")
    assert world.ask("GET", "/kv/a", app, node="follower").code == 404
    assert last_use_s(world, "app", "other") == pytest.approx(world.node("follower").wall_s(), abs=1)
    idle = listed(world)["idle"]
    assert (idle["last_used"], idle["known_since"], idle["uncounted"]) == (None, idle["created"], [])
    assert datetime.fromisoformat(idle["created"]).timestamp() == pytest.approx(world.node().wall_s(), abs=1)


def test_an_open_watch_is_a_use(world):
    Watcher(world, "", "follower", new_token(world, "app"))
    world.pass_time(5)
    assert last_use_s(world, "app") == pytest.approx(world.node("follower").wall_s(), abs=1)


def test_only_the_first_use_and_one_in_half_a_day_are_logged(world, node):
    def saved_after_a_read():
        world.ask("GET", "/kv/a", app, node=node)
        for _ in range(SAVED_TICKS):
            world.pass_time(TICK_S)
            world.network.settle()
        return world.node("other").store.tokens.get("app").used_ms

    record_uses(world)
    app = new_token(world, "app")
    first_ms = saved_after_a_read()
    revision = world.revision()
    assert (first_ms > 0, saved_after_a_read(), world.revision()) == (True, first_ms, revision)
    for machine in world.cluster.machines.values():
        machine.wall_offset_s += SAVE_MS / 1000
    world.pass_time(MAX_DATE_LAG_S)
    assert saved_after_a_read() > first_ms + SAVE_MS


def test_a_first_use_is_saved_as_soon_as_a_list_shows_it(world, node):
    record_uses(world)
    world.ask("GET", "/kv/a", new_token(world, "app"), node="other")
    assert listed(world, node)["app"]["last_used"]
    until_s = world.clock.seconds() + TICK_S / 10
    while world.clock.seconds() < until_s:
        world.pump()
    assert world.node().store.tokens.get("app").used_ms


def test_no_token_is_called_unused_while_a_member_is_silent(world):
    new_token(world, "app")
    silent = world.id_of("other")
    del world.network.servers[world.member("other").http_addr]
    app = listed(world)["app"]
    assert (app["known_since"], app["uncounted"]) == (None, [f"{silent} is down"])


def test_no_token_is_called_unused_while_reads_are_open(make_world):
    world = make_world(auth_token=TOKEN, auth_reads=False)
    new_token(world, "app")
    app = listed(world)["app"]
    assert (app["known_since"], app["uncounted"]) == (None, ["reads need no token, because auth_reads is off"])


def test_uses_are_known_only_since_reads_have_needed_a_token(make_world):
    world = make_world(auth_token=TOKEN, auth_reads=False)
    record_uses(world)
    world.ask("GET", "/kv/a", new_token(world, "reader"))
    world.ask("PUT", "/kv/a", new_token(world, "writer"), b"")
    world.wait_for(lambda: world.node().store.tokens.get("writer").used_ms, "the write is saved as a use")
    world.pass_time(5)
    closed_s = world.node().wall_s()
    closed = RealWorld(world.cluster, auth_token=TOKEN, auth_reads=True)
    record_uses(closed)
    closed.pass_time(2 * TICK_S)
    assert datetime.fromisoformat(listed(closed)["reader"]["known_since"]).timestamp() >= closed_s
