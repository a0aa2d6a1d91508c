"""The history in a cluster: what the leader logs, and what a Forget leaves on the disks."""

from base64 import b64encode
from functools import partial

import pytest

from minicloud.kv.commands import (
    Delete,
    Edit,
    Forget,
    Get,
    Guard,
    IdempotentRequest,
    Put,
    Rewrite,
    SetRule,
    Transaction,
)
from minicloud.kv.history.reads import NotKept, key_at, versions_of
from minicloud.kv.history.versions import DEFAULT_RULE, Attribution
from minicloud.kv.watch.buffer import Position, WatchedKeys
from minicloud.node.errors import ChangesCompacted, StoreFull
from minicloud.node.housekeeping import expiry
from minicloud.node.settings import HISTORY_SHARE
from minicloud.node.snapshots import clean_ups, log_retention
from minicloud.raft.messages import AppendEntries, InstallSnapshot
from minicloud.storage.fs.files import names_in
from minicloud.wire.handshake import FORMAT, HISTORY_FORMAT
from tests.sim.stage import Traffic, ask, check, elect, isolate, leader_of, propose, rejoin, settle, world_of

SECRET = b"the password of the database!!"
WHY = "a note that tells too much"


@pytest.fixture(autouse=True)
def short_wait(monkeypatch):
    monkeypatch.setattr(clean_ups, "FORGET_S", 0.5)


def cluster(voters=3, **settings):
    world = world_of(voters, all_operations=True, **settings)
    elect(world, "n1")
    return world


def values(process, key="k"):
    return [version.value for version in versions_of(process.node.store, key)]


def submit(world, command, *attribution):
    leader = leader_of(world)
    response = ask(leader, lambda: leader.node.propose(command, 1.0, *attribution))
    world.until(lambda: response.is_there, 2.0)
    return response.error or response.result


def has_secret(process):
    """Return whether any file, or the log in memory, has the secret or its note."""
    log = process.raft.log
    entries = log.between(log.first_index, log.last_index) if log.first_index <= log.last_index else []
    return shows_secret(repr(entries).encode()) or has_secret_on_disk(process)


def has_secret_on_disk(process):
    files = process.disk.files.clone()  # Reading the original would count towards a planned crash.
    found = []
    for folder in ("log", "snapshots"):
        for name in names_in(files, folder):
            file = files.open_read(f"{folder}/{name}")
            found.append(bytes(file.read(0, file.size())))
            file.close()
    return any(map(shows_secret, found))


def shows_secret(data):
    return any(trace in data for trace in (SECRET, b64encode(SECRET), WHY.encode()))


def leak(world):
    submit(world, Put("k", SECRET), Attribution("app", WHY))
    propose(world, Put("k", b"new"))
    settle(world)
    assert all(map(has_secret, world.up))


def test_writes_of_one_batch_keep_their_own_attributions():
    world = cluster()
    attributions = [
        Attribution("a"),
        Attribution("a"),
        Attribution("a", "why"),
        Attribution("a"),
        Attribution("b"),
        Attribution(),
    ]
    leader = leader_of(world)
    leader.run("test", lambda: [leader.node.propose(Put("k", b""), 1.0, each) for each in attributions])
    world.run(0.2)
    for process in world.up:
        assert [Attribution(each.by, each.note) for each in versions_of(process.node.store, "k")] == attributions[::-1]


def test_an_upgraded_cluster_keeps_no_history_until_a_rule_is_set():
    world = world_of(all_operations=True, founding_format=HISTORY_FORMAT - 1)
    leader = elect(world, "n1")
    lost = propose(world, Put("k", b"1")).revision
    propose(world, Put("k", b"2"))
    assert (leader.node.store.history.rules, values(leader)) == ([], [b"2"])
    propose(world, SetRule("", 10, 10**9))
    propose(world, Delete("k"))
    assert values(leader) == [None, b"2"]
    with pytest.raises(NotKept):
        key_at(leader.node.store, "k", lost)
    check(world)


