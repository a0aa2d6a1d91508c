"""The store that applies the log's commands."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from itertools import islice
from typing import TypeVar

from attrs import define, field
from msgspec.structs import replace

from minicloud.kv.commands import (
    ALWAYS,
    MAX_DELETED_KEYS,
    Abandon,
    Add,
    AddDone,
    Change,
    ChangeKind,
    Command,
    Delete,
    DeleteDone,
    DeletePrefix,
    DeletePrefixDone,
    Expire,
    ExpireDone,
    Fence,
    FenceLost,
    Keyed,
    KeyReused,
    NotANumber,
    Outcome,
    Precondition,
    PreconditionNotMet,
    Put,
    PutDone,
    PutMany,
    PutManyDone,
    Record,
    Restore,
    RestoreDone,
    RestoreLost,
    Stage,
    StageDone,
    Transaction,
    TransactionDone,
    TransactionFailed,
    Write,
    WriteOutcome,
)
from minicloud.kv.contents import Staged, restored
from minicloud.kv.operations import KeyOutcome, merged, total_of, transact
from minicloud.kv.ordered import OrderedRecords
from minicloud.kv.outcomes import RememberedOutcome, RememberedOutcomes
from minicloud.kv.ranges import KeyRange
from minicloud.kv.ttl_clock import TtlClock
from minicloud.kv.views import FrozenView

T = TypeVar("T")


@define(eq=False)
class Store:
    """All keys, in the order of their UTF-8 bytes, with the log applied up to ``applied_index``."""

    applied_index: int = 0
    """Index of the newest entry that was applied or skipped. Never decreases."""
    bytes_used: int = 0
    """Total size of all keys (as UTF-8) and values, in bytes."""
    _records: OrderedRecords[Record] = field(factory=OrderedRecords)
    outcomes: RememberedOutcomes = field(factory=RememberedOutcomes)
    """The outcomes of Keyed commands."""
    changes: list[Change] | None = None
    """Changes that the node has yet to pass to watchers, in order. A Restore empties the list. None turns recording off."""
    ttl_changes: list[str] = field(factory=list)
    """Keys whose ttl may have changed. The node updates their expiry timers and removes them from this list."""
    staged: Staged | None = None
    """The keys of a restore in progress, or None."""
    revision_offset: int = 0
    """How far the revision of an entry is ahead of its index. Only a Restore raises it."""
    clock: TtlClock = field(factory=TtlClock)
    """How much time the ttls have used up."""
    restored_at: int = field(default=0, init=False)
    """Revision of the newest Restore that this object applied, or 0. The node detects a Restore by it, because a Restore adds
    nothing to ``changes``."""
    discarded: list[Iterator[None]] = field(factory=list, init=False)
    """Pending cleanups, for example after a Restore. Each iterator frees old data in steps. The node runs them and empties this list."""
    _next_number: int = field(default=0, init=False)
    """The next ``Change.number`` during a command that may change several keys; 0 at other times."""

    def __len__(self) -> int:
        """Return the number of keys."""
        return self._records.count

    @property
    def revision(self) -> int:
        """The revision of the newest entry that was applied or skipped. Never decreases."""
        return self.applied_index + self.revision_offset

    def get(self, key: str) -> Record | None:
        """Return the record of that key, or None."""
        record = self._records.get(key)
        return record if record is None or record.revision else restored(record, self.restored_at)

    def items(self, keys: KeyRange) -> Iterator[tuple[str, Record]]:
        """Iterate over a range in key order. The store must not change before the iteration ends."""
        items, at = self._records.items(keys), self.restored_at
        return ((key, restored(record, at)) for key, record in items) if at else items

    def count(self, keys: KeyRange) -> int:
        """Return the number of keys in a range, without iterating."""
        return self._records.count_in(keys)

    def apply(self, index: int, command: Command) -> Outcome:
        """Apply a committed command.

        Args:
            index: the command's log index, above ``applied_index``. With the offset, it becomes the revision of each written key.
            command: a valid command.
        """
        assert index > self.applied_index, f"got entry {index}, but {self.applied_index} is already applied"
        self.applied_index = index
        revision = index + self.revision_offset
        if type(command) is Put or type(command) is Delete:  # nearly always
            return self._put_or_delete(revision, command)
        if isinstance(command, Keyed):
            return self._apply_once(revision, command)
        if isinstance(command, Expire):
            return self._together(lambda: self._expire(revision, command))
        if isinstance(command, Stage):
            return self._stage(revision, command)
        if isinstance(command, Restore):
            return self._restore(revision, command)
        if isinstance(command, Abandon):
            return self._abandon(revision, command)
        return self._write(revision, command)

    def skip(self, index: int) -> None:
        """Skip an entry without a command (a no-op or a configuration)."""
        assert index > self.applied_index, f"got entry {index}, but {self.applied_index} is already applied"
        self.applied_index = index

    def freeze(self) -> FrozenView:
        """Return a view of the store as it is now.

        This takes 1 µs per 100,000 keys, plus 1 µs per 100 remembered outcomes.
        """
        outcomes = list(self.outcomes)[::-1]
        blocks, staged = self._records.freeze()[::-1], self.staged
        view = FrozenView(self.applied_index, len(self), self.bytes_used, blocks, outcomes, self.restored_at)
        view.revision_offset = self.revision_offset
        view.clock = self.clock.freeze() if self.clock.revision else None
        if staged is not None:
            view.restore_id = staged.restore_id
            view.staged = FrozenView(0, staged.records.count, staged.bytes_used, staged.records.freeze()[::-1])
        return view

    def freeze_range(self, keys: KeyRange) -> FrozenView:
        """Return a view of a range of keys, without outcomes. It holds whole blocks, so it may also have keys outside the range."""
        blocks = self._records.freeze_range(keys)[::-1]
        view = FrozenView(self.applied_index, len(self), self.bytes_used, blocks, restored_at=self.restored_at)
        view.revision_offset = self.revision_offset
        return view

    # Commands for a single key

    def _write_key(self, revision: int, command: Put | Delete | Add) -> KeyOutcome:
        if not isinstance(command, Add):
            return self._put_or_delete(revision, command)
        lost = None if command.fence is None else self._lost(command.fence)
        return lost or self._add(revision, command, self.get(command.key))

    def _put_or_delete(
        self, revision: int, command: Put | Delete
    ) -> PutDone | DeleteDone | PreconditionNotMet | FenceLost:
        if command.fence is not None and (lost := self._lost(command.fence)) is not None:
            return lost
        key = command.key
        old = self._records.seek(key)
        if old is not None and not old.revision:
            old = restored(old, self.restored_at)
        if command.precondition is not ALWAYS:
            current = None if old is None else old.revision
            if not _holds(command.precondition, current):
                return PreconditionNotMet(current)
        if type(command) is Put:
            value, ttl_ms = command.value, command.ttl_ms
            ttl_revision = revision if ttl_ms else 0
            if old is None:
                record = Record(value, revision, revision, 1, ttl_ms, ttl_revision)
                self.bytes_used += len(key.encode("utf-8")) + len(value)
            else:
                record = Record(value, revision, old.create_revision, old.version + 1, ttl_ms, ttl_revision)
                self.bytes_used += len(value) - len(old.value)
            self._records.put(key, record)
            if ttl_ms or self._next_number or (old is not None and old.ttl_ms):
                self._report("put", key, old, record)
            elif self.changes is not None:  # the common case: ``_report`` is inlined for speed
                self.changes.append(Change(revision, 0, key, "put", record, None if old is None else old.revision))
            return PutDone(revision, old is None)
        if old is not None:
            self._replace("delete", key, old, None)
        return DeleteDone(revision, old is not None)

    def _lost(self, fence: Fence) -> FenceLost | None:
        """Return FenceLost if the client no longer holds the lock, otherwise None."""
        lock = self.get(fence.key)
        create_revision = None if lock is None else lock.create_revision
        return None if create_revision == fence.create_revision else FenceLost(fence.key, create_revision)

    def _add(self, revision: int, command: Add, old: Record | None) -> AddDone | NotANumber:
        total = total_of(command, old)
        if isinstance(total, NotANumber):
            return total
        if old is None:
            self._put_or_delete(revision, Put(command.key, b"%d" % total, ttl_ms=command.ttl_ms))
        else:
            changed = replace(old, value=b"%d" % total, revision=revision, version=old.version + 1)
            self._replace("put", command.key, old, changed)
        return AddDone(revision, total, created=old is None)

    def _replace(self, kind: ChangeKind, key: str, old: Record | None, new: Record | None) -> None:
        """Replace the record of a key. None stands for no record."""
        if new is None:
            self._records.remove(key)
        else:
            self._records.put(key, new)
        self.bytes_used += _byte_size(key, new) - _byte_size(key, old)
        self._report(kind, key, old, new)

    def _report(self, kind: ChangeKind, key: str, old: Record | None, new: Record | None) -> None:
        """Record a change for watchers. If the key has or had a ttl, also add the key to ``ttl_changes``."""
        if (old is not None and old.ttl_ms) or (new is not None and new.ttl_ms):
            self.ttl_changes.append(key)
        if self.changes is not None:
            number, previous_revision = self._next_number, None if old is None else old.revision
            self.changes.append(Change(self.revision, number, key, kind, new, previous_revision))
            if number:
                self._next_number = number + 1

    # Other commands

    def _apply_once(self, revision: int, command: Keyed) -> WriteOutcome | KeyReused:
        first = self.outcomes.get(command.id)
        if first is not None:
            return first.outcome if first.fingerprint == command.fingerprint else KeyReused(first.revision)
        outcome = self._write(revision, command.command)
        self.outcomes.add([RememberedOutcome(command.id, command.fingerprint, revision, outcome)])
        return outcome

    def _write(self, revision: int, command: Write) -> WriteOutcome:
        if isinstance(command, Put | Delete | Add):
            return self._write_key(revision, command)
        if command.fence is not None and (lost := self._lost(command.fence)) is not None:
            return lost
        return self._together(lambda: self._write_many(revision, command))

    def _together(self, change: Callable[[], T]) -> T:
        """Call a function that may change several keys. Each changed key gets one Change, see ``Change.number``."""
        if self.changes is None:
            return change()
        begin, self._next_number = len(self.changes), 1
        result = change()
        if self._next_number == 2 or isinstance(result, TransactionDone | TransactionFailed):
            self.changes[begin:] = merged(self.changes[begin:])
        self._next_number = 0
        return result

    def _write_many(self, revision: int, command: DeletePrefix | PutMany | Transaction) -> WriteOutcome:
        if isinstance(command, Transaction):
            return self._transact(revision, command)
        if isinstance(command, PutMany):
            for key, value, ttl_ms in {put[0]: put for put in command.puts}.values():
                self._put_or_delete(revision, Put(key, value, ttl_ms=ttl_ms))
            return PutManyDone(revision, len(command.puts))
        found = list(islice(self.items(KeyRange(command.prefix)), MAX_DELETED_KEYS + 1))
        deleted = found[:MAX_DELETED_KEYS]
        for key, record in deleted:
            self._replace("delete", key, record, None)
        return DeletePrefixDone(revision, len(deleted), more=len(found) > len(deleted))

    def _transact(self, revision: int, command: Transaction) -> TransactionDone | TransactionFailed:
        before: dict[str, Record | None] = {}

        def write(operation: Put | Delete | Add) -> KeyOutcome:
            before.setdefault(operation.key, self.get(operation.key))
            return self._write_key(revision, operation)

        outcome = transact(revision, command, self.get, write)
        if isinstance(outcome, TransactionFailed):
            for key, old in before.items():
                current = self.get(key)
                if current != old:
                    self._replace("put", key, current, old)
        return outcome

    def _expire(self, revision: int, command: Expire) -> ExpireDone:
        if command.checkpoint is not None:
            self.clock.advance(revision, command.checkpoint)
        count = len(self)
        for key, ttl_revision in command.keys:
            record = self._records.seek(key)
            if record is None or not record.ttl_ms:
                continue
            record = restored(record, self.restored_at)
            if record.ttl_revision == ttl_revision:
                self._replace("expire", key, record, None)
        return ExpireDone(revision, count - len(self), self.outcomes.forget(command.outcomes_through))

    # Restores

    def _stage(self, revision: int, command: Stage) -> StageDone | RestoreLost:
        staged = self.staged
        if command.begin == 0:
            self._drop_staged()
            staged = self.staged = Staged(command.restore_id)
        if staged is None or (staged.restore_id, staged.records.count) != (command.restore_id, command.begin):
            return RestoreLost()
        try:
            staged.add({key: Record(value, 0, 0, 1, ttl_ms) for key, value, ttl_ms in command.puts})
        except ValueError:
            return RestoreLost()
        return StageDone(revision, staged.records.count)

    def _restore(self, revision: int, command: Restore) -> RestoreDone | RestoreLost:
        staged = self.staged
        if staged is None or (staged.restore_id, staged.records.count) != (command.restore_id, command.count):
            return RestoreLost()
        self.discarded.append(self._records.free_in_steps())
        self._records, self.bytes_used, self.ttl_changes = staged.records, staged.bytes_used, staged.keys_with_ttl
        self.revision_offset += max(0, command.min_revision - revision)
        self.staged, self.restored_at = None, self.revision
        if self.changes is not None:
            self.changes = []
        return RestoreDone(self.revision, command.count)

    def _abandon(self, revision: int, command: Abandon) -> StageDone:
        if self.staged is not None and self.staged.restore_id == command.restore_id:
            self._drop_staged()
        return StageDone(revision, 0 if self.staged is None else self.staged.records.count)

    def _drop_staged(self) -> None:
        if self.staged is not None:
            self.discarded.append(self.staged.free_in_steps())
            self.staged = None


def _holds(precondition: Precondition, revision: int | None) -> bool:
    """Return whether a precondition holds for a key at that revision; None stands for a key that does not exist."""
    if precondition.exists is not None and precondition.exists != (revision is not None):
        return False
    return precondition.revisions is None or revision in precondition.revisions


def _byte_size(key: str, record: Record | None) -> int:
    return 0 if record is None else len(key.encode("utf-8")) + len(record.value)
