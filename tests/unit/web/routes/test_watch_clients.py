"""Real watches and mirrors on real nodes, in memory: they are current, or say that they are not."""

import re

import pytest
from twisted.internet.defer import Deferred
from twisted.web.client import Agent

from minicloud.client import ClientClosed, Compacted, TwistedClient, Unavailable
from minicloud.client.streams.mirror_feed import STALE_AFTER_S
from minicloud.kv.commands import Delete, Put
from minicloud.kv.ordered import MAX_BLOCK_KEYS
from minicloud.kv.watch import buffer
from minicloud.web.limits import CATCH_UP_TIMEOUT_S, EXPORT_PATIENCE_S, HEARTBEAT_S
from tests.sim.stage import isolate, settle
from tests.support.world import hold_entries
from tests.unit.web.watchers import Watcher

pytestmark = [pytest.mark.medium, pytest.mark.own_cluster]

STEP_S = 0.05

TIMED = {"Minicloud-Heartbeat": "timed"}


@pytest.fixture
def client_of(world):
    """Make clients of the nodes with some roles, and close them after the test."""
    clients = []

    def client_of(*roles, **options):
        servers = [world.member(role).http_addr for role in roles]
        agent = Agent.usingEndpointFactory(world.clock, world.network)
        clients.append(TwistedClient(servers, reactor=world.clock, agent=agent, **options))
        return clients[-1]

    yield client_of
    for client in clients:
        result(world, client.close())


def run_until(world, holds, within_s):
    for _ in range(round(within_s / STEP_S)):
        world.network.settle()
        if holds():
            return True
        world.pass_time(STEP_S)
    return False


def result(world, call, within_s=5.0):
    outcome = []
    Deferred.fromCoroutine(call).addBoth(outcome.append)
    assert run_until(world, lambda: outcome, within_s)
    if hasattr(outcome[0], "raiseException"):
        outcome[0].raiseException()
    return outcome[0]


def cut_links(world):
    for _, pump in world.network.links:
        pump.serverIO.abortConnection()
    world.network.settle()


def forget_a_password(world):
    world.apply(Put("app/password", b"hunter2"), Delete("app/password"))
    assert world.ask("POST", "/forget?key=app/password").code == 200
    settle(world.cluster)


# Forgotten values


@pytest.mark.parametrize("part_changes", [1, 1000])
def test_only_a_watch_that_would_need_a_forgotten_value_gets_410(world, monkeypatch, part_changes):
    monkeypatch.setattr(buffer, "MAX_PART_CHANGES", part_changes)
    start = world.revision()
    world.fill(f"other/{number}" for number in range(100))
    forget_a_password(world)
    refused = world.begin("GET", f"/watch?prefix=app/&from={start}")
    assert (refused.code, refused.problem) == (410, "compacted")
    later = Watcher(world, f"?prefix=app/&from={refused.json['compacted_revision']}")
    assert [name for name, _, _ in later.until(1)] == ["delete"]
    assert len(Watcher(world, f"?prefix=other/&from={start}").until(100)) == 100
    assert (world.node().watchers, len(world.servers[world.id_of("leader")].application.slots.exports)) == (2, 0)


def test_after_a_forget_a_mirror_catches_up_and_a_watch_fails(world, client_of):
    start = world.put("app/db", b"db1")
    client = client_of("leader", "follower")
    settings = result(world, client.mirror("app/").start())
    servers = dict(world.network.servers)
    world.network.servers.clear()
    cut_links(world)
    forget_a_password(world)
    revision = world.put("app/db", b"db2")
    world.network.servers.update(servers)
    assert run_until(world, lambda: not settings.is_stale, 3.0)
    assert (settings, settings.snapshot().revision) == ({"db": b"db2"}, revision)
    with pytest.raises(Compacted):
        result(world, anext(client.watch("app/", after=start)))


# Mirror.sync


def sync_at_once(world, mirror):
    """Call ``sync``, and check that it returns long before a node's timer sends a heartbeat."""
    result(world, mirror.sync(), HEARTBEAT_S / 4)


