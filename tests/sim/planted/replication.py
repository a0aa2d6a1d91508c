"""Bugs in sending, committing and applying entries."""

from __future__ import annotations

from msgspec.structs import replace

from minicloud.kv.commands import Put
from minicloud.kv.outcomes import PutDone
from minicloud.node.driver import Driver
from minicloud.raft import election, reads, replication, transfer
from minicloud.raft.configuration import Configuration
from minicloud.raft.core import Raft
from minicloud.raft.log import RaftLog
from minicloud.raft.messages import AppendReply, Heartbeat
from minicloud.raft.progress import Mode, Progress
from minicloud.raft.settings import RaftSettings
from minicloud.raft.state import State
from tests.sim.planted.patcher import Patcher, bug, send_before_disk
from tests.support.stores import command_of


def _in_small_messages(patcher: Patcher) -> None:
    """Send each entry in a message of its own. Otherwise one message has all entries up to the end of the log."""
    original = RaftSettings.__init__

    def init(settings, *args, **kw):
        original(settings, *args, **{"max_append_bytes": 1, "max_inflight_messages": 2, **kw})

    patcher.set(RaftSettings, "__init__", init)


# Sending


@bug("A follower acknowledges entries before they are synced.")
def acknowledged_before_disk(patcher: Patcher) -> None:
    send_before_disk(patcher, AppendReply)


@bug("A follower does not check the term of the previous entry.")
def no_log_matching(patcher: Patcher) -> None:
    original = replication.on_append_entries

    def on_append_entries(raft, sender, message):
        term = raft.log.term_at(message.prev_log_index)
        original(raft, sender, message if term is None else replace(message, prev_log_term=term))

    patcher.react(original, on_append_entries)


@bug("A follower truncates its log at the first entry of each message, even without a conflict.")
def always_truncates(patcher: Patcher) -> None:
    def take_entries(raft, message):
        for entry in message.entries:
            if entry.index > raft.commit_index:
                if entry.index <= raft.log.last_index:
                    raft.log.truncate_from(entry.index)
                raft.log.append([entry])

    patcher.set(replication, "_take_entries", take_entries)


@bug("A follower keeps an entry that conflicts with the leader's.")
def never_truncates(patcher: Patcher) -> None:
    def take_entries(raft, message):
        for entry in message.entries:
            if entry.index > raft.log.last_index:
                raft.log.append([entry])

    patcher.set(replication, "_take_entries", take_entries)


@bug("A leader counts entries as replicated when they are sent.")
def counts_what_was_sent(patcher: Patcher) -> None:
    original = Progress.sent

    def sent(progress, last_index, size_bytes, now_tick):
        original(progress, last_index, size_bytes, now_tick)
        if progress.mode is Mode.REPLICATE:
            progress.match_index = last_index

    patcher.set(Progress, "sent", sent)


@bug("A leader repeats a rejected message without going back in the log.")
def never_backs_up(patcher: Patcher) -> None:
    patcher.set(replication, "_back_up", lambda raft, sender, progress, message: None)


@bug("A lost probe is not repeated.")
def lost_probe_not_repeated(patcher: Patcher) -> None:
    original = replication.tick

    def tick(raft, lead, missed):
        paused = [progress for progress in raft.progress.values() if progress.paused]
        original(raft, lead, missed)
        for progress in paused:
            progress.paused = True

    patcher.set(replication, "tick", tick)


@bug("A follower never gets the snapshot that it needs.")
def snapshot_never_sent(patcher: Patcher) -> None:
    patcher.set(State, "want_snapshot", lambda raft, node_id: None)


@bug("A failed leadership transfer is never aborted.")
def transfer_never_ends(patcher: Patcher) -> None:
    patcher.set(transfer, "tick", lambda raft, lead: None)


# The log in memory


@bug("After a truncation, new entries count as synced.")
def truncation_keeps_stable_index(patcher: Patcher) -> None:
    original = RaftLog.truncate_from

    def truncate_from(log, index):
        stable_index = log.stable_index
        original(log, index)
        log.stable_index = stable_index

    patcher.set(RaftLog, "truncate_from", truncate_from)