def test_the_store_learns_of_a_raised_format_even_if_its_first_stamp_is_lost():
    world = world_of(all_operations=True, founding_format=HISTORY_FORMAT)
    leader = elect(world, "n1")
    world.until(lambda: leader.node.cluster_format == FORMAT, 5.0)
    settle(world)
    isolate(world, "n1")
    leader.run("test", lambda: leader.node.submit(Put("k", b"lost"), 0.1, lambda _: None))
    world.until(lambda: world.leader not in (None, leader), 5.0)
    rejoin(world, "n1")
    settle(world)
    elect(world, "n1")
    assert leader.node.store.history.format == 0

    propose(world, Put("k", b"2"))
    settle(world)
    assert [process.node.store.history.format for process in world.up] == [FORMAT] * 3
    check(world)


def test_versions_age_in_an_idle_cluster_which_then_stays_idle():
    world = cluster()
    assert leader_of(world).node.store.history.rules == [DEFAULT_RULE]
    propose(world, SetRule("", 10, 3000))
    propose(world, Put("k", b"1"))
    propose(world, Put("k", b"2"))
    world.run(2.9)
    assert all(values(process) == [b"2", b"1"] for process in world.up)
    elect(world, "n2")
    world.run(4.0)
    assert all(values(process) == [b"2"] for process in world.up)
    revision = leader_of(world).node.store.revision
    world.run(3.0)
    assert leader_of(world).node.store.revision == revision


def test_the_smallest_voter_limits_the_history_and_a_rewrite_counts_against_the_quota():
    world = cluster(store_limits=(("n3", 40_000),))
    world.run(1.0)
    for _ in range(10):
        revision = propose(world, Put("k", b"v" * 3000)).revision
    settle(world)
    assert all(0 < process.node.store.history.bytes_used <= 40_000 * HISTORY_SHARE for process in world.up)
    assert isinstance(submit(world, Rewrite((Edit("new", 0, b"v" * 39_000),), Guard("", revision, 1))), StoreFull)
    assert (
        submit(world, Rewrite((Edit("k", revision), Edit("new", 0, b"v" * 39_000)), Guard("", revision, 1))).added == 1
    )


@pytest.mark.parametrize("snapshot_entries", [None, 1, 3])
@pytest.mark.parametrize("voters", [1, 3])
@pytest.mark.parametrize("restarts", [False, True])
def test_idle_nodes_clear_their_disks_of_what_was_forgotten(voters, snapshot_entries, restarts):
    world = cluster(voters, snapshot_entries=snapshot_entries, snapshot_trailing_entries=100, segment_bytes=2**20)
    leak(world)
    submit(world, Forget("k"), Attribution("(admin)"))
    if restarts:
        world.restart("n1")
    world.run(3.0)
    assert not any(map(has_secret, world.up))
    world.restart("n1")
    elect(world)
    settle(world)
    for process in world.up:
        assert [(each.name, each.by) for each in process.node.store.history.forgettings] == [("k", "(admin)")]
        assert values(process) == [b"new"]


@pytest.mark.parametrize("event", ["none", "restart", "new leader", "crash at the expiry", "next in the series"])
def test_the_disks_are_cleared_again_once_a_transaction_that_has_read_the_value_is_forgotten(monkeypatch, event):
    monkeypatch.setattr(expiry, "OUTCOME_S", 4.0)
    world = cluster(snapshot_entries=None)
    series = f"minicloud:{'0' * 32}:"
    propose(world, Put("k", SECRET))
    propose(world, IdempotentRequest(f"{series}{1:024}", b"1", Transaction(then=(Get("k"), Put("reads", b"1")))))
    propose(world, Put("k", b"new"))
    propose(world, Forget("k"))
    world.run(2.0)
    assert all(process.raft.snapshot and has_secret(process) for process in world.up)
    if event == "restart":
        world.restart("n2")
    elif event == "new leader":
        elect(world, "n2")
    elif event == "next in the series":
        propose(world, IdempotentRequest(f"{series}{2:024}", b"2", Put("reads", b"2")))
    elif event == "crash at the expiry":
        world.until(lambda: not world.process("n2").node.store.outcomes, 10.0, "the outcome expires")
        assert has_secret(world.process("n2"))
        world.restart("n2")
    world.until(lambda: not any(process.node.store.outcomes for process in world.up), 10.0, "the outcomes expire")
    world.run(2.0)
    assert not any(map(has_secret, world.up))