def stop_delivery(world):
    """Let the open connections deliver nothing more, as if their packets were dropped."""
    for _, pump in world.network.links:
        pump.serverIO.write = pump.serverIO.writeSequence = lambda data: None


@pytest.mark.parametrize("role", ["leader", "follower"])
def test_sync_brings_puts_and_deletes_although_the_stream_is_stuck(world, client_of, role):
    world.apply(Put("app/old", b"1"))
    flags = result(world, client_of(role).mirror("app/").start())
    stop_delivery(world)
    world.apply(Delete("app/old"), Put("app/new", b"2"))
    assert flags == {"old": b"1"}
    sync_at_once(world, flags)
    assert flags == {"new": b"2"}


def test_sync_needs_a_new_connection_only_after_a_write_elsewhere_and_never_makes_the_mirror_stale(world, client_of):
    world.pass_time(1)  # A mirror lists again if it cannot tell that it began after its node.
    flags = result(world, client_of("leader").mirror("app/").start())
    watch = flags._feed().watch
    world.put("app/a")
    sync_at_once(world, flags)
    assert watch.connections_begun == 1
    world.put("other")
    syncs = [Deferred.fromCoroutine(flags.sync()) for _ in range(5)]
    seen_stale = []
    with flags._feed()._advanced.calling(lambda: seen_stale.append(flags.is_stale)):
        assert run_until(world, lambda: all(each.called for each in syncs), HEARTBEAT_S / 4)
    sync_at_once(world, flags)
    assert ([each.result for each in syncs], set(seen_stale), watch.connections_begun) == ([None] * 5, {False}, 2)


def test_sync_can_follow_a_wait_whose_task_is_resumed_by_the_mirror_itself(world, client_of):
    async def wait_and_sync():
        await flags.wait()
        await flags.sync()
        return dict(flags)

    flags = result(world, client_of("leader").mirror("app/").start())
    waiting = Deferred.fromCoroutine(wait_and_sync())
    world.apply(Put("app/a", b"1"), Put("other", b"2"))
    assert run_until(world, lambda: waiting.called, HEARTBEAT_S / 4)
    assert waiting.result == {"a": b"1"}


@pytest.mark.parametrize("timeout_s", [0, 1.0, None])
def test_sync_raises_unavailable_in_time_on_a_node_that_is_cut_off(world, client_of, timeout_s):
    flags = result(world, client_of("follower", timeout_s=0.5).mirror("app/").start())
    isolate(world.cluster, world.id_of("follower"))
    with pytest.raises(Unavailable):
        result(world, flags.sync(timeout_s), (0.5 if timeout_s is None else timeout_s) + 2 * STEP_S)


@pytest.mark.thorough
def test_sync_moves_the_mirror_away_from_a_node_that_is_cut_off(world, client_of):
    flags = result(world, client_of("follower", "leader").mirror("app/").start())
    isolate(world.cluster, world.id_of("follower"))
    world.put("app/a", b"1")
    result(world, flags.sync(), STALE_AFTER_S - 1)
    assert flags == {"a": b"1"}


def test_sync_needs_a_running_mirror(world, client_of):
    flags = client_of("leader").mirror("app/")
    with pytest.raises(RuntimeError, match="until its 'with' block begins"):
        result(world, flags.sync())
    result(world, flags.start())
    result(world, flags.close())
    with pytest.raises(ClientClosed, match="the mirror is closed"):
        result(world, flags.sync())


# Nodes that are behind


@pytest.mark.thorough
def test_a_node_that_lags_sends_no_heartbeats_and_ends_its_streams(world):
    watcher = Watcher(world, node="follower")
    hold_entries(world)
    world.put("k")
    world.pass_time(HEARTBEAT_S + CATCH_UP_TIMEOUT_S + 0.5)
    _, last = watcher.blocks
    assert last.startswith(": read_timeout: ")
    assert watcher.received.endswith(b"0\r\n\r\n")