@bug("The term of the last compacted entry is forgotten.")
def compaction_forgets_the_term(patcher: Patcher) -> None:
    original = RaftLog.compact

    def compact(log, through_index):
        term = log.base_term
        original(log, through_index)
        log.base_term = term

    patcher.set(RaftLog, "compact", compact)


# Committing


@bug("An entry is committed with one voter less than a majority.")
def minority_commits(patcher: Patcher) -> None:
    def quorum_value(configuration, value_of):
        values = sorted(map(value_of, configuration.voters), reverse=True)
        return values[max(0, configuration.quorum - 2)] if values else 0

    patcher.set(Configuration, "quorum_value", quorum_value)


@bug("An entry of an earlier term commits as soon as a majority has it (figure 8). Each message has one entry.")
def counts_entries_of_old_terms(patcher: Patcher) -> None:
    original = replication.commit

    def commit(raft):
        term_at = raft.log.term_at
        index = raft.configuration.quorum_value(
            lambda voter: raft.log.stable_index if voter == raft.node_id else raft.progress[voter].match_index
        )
        if index > raft.commit_index and term_at(index) != raft.current_term:
            raft.commit_index = index
        original(raft)

    _in_small_messages(patcher)
    patcher.set(replication, "commit", commit)


@bug("A heartbeat commits entries that the follower may not have.")
def heartbeat_commits_unknown_entries(patcher: Patcher) -> None:
    def send_heartbeat(raft, to):
        raft.progress[to].commit_sent = raft.commit_index
        raft.send(to, Heartbeat(raft.current_term, raft.commit_index, raft.reads.round))

    patcher.set(reads, "send_heartbeat", send_heartbeat)


@bug("A follower accepts a lower commit index.")
def commit_index_goes_back(patcher: Patcher) -> None:
    patcher.set(replication, "_commit_to", lambda raft, index: setattr(raft, "commit_index", index))


@bug("A write is acknowledged when it is in the leader's log.")
def acknowledges_before_commit(patcher: Patcher) -> None:
    original = Driver._append

    def append(driver, batches):
        original(driver, batches)
        for entry in [entry for batch in batches for entry in batch.entries if isinstance(command_of(entry), Put)]:
            driver.proposals.applied([entry], [PutDone(entry.index, created=False)])

    patcher.set(Driver, "_append", append)


@bug("A new leader commits its whole log.")
def new_leader_commits_its_whole_log(patcher: Patcher) -> None:
    original = election._become_leader

    def become_leader(raft):
        raft.commit_index = raft.log.stable_index
        original(raft)

    patcher.set(election, "_become_leader", become_leader)


# Applying


@bug("Entries are applied as soon as they are synced.")
def applies_before_commit(patcher: Patcher) -> None:
    def to_apply(raft):
        last = raft.log.stable_index
        return raft.log.between(raft.last_applied + 1, last) if last > raft.last_applied else ()

    patcher.set(Raft, "_to_apply", to_apply)


@bug("Every command is applied twice, and the second outcome is returned.")
def applies_twice(patcher: Patcher) -> None:
    original = Driver._apply_one

    def apply_one(store, entry):
        original(store, entry)
        store.applied_index -= 1
        return original(store, entry)

    patcher.set(Driver, "_apply_one", staticmethod(apply_one))


@bug("If two entries are applied at once, the second is skipped.")
def skips_an_entry(patcher: Patcher) -> None:
    original = Driver._apply

    def apply(driver, entries):
        second = [replace(entry, data=None) for entry in entries[1:2]]
        return original(driver, [*entries[:1], *second, *entries[2:]])

    patcher.set(Driver, "_apply", apply)


@bug("After a restart, entries that the snapshot covers are applied again.")
def replays_what_the_snapshot_has(patcher: Patcher) -> None:
    original = State.__init__

    def init(raft, *args, **named):
        original(raft, *args, **named)
        raft.last_applied = raft.log.base_index

    patcher.set(State, "__init__", init)