def test_a_deposed_leader_clears_entries_that_were_never_committed():
    world = cluster(snapshot_entries=None, segment_bytes=1024)
    old = leader_of(world)
    isolate(world, "n1")
    old.run("test", lambda: [old.node.submit(Put("k", SECRET), 0.1, lambda _: None) for _ in range(30)])
    world.run(0.05)
    assert has_secret(old)
    world.until(lambda: world.leader not in (None, old), 5.0)
    rejoin(world, "n1")
    settle(world)
    propose(world, Forget("", is_prefix=True))
    world.run(3.0)
    assert not has_secret(old)
    world.restart("n1")
    check(world)


def forget_after_a_fail_over():
    """Return a cluster that has just got a Forget. n1 has a segment with 300 replaced entries."""
    world = cluster(snapshot_entries=None, segment_bytes=2**20)
    propose(world, Put("k", SECRET))
    propose(world, Put("k", b"new"))
    old = leader_of(world)
    assert has_secret_on_disk(old)
    isolate(world, "n1")
    for count in (300, 1):  # The restart moves only the last record to a new segment.
        for _ in range(count):
            old.run("test", old.node.submit, Put("job", b""), 0.1, lambda _: None)
        world.run(0.02)
    world.restart("n1")
    assert world.process("n1").raft.log.last_index > 300
    world.until(lambda: world.leader not in (None, old), 5.0)
    rejoin(world, "n1")
    settle(world)
    propose(world, Forget("k"))
    return world


def write_until_n1_forgets(world):
    """Write slowly, so that no snapshot covers the whole log. Return False if n1 crashes first."""
    former = world.process("n1")
    for _ in range(20):
        propose(world, Put("beat", b""))
        world.run(0.2)
        if not former.is_up or not has_secret_on_disk(former):
            return former.is_up
    pytest.fail("n1 keeps the secret")


def test_a_former_leader_forgets_although_its_replaced_entries_are_ahead_of_the_log():
    world = forget_after_a_fail_over()
    assert write_until_n1_forgets(world)
    world.restart("n1")
    check(world)


@pytest.mark.parametrize("crash", ["kill", "cut_power"])
def test_a_former_leader_may_crash_at_any_file_operation_while_it_forgets(crash):
    for operations in range(200):
        world = forget_after_a_fail_over()
        disk = world.machines["n1"].disk
        disk.on_crash = partial(getattr(world, crash), "n1")
        disk.crash_after(operations)
        if write_until_n1_forgets(world):
            assert operations > 10
            return
        assert world.start("n1") is not None, world.machines["n1"].refusal
        settle(world)
        assert write_until_n1_forgets(world)
        check(world)
    pytest.fail("the clean-up never ended")


def test_a_node_that_was_down_forgets_when_it_is_back():
    world = cluster(snapshot_entries=None)
    leak(world)
    world.kill("n3")
    propose(world, Forget("k"))
    world.run(2.0)
    world.start("n3")
    world.run(4.0)
    assert not any(map(has_secret, world.up))


