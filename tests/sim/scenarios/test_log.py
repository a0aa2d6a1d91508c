"""Delayed, duplicated and early messages, and compacted logs."""

from __future__ import annotations

from random import Random

from attrs import evolve
from msgspec.structs import replace

from minicloud.raft.messages import AppendEntries, AppendReply, Heartbeat, InstallSnapshot
from tests.sim.stage import (
    ELECTION_S,
    SentMessage,
    Traffic,
    check,
    elect,
    is_settled,
    isolate,
    leader_of,
    leads,
    rejoin,
    settle,
    succeeded,
    world_of,
    write,
)
from tests.support.stores import state_of


def test_delayed_repeated_and_reordered_appends_never_truncate_what_matches():
    """A follower has five uncommitted entries. It gets the messages with these entries again, in any order.

    The leader may already count the fifth entry, so a message that ends earlier must not truncate it.
    """
    world = world_of()
    leader = elect(world, "n1")
    world.kill("n3")
    traffic = Traffic(world)
    replies = traffic.hold(AppendReply, source="n2")
    before = leader.raft.log.last_index
    calls = []
    for _ in range(5):
        calls.append(world.clients.put("k", "n1"))
        world.run(0.005)
    world.run(0.01)
    follower = world.process("n2").raft
    old = traffic.messages(AppendEntries, target="n2")
    assert len({sent.message.prev_log_index for sent in old}) == 5, "an entry each"
    assert follower.commit_index <= before < before + 5 == follower.log.last_index == follower.log.stable_index
    entries = follower.log.between(before + 1, before + 5)
    random = Random(18)
    for _ in range(30):
        traffic.deliver(random.choice(old))
        assert follower.log.between(before + 1, before + 5) == entries
        assert follower.log.stable_index == before + 5
    world.run(0.01)
    assert follower.commit_index <= before
    assert all(sent.message.success for sent in replies.held)
    for sent in replies.held:
        traffic.deliver(sent)
    replies.end()
    assert [succeeded(world, call).status for call in calls] == ["done"] * 5
    world.kill("n1")  # only n2 has the acknowledged entries
    traffic.release()
    world.start("n3")
    world.until(lambda: leads(world.process("n2")), ELECTION_S, "n2 leads")
    check(world)


def test_many_delayed_and_duplicated_lines_do_no_harm():
    """Half of the lines are duplicated or overtaken during writes. All invariants hold."""
    world = world_of(snapshot_entries=1000)
    elect(world)
    world.network.set_conditions(duplication=0.5, reordering=0.5, late_s=0.1)
    calls = []
    for number in range(60):
        calls.append(world.clients.put(f"k{number % 4}", leader_of(world).node_id if world.leader else "n1"))
        world.run(0.01)
    world.until(lambda: all(call.is_settled for call in calls), 5, "responses")
    counts = world.network.counts
    assert counts.duplicated > 100
    assert counts.reordered > 100
    assert sum(call.status == "done" for call in calls) > 30
    check(world)


def divergent_follower():
    """n3 has led, and has three entries that no other node has. n1 leads now. It has replaced them and committed more entries.

    n3 is connected again. It gets heartbeats of n1, but no entries. Returns the world, its traffic, the last index at which the logs
    match, and the rule that holds back the entries.
    """
    world = world_of(snapshot_entries=1000)
    old = elect(world, "n3")
    agreed = old.raft.log.last_index
    isolate(world, "n3")
    traffic = Traffic(world)
    lost = [world.clients.put("k", "n3") for _ in range(3)]
    traffic.only_candidate("n1")
    world.until(lambda: leads(world.process("n1")), ELECTION_S, "n1 leads")
    for _ in range(4):
        write(world, via="n1")
    entries = traffic.hold(AppendEntries, target="n3")
    sent_before = len(traffic.sent)
    rejoin(world, "n3")
    world.until(lambda: old.raft.leader_id == "n1", ELECTION_S, "n3 hears n1")
    world.run(0.3)
    heartbeats = [
        item for item in traffic.sent[sent_before:] if isinstance(item.message, Heartbeat) and item.target == "n3"
    ]
    assert len(heartbeats) >= 5
    assert old.raft.log.last_index == agreed + len(lost) < leader_of(world).raft.commit_index
    assert old.raft.log.term_at(agreed + 1) < leader_of(world).raft.log.term_at(agreed + 1)
    return world, traffic, agreed, entries