@pytest.mark.thorough
@pytest.mark.parametrize("servers", [["follower"], ["follower", "other"]])
def test_a_mirror_leaves_a_node_that_lags_or_says_that_it_is_stale(world, client_of, servers):
    world.put("app/payments", b"on")
    flags = result(world, client_of(*servers).mirror("app/").start())
    held = hold_entries(world)
    world.put("app/payments", b"off")
    has_moved = run_until(world, lambda: flags["payments"] == b"off" and not flags.is_stale, STALE_AFTER_S)
    assert (has_moved, flags.is_stale) == ((True, False) if "other" in servers else (False, True))
    held.end()
    assert run_until(world, lambda: flags["payments"] == b"off" and not flags.is_stale, 5.0)


@pytest.mark.thorough
def test_a_node_that_is_cut_off_does_not_trap_a_mirror_although_only_it_has_the_old_changes(
    world, client_of, monkeypatch
):
    world.put("app/db", b"db1")
    settings = result(world, client_of("follower", "leader").mirror("app/").start())
    isolate(world.cluster, world.id_of("follower"))
    monkeypatch.setattr(world.node().watch_buffer, "_max_changes", 1)
    world.apply(Put("app/db", b"db2"), Put("app/db", b"db3"))
    assert run_until(world, lambda: settings["db"] == b"db3" and not settings.is_stale, STALE_AFTER_S + 5.0)


def test_a_timed_heartbeat_comes_at_once_and_waits_for_the_changes_before_it(world, node):
    watcher = Watcher(world, node=node, headers=TIMED)
    world.wait_for(lambda: "heartbeat" in watcher.blocks[-1], "the first heartbeat")
    watcher.stop_reading()
    revision = world.put("k")
    world.pass_time(1.5 * HEARTBEAT_S)
    watcher.read_again()
    world.pump()
    _, first, change, second = watcher.blocks
    first_ms, second_ms = (int(block.split("\n")[0].removeprefix(": current: ")) for block in (first, second))
    assert change.startswith("event: put")
    assert second.endswith(f": heartbeat\nid: {revision}")
    assert first_ms < 100
    assert second_ms - first_ms == pytest.approx(HEARTBEAT_S * 1000, rel=0.1)


def test_a_stream_names_its_cluster(world, node):
    assert f"Minicloud-Cluster: {world.node().cluster_id}\r\n" in Watcher(world, node=node).head + "\r\n"


def test_a_stream_says_how_long_its_node_has_been_running(world, node):
    def uptime_ms():
        return int(re.search(r"Minicloud-Uptime-Ms: (\d+)", Watcher(world, node=node).head)[1])

    before_ms = uptime_ms()
    world.pass_time(3)
    assert uptime_ms() - before_ms == pytest.approx(3000, abs=100)


# Many listings at once


def fill_and_allow_one_listing(world):
    world.fill(f"many/{number}" for number in range(MAX_BLOCK_KEYS + 1))
    exports = world.servers[world.id_of("leader")].application.slots.exports
    exports.limit = 1
    return exports


def slow_listing(world):
    """Begin a listing whose client does not read."""
    return Watcher(world, "?initial", reads_only_head=True)


@pytest.mark.thorough
def test_a_mirror_waits_beyond_its_timeout_while_the_queue_of_listings_moves(world, client_of):
    fill_and_allow_one_listing(world)
    ahead = slow_listing(world)
    starting = Deferred.fromCoroutine(client_of("leader", timeout_s=1.0).mirror("many/").start())
    assert not run_until(world, lambda: starting.called, 3.0)
    ahead.read_again()
    assert run_until(world, lambda: starting.called, 2.0)
    assert len(starting.result) == MAX_BLOCK_KEYS + 1


@pytest.mark.thorough
def test_a_mirror_gives_up_if_the_queue_of_listings_stands_still(world, client_of):
    fill_and_allow_one_listing(world).limit = 0
    with pytest.raises(Unavailable, match="reading many keys"):
        result(world, client_of("leader", timeout_s=1.0).mirror("many/").start(), EXPORT_PATIENCE_S)