def begin_slow_transfer(world, monkeypatch):
    """Let n3 fall behind the leader's log, and start sending it a snapshot that takes about 10 s."""
    monkeypatch.setattr("minicloud.node.snapshots.snapshot_transfer.MAX_CHUNK_BYTES", 1000)
    monkeypatch.setattr("minicloud.node.snapshots.snapshot_transfer.MAX_CHUNKS_IN_FLIGHT", 1)
    leader = leader_of(world)
    world.kill("n3")
    propose(world, Put("large", b"v" * 30_000))
    propose(world, Put("k", SECRET))
    propose(world, Put("k", b"new"))
    propose(world, Forget("another key"))
    world.until(lambda: leader.raft.log.base_index == leader.raft.log.last_index, 15.0, "the log is compacted")
    traffic = Traffic(world)
    deliver = world.network.script

    def delay_chunks(source, target, message):
        delay_s = deliver(source, target, message)
        return 0.25 if isinstance(message, InstallSnapshot) else delay_s

    world.network.script = delay_chunks
    world.start("n3")
    world.until(lambda: traffic.messages(InstallSnapshot), 5.0, "the transfer begins")
    return traffic


def snapshots_sent(traffic):
    return {sent.message.snapshot.index for sent in traffic.messages(InstallSnapshot)}


def test_a_follower_catches_up_with_one_snapshot_while_keys_are_forgotten_again_and_again(monkeypatch):
    world = cluster(snapshot_entries=None, snapshot_trailing_entries=0)
    leader = leader_of(world)
    traffic = begin_slow_transfer(world, monkeypatch)
    late = world.process("n3")
    taken = set()
    while late.node.store.applied_index < leader.node.store.applied_index:
        assert len(snapshots_sent(traffic)) == 1
        propose(world, Forget("k"))
        world.run(0.3)
        taken.add(leader.raft.snapshot.index)
    assert len(taken) > 2 * log_retention.KEPT_INTERVALS
    world.run(3.0)
    assert not any(map(has_secret, world.up))
    check(world)


def test_an_overdue_forget_ends_the_transfer_of_an_older_snapshot(monkeypatch):
    monkeypatch.setattr(log_retention, "MAX_FORGET_DELAY_S", 4.0)
    world = cluster(snapshot_entries=None, snapshot_trailing_entries=0)
    traffic = begin_slow_transfer(world, monkeypatch)
    propose(world, Forget("k"))
    world.run(3.5)
    assert has_secret_on_disk(leader_of(world)), "the snapshot that is being sent"
    world.run(2.0)
    assert len(snapshots_sent(traffic)) == 2
    assert not any(map(has_secret, world.up))
    check(world)


@pytest.mark.parametrize("follower", ["catches up", "stops responding", "stays behind"])
def test_forgotten_entries_stay_in_memory_only_while_a_follower_may_use_them(monkeypatch, follower):
    monkeypatch.setattr(log_retention, "STALLED_S", 1.0)
    monkeypatch.setattr(log_retention, "MAX_FORGET_DELAY_S", 6.0)
    world = cluster(snapshot_entries=None)
    leader = leader_of(world)
    traffic = Traffic(world)
    held = traffic.hold(AppendEntries, target="n3")
    propose(world, Put("k", SECRET))
    propose(world, Put("k", b"new"))
    propose(world, Forget("k"))
    world.run(2.0)
    assert has_secret(leader)
    assert not has_secret_on_disk(leader)

    if follower == "catches up":
        held.end()
    elif follower == "stops responding":
        world.kill("n3")
    else:
        world.run(3.0)
    world.run(1.5)
    assert not has_secret(leader)
    assert bool(snapshots_sent(traffic)) == (follower == "stays behind")
    check(world)


def test_only_watchers_that_would_get_a_forgotten_value_must_start_over():
    world = cluster(snapshot_entries=None)
    node = leader_of(world).node
    start = Position(node.store.revision)
    propose(world, Put("other", b"1"))
    leak(world)
    propose(world, Forget("k"))

    def values_after(position, name):
        return [change.record.value for change in node.watch(WatchedKeys(name, True), lambda: None, position).take()]

    with pytest.raises(ChangesCompacted) as raised:
        values_after(start, "")
    assert values_after(start, "other") == [b"1"]
    assert values_after(Position(raised.value.revision), "") == [b"new"]