def test_a_heartbeat_does_not_commit_unverified_entries():
    """The leader's commit index is higher than n3's last index. Still, heartbeats must not commit n3's conflicting entries."""
    world, _, agreed, entries = divergent_follower()
    assert world.process("n3").raft.commit_index == agreed
    entries.end()
    world.until(lambda: is_settled(world), ELECTION_S, "n3 has the leader's log")
    check(world)


def test_an_append_does_not_commit_entries_after_its_last_one():
    """An AppendEntries ends before n3's conflicting entries, but its commit index is higher.

    The leader sends this if it does not know yet how far the logs match. The message does not confirm n3's later entries.
    """
    world, traffic, agreed, entries = divergent_follower()
    leader, follower = leader_of(world).raft, world.process("n3").raft
    last = leader.log.between(agreed, agreed)[0]
    before = leader.log.term_at(agreed - 1)
    for verified in ((), (last,)):
        prev_index, prev_term = (agreed, last.term) if not verified else (agreed - 1, before)
        append = AppendEntries(leader.current_term, prev_index, prev_term, verified, leader.commit_index)
        traffic.deliver(SentMessage("n1", "n3", append))
        world.run(0.01)
        assert follower.commit_index == agreed
        assert follower.log.last_index == agreed + 3
    entries.end()
    settle(world)
    check(world)


def test_a_follower_that_lacks_entries_commits_the_others():
    """n3 gets delayed entries one by one, while heartbeats already have a newer commit index. It commits each entry when it arrives."""
    world = world_of(snapshot_entries=1000)
    leader = elect(world, "n1")
    leader.raft.settings = evolve(leader.raft.settings, max_append_bytes=1)
    traffic = Traffic(world)
    entries = traffic.hold(AppendEntries, target="n3")
    before = world.process("n3").raft.log.last_index
    last = [write(world) for _ in range(5)][-1]
    follower = world.process("n3").raft
    world.run(0.3)
    assert leader.raft.commit_index >= last.revision
    assert (follower.commit_index, follower.log.last_index) == (before, before)
    by_index = {sent.message.entries[0].index: sent for sent in entries.held if sent.message.entries}
    for index in range(before + 1, before + 3):
        ahead = replace(by_index[index].message, commit_index=leader.raft.commit_index, round=0)
        traffic.deliver(SentMessage("n1", "n3", ahead))
        world.run(0.01)
        assert (follower.commit_index, follower.log.last_index) == (index, index)
    entries.end()
    settle(world)
    check(world)


def follower_behind(leads_since_before):
    """n3 was down until the others had compacted the entries that it needs.

    ``leads_since_before``: whether the leader knew n3's log before, or was elected in the meantime.
    """
    world = world_of(snapshot_entries=10, snapshot_trailing_entries=2)
    elect(world, "n1")
    write(world)
    settle(world)
    world.kill("n3")
    for number in range(40):
        write(world, f"k{number % 7}")
    if not leads_since_before:
        elect(world, "n2")
    return world, Traffic(world)


def check_catch_up(world, traffic):
    leader = leader_of(world)
    behind = world.start("n3").raft
    has = behind.log.last_index
    assert has < leader.raft.log.base_index
    world.until(lambda: is_settled(world), ELECTION_S, "n3 catches up")
    assert behind.snapshot.index > has
    messages = traffic.messages(AppendEntries, InstallSnapshot, target="n3")
    kinds = [type(sent.message) for sent in messages]
    first = kinds.index(InstallSnapshot)
    assert state_of(world.store("n3")) == state_of(world.store(leader.node_id))
    return messages[:first], messages[first:]


def test_a_follower_behind_the_compacted_log_gets_a_snapshot_and_no_empty_append():
    """The leader knows n3's last index, so it sends a snapshot at once, and then the later entries."""
    world, traffic = follower_behind(leads_since_before=True)
    before, after = check_catch_up(world, traffic)
    assert before == []
    assert all(sent.message.entries for sent in after if isinstance(sent.message, AppendEntries))
    check(world)


def test_a_new_leader_probes_and_then_sends_a_snapshot():
    """The new leader does not know n3's last index. n3 rejects a probe, and then gets a snapshot."""
    world, traffic = follower_behind(leads_since_before=False)
    before, _ = check_catch_up(world, traffic)
    leader = leader_of(world).raft
    probes = [each.message for each in before]
    probes = [each for each in probes if (each.prev_log_index, each.prev_log_term) not in leader.log.term_jumps]
    assert probes and all(each.prev_log_index >= leader.log.base_index for each in probes)
    check(world)
