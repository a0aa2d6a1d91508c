"""A second implementation of the store, to compare with ``minicloud.kv``. It predicts all keys and outcomes after each log entry.

The model copies all keys for each entry. That would be slow for a real store, but it is simple, and all earlier states stay available.
"""

from __future__ import annotations

from bisect import bisect_left

from msgspec.structs import replace

from minicloud.kv import store
from minicloud.kv.commands import (
    Abandon,
    Add,
    AddDone,
    Change,
    ChangeKind,
    Command,
    Condition,
    DeleteDone,
    DeletePrefix,
    DeletePrefixDone,
    Expire,
    Fence,
    FenceLost,
    Get,
    GetDone,
    Keyed,
    KeyReused,
    NotANumber,
    Operation,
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
)

INT64 = range(-(2**63), 2**63)


class Model:
    """The expected store after each log entry."""

    def __init__(self) -> None:
        self.states: list[dict[str, Record]] = [{}]
        """All keys after each entry, by index. The first state is empty."""
        self.outcomes: list[Outcome | None] = [None]
        """The outcome of each command, by index. None for other entries, and for an Expire, since no client waits for its outcome."""
        self.changes: list[tuple[Change, ...]] = [()]
        """The changes of each entry, by index: one for each key that has changed. A Restore has none."""
        self.revisions: list[int] = [0]
        """The revision of each entry, by index. It grows by one, or leaps at the Restore of another cluster's backup."""
        self.restores: list[int] = []
        """The revisions of all successful Restores."""
        self.restore_id = ""
        """Id of the restore in progress; empty without one."""
        self._staged: dict[str, tuple[bytes, int]] = {}
        """Its keys, with their values and TTLs."""
        self._records: dict[str, Record] = {}
        self._written: dict[str, None] = {}
        """The keys that the current entry has written so far, in order."""
        self._remembered: dict[str, tuple[int, bytes, Outcome]] = {}
        """Revision, fingerprint and outcome of each request with an Idempotency-Key."""

    @property
    def applied_index(self) -> int:
        """Index of the newest entry."""
        return len(self.states) - 1

    def index_of(self, revision: int) -> int:
        """Return the index of the first entry that has at least that revision."""
        return bisect_left(self.revisions, revision)

    def apply(self, command: Command | None) -> None:
        """Apply the next entry. ``command`` is None for an entry without a command."""
        self.revisions.append(self.revisions[-1] + 1)
        before, self._records, self._written = self._records, dict(self._records), {}
        self.outcomes.append(None if command is None else self._apply(self.revisions[-1], command))
        self.states.append(self._records)
        changed = [key for key in self._written if before.get(key) != self._records.get(key)]
        self.changes.append(
            tuple(
                self._change(self.revisions[-1], number, key, before.get(key), isinstance(command, Expire))
                for number, key in enumerate(changed, start=len(changed) > 1)
            )
        )

    def _change(self, revision: int, number: int, key: str, old: Record | None, expires: bool) -> Change:
        new = self._records.get(key)
        kind: ChangeKind = "put" if new is not None else "expire" if expires else "delete"
        return Change(revision, number, key, kind, new, None if old is None else old.revision)

    def _set(self, key: str, record: Record | None) -> None:
        """Replace the record of a key. None removes the key."""
        if record is not None:
            self._records[key] = record
        elif self._records.pop(key, None) is None:
            return
        self._written[key] = None

    def _apply(self, revision: int, command: Command) -> Outcome | None:
        if isinstance(command, Expire):
            self._expire(command)
            return None
        if isinstance(command, Stage | Restore | Abandon):
            return self._restore(revision, command)
        if not isinstance(command, Keyed):
            return self._write(revision, command)
        if command.id not in self._remembered:
            outcome = self._write(revision, command.command)
            self._remembered[command.id] = revision, command.fingerprint, outcome
        first, fingerprint, outcome = self._remembered[command.id]
        return outcome if fingerprint == command.fingerprint else KeyReused(first)

    def _expire(self, command: Expire) -> None:
        for key, ttl_revision in command.keys:
            if key in self._records and self._records[key].ttl_revision == ttl_revision:
                self._set(key, None)
        for id_, (revision, _, _) in list(self._remembered.items()):
            if revision <= command.outcomes_through:
                del self._remembered[id_]

    def _restore(self, revision: int, command: Stage | Restore | Abandon) -> Outcome:
        if isinstance(command, Abandon):
            if command.restore_id == self.restore_id:
                self.restore_id, self._staged = "", {}
            return StageDone(revision, len(self._staged))
        if isinstance(command, Stage) and command.begin == 0:
            self.restore_id, self._staged = command.restore_id, {}
        count = command.begin if isinstance(command, Stage) else command.count
        if (command.restore_id, count) != (self.restore_id, len(self._staged)):
            return RestoreLost()
        if isinstance(command, Stage):
            self._staged |= {key: (value, ttl_ms) for key, value, ttl_ms in command.puts}
            return StageDone(revision, len(self._staged))
        revision = self.revisions[-1] = max(revision, command.min_revision)
        self._records = {}
        for key, (value, ttl_ms) in self._staged.items():
            self._put(revision, key, value, ttl_ms)
        self._written = {}  # watchers have to start over, so they see no changes
        self.restores.append(revision)
        self.restore_id, self._staged = "", {}
        return RestoreDone(revision, count)

    def _write(self, revision: int, command: Write) -> Outcome:
        if command.fence is not None and (lost := self._lost(command.fence)):
            return lost
        match command:
            case Transaction():
                return self._transact(revision, command)
            case DeletePrefix(prefix):
                found = sorted(key for key in self._records if key.startswith(prefix))
                deleted = found[: store.MAX_DELETED_KEYS]
                for key in deleted:
                    self._set(key, None)
                return DeletePrefixDone(revision, len(deleted), more=found != deleted)
            case PutMany(puts):
                for key, value, ttl_ms in {put[0]: put for put in puts}.values():
                    self._put(revision, key, value, ttl_ms)
                return PutManyDone(revision, len(puts))
            case _:
                return self._operate(revision, command)

    def _lost(self, fence: Fence) -> FenceLost | None:
        lock = self._records.get(fence.key)
        created = None if lock is None else lock.create_revision
        return None if created == fence.create_revision else FenceLost(fence.key, created)

    def _transact(self, revision: int, command: Transaction) -> Outcome:
        succeeded = all(map(self._holds, command.conditions))
        before, results = dict(self._records), []
        for position, operation in enumerate(command.then if succeeded else command.otherwise):
            result = self._operate(revision, operation)
            if not isinstance(result, PutDone | DeleteDone | AddDone | GetDone):
                self._records = before
                return TransactionFailed(position, succeeded, result)
            results.append(result)
        return TransactionDone(revision, succeeded, tuple(results))

    def _holds(self, condition: Condition) -> bool:
        record = self._records.get(condition.key)
        found = (None,) * 3 if record is None else (record.revision, record.create_revision, record.value)
        wanted = condition.revision, condition.create_revision, condition.value
        return condition.exists in (None, record is not None) and all(
            want in (None, have) for want, have in zip(wanted, found, strict=True)
        )

    # A single key

    def _operate(self, revision: int, operation: Operation) -> Outcome | GetDone:
        old = self._records.get(operation.key)
        if isinstance(operation, Get):
            return GetDone(old)
        if operation.fence is not None and (lost := self._lost(operation.fence)):
            return lost
        if isinstance(operation, Add):
            return self._add(revision, operation, old)
        if not _is_met(operation.precondition, old):
            return PreconditionNotMet(None if old is None else old.revision)
        if isinstance(operation, Put):
            self._put(revision, operation.key, operation.value, operation.ttl_ms)
            return PutDone(revision, created=old is None)
        self._set(operation.key, None)
        return DeleteDone(revision, deleted=old is not None)

    def _put(self, revision: int, key: str, value: bytes, ttl_ms: int) -> None:
        old = self._records.get(key)
        created, version = (revision, 1) if old is None else (old.create_revision, old.version + 1)
        self._set(key, Record(value, revision, created, version, ttl_ms, revision if ttl_ms else 0))

    def _add(self, revision: int, command: Add, old: Record | None) -> AddDone | NotANumber:
        if old is None:
            self._put(revision, command.key, b"%d" % command.by, command.ttl_ms)
            return AddDone(revision, command.by, created=True)
        if not _is_number(old.value):
            return NotANumber(old.revision, overflows=False)
        total = int(old.value) + command.by
        if total not in INT64:
            return NotANumber(old.revision, overflows=True)
        self._set(command.key, replace(old, value=b"%d" % total, revision=revision, version=old.version + 1))
        return AddDone(revision, total, created=False)


def _is_number(value: bytes) -> bool:
    return value.removeprefix(b"-").isdigit() and int(value) in INT64


def _is_met(precondition: Precondition, old: Record | None) -> bool:
    exists, revisions = precondition.exists, precondition.revisions
    return exists in (None, old is not None) and (revisions is None or (old is not None and old.revision in revisions))
