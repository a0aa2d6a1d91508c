"""Bugs in the store and in the outcomes of proposals."""

from __future__ import annotations

from msgspec.structs import replace
from twisted.internet.defer import Deferred

from minicloud.kv import keyspace
from minicloud.kv.builder import StoreBuilder
from minicloud.kv.commands import ALWAYS, Put
from minicloud.kv.ordered import OrderedRecords
from minicloud.kv.outcomes import DeleteDone, PutDone
from minicloud.kv.ranges import KeyRange
from minicloud.kv.records import Record
from minicloud.kv.store import Store
from minicloud.node import slices
from minicloud.node.driver import Driver
from minicloud.node.errors import ProposalLost, ProposalUnresolved
from minicloud.node.node import Node
from minicloud.node.slices import SlicedWork
from minicloud.node.writes import proposals
from minicloud.node.writes.proposals import Proposals
from minicloud.raft.role import Role
from tests.sim.planted.patcher import Patcher, bug


@bug("Preconditions are ignored.")
def conditions_ignored(patcher: Patcher) -> None:
    patcher.set(keyspace, "_holds", lambda precondition, revision: True)


@bug("A condition on the revision only checks that the key exists.")
def revisions_not_compared(patcher: Patcher) -> None:
    def holds(precondition, revision):
        wanted = precondition.exists if precondition.revisions is None else True
        return wanted is None or wanted == (revision is not None)

    patcher.set(keyspace, "_holds", holds)


@bug("A condition is checked when its write is proposed, so another write can come in between.")
def condition_checked_before_the_log(patcher: Patcher) -> None:
    original = Node.propose
    put_or_delete = keyspace.Keyspace._put_or_delete
    passed = set()

    def propose(node, command, *others, **options):
        if isinstance(command, Put):
            record = node.store.get(command.key)
            if keyspace._holds(command.precondition, record and record.revision):
                passed.add(command)
        return original(node, command, *others, **options)

    def write(self, revision, command):
        return put_or_delete(self, revision, replace(command, precondition=ALWAYS) if command in passed else command)

    patcher.set(Node, "propose", propose)
    patcher.set(keyspace.Keyspace, "_put_or_delete", write)


@bug("A condition is compared with the revision that created the key.")
def creation_compared(patcher: Patcher) -> None:
    original = keyspace.Keyspace._put_or_delete

    def put_or_delete(self, revision, command):
        held = self.get(command.key)
        if held is None or command.precondition.revisions is None:
            return original(self, revision, command)
        holds = held.create_revision in command.precondition.revisions
        return original(self, revision, replace(command, precondition=type(command.precondition)(exists=holds)))

    patcher.set(keyspace.Keyspace, "_put_or_delete", put_or_delete)


@bug("A delete always reports that the key existed.")
def delete_always_deleted(patcher: Patcher) -> None:
    _always(patcher, DeleteDone, deleted=True)


@bug("A put always reports that it created the key.")
def put_always_created(patcher: Patcher) -> None:
    _always(patcher, PutDone, created=True)


def _always(patcher, kind, **fields):
    """Change all outcomes of that type."""
    original = Store.apply

    def apply(self, index, command):
        outcome = original(self, index, command)
        return replace(outcome, **fields) if isinstance(outcome, kind) else outcome

    patcher.set(Store, "apply", apply)


class _LateClock:
    """Takes 3 ms for each step, so that other things happen in between."""

    def __init__(self, reactor):
        self.seconds = reactor.seconds
        self.callLater = lambda delay, function: reactor.callLater(delay + 0.003, function)


@bug("A frozen view changes with the store. Snapshots are taken slowly, block by block.")
def frozen_view_changes(patcher: Patcher) -> None:
    original = SlicedWork.__init__

    def init(work, reactor, steps, guard):
        original(work, _LateClock(reactor), steps, guard)

    patcher.set(SlicedWork, "__init__", init)
    patcher.set(slices, "MAX_STEPS", 1)
    patcher.set(OrderedRecords, "freeze", lambda records: records._blocks.copy())


@bug("A snapshot does not contain the versions of keys.")
def snapshot_forgets_versions(patcher: Patcher) -> None:
    original = StoreBuilder.finish

    def finish(builder, applied_index):
        for key, record in list(builder._contents.records.items(KeyRange())):
            builder._contents.records.put(key, Record(record.value, record.revision, record.create_revision, 1))
        return original(builder, applied_index)

    patcher.set(StoreBuilder, "finish", finish)


@bug("One node skips one write.")
def one_node_skips_a_write(patcher: Patcher) -> None:
    original = Driver._apply_one

    def apply_one(driver, store, entry):
        if driver.raft.node_id == "n2" and len(store) == 2 and "skipped" not in vars(driver):
            driver.skipped = entry
            return store.skip(entry.index)
        return original(store, entry)

    patcher.set(Driver, "_apply_one", apply_one)


# Outcomes


@bug("A deposed leader reports waiting writes as lost, although they may still be applied.")
def waiting_writes_reported_lost(patcher: Patcher) -> None:
    original = Driver._follow_up

    def finish(driver, ready):
        original(driver, ready)
        proposals = driver.proposals
        if driver.raft.role is not Role.LEADER:
            for batch in (*proposals._batches, *proposals._earlier_term_batches):
                proposals._fail(filter(None, batch.proposals), ProposalLost(None))
                batch.proposals[:] = [None] * len(batch.proposals)
            proposals._drop_settled()
            proposals.deliver()

    patcher.set(Driver, "_follow_up", finish)


@bug("A write is reported as lost after its timeout, although it may still be applied.")
def late_writes_reported_lost(patcher: Patcher) -> None:
    patcher.set(proposals, "ProposalUnresolved", lambda: ProposalLost(None))


@bug("The outcome of a write is that of any entry at its index.")
def outcome_of_another_entry(patcher: Patcher) -> None:
    original = Proposals._settle

    def settle(self, batch, entries, outcomes):
        original(self, batch, [replace(entry, term=batch.term) for entry in entries], outcomes)

    patcher.set(Proposals, "_settle", settle)


@bug("A write with an unknown outcome is proposed again.")
def unknown_outcomes_are_proposed_again(patcher: Patcher) -> None:
    original = Node.propose

    def propose(node, command, timeout_s, *attribution):
        def again(failure):
            failure.trap(ProposalUnresolved)
            return original(node, command, timeout_s, *attribution)

        return original(node, command, timeout_s, *attribution).addErrback(again)

    patcher.set(Node, "propose", propose)


@bug("A waiting write is proposed again after each election.")
def proposed_again_after_an_election(patcher: Patcher) -> None:
    original = Proposals.propose
    original_finish = Driver._follow_up

    def propose(self, command, timeout_s, on_outcome, attribution, precondition):
        asked = Deferred().addCallback(on_outcome)
        original(self, command, timeout_s, asked.callback, attribution, precondition)
        vars(self).setdefault("waiting", []).append((asked, command, self._raft.current_term))

    def finish(driver, ready):
        original_finish(driver, ready)
        raft = driver.raft
        proposals = driver.proposals
        waiting = [item for item in vars(proposals).get("waiting", []) if not item[0].called]
        vars(proposals)["waiting"] = waiting
        for number, (asked, command, term) in enumerate(waiting):
            if raft.role is Role.LEADER and raft.current_term > term and raft.transfer_target is None:
                waiting[number] = (asked, command, raft.current_term)
                raft.propose([command])

    patcher.set(Proposals, "propose", propose)
    patcher.set(Driver, "_follow_up", finish)
