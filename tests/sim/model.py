"""A second implementation of the store, to compare with ``minicloud.kv``. It predicts all keys and outcomes after each log entry.

The model copies all keys for each entry. That would be slow for a real store, but it is simple, and all earlier states stay available.
"""

from __future__ import annotations

import re
from bisect import bisect_left
from itertools import zip_longest

from msgspec.structs import asdict, replace

from minicloud.kv import store
from minicloud.kv.commands import (
    Abandon,
    Acquire,
    Add,
    Command,
    Condition,
    ConsulSteps,
    CreateToken,
    DeletePrefix,
    EarlierSecret,
    EditToken,
    Expire,
    Fence,
    Get,
    GrantLease,
    HistoryCommand,
    IdempotentRequest,
    Leave,
    LoggedCommand,
    Operation,
    Precondition,
    Put,
    PutMany,
    RecordUses,
    RenewLease,
    Restore,
    RevokeLease,
    RevokeToken,
    Rewrite,
    RotateToken,
    Stage,
    Stamped,
    Step,
    Transaction,
    Write,
)
from minicloud.kv.leases import Lease
from minicloud.kv.outcomes import (
    Acquired,
    AddDone,
    Conflict,
    DeleteDone,
    DeletePrefixDone,
    FenceLost,
    GetDone,
    HistoryDone,
    KeyReused,
    LeaseDone,
    NoLease,
    NotAcquired,
    NotANumber,
    Outcome,
    PreconditionNotMet,
    PutDone,
    PutManyDone,
    RestoreDone,
    RestoreLost,
    RewriteDone,
    StageDone,
    StepFailure,
    StepsDone,
    TokenDone,
    TransactionDone,
    TransactionFailed,
)
from minicloud.kv.records import NO_EXTRAS, Change, ChangeKind, Record, RecordExtras, extras_of, with_extras
from minicloud.kv.store import Store
from minicloud.kv.tokens import Token
from tests.sim.history_model import HistoryModel, is_kept

INT64 = range(-(2**63), 2**63)

IN_SERIES = re.compile(r"([0-9]+\t)?minicloud:[0-9a-f]{32}:[0-9a-f]{24}")
"""The id of a request in a series: the id of its token, if it has one, the name of the series, and a number."""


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
        self._delayed: dict[str, int] = {}
        """The ended session that delays each key."""
        self.restore_id = ""
        """Id of the restore in progress; empty without one."""
        self._staged: dict[str, tuple[bytes, int, int]] = {}
        """Its keys, with their values, TTLs and flags."""
        self.leases: dict[int, Lease] = {}
        """Also the sessions that have ended, during their delay."""
        self.waiters: list[tuple[str, str]] = []
        """The key and the ticket of each waiter, in the order of their arrival."""
        self.tokens: dict[str, Token] = {}
        self.others: list[object] = [self._others()]
        """The leases, delays, waiters and tokens after each entry, by index, as :func:`others_of` returns them."""
        self.history = HistoryModel()
        self._records: dict[str, Record] = {}
        self._written: dict[str, None] = {}
        """The keys that the current entry has written so far, in order."""
        self._remembered: dict[str, tuple[int, bytes, Outcome]] = {}
        """Revision, fingerprint and outcome of each request with an Idempotency-Key."""
        self._series: dict[str, tuple[int, bytes, Outcome, str]] = {}
        """The same and the id, for the request with the highest number in each series."""
        self._knows_series = False

    @property
    def applied_index(self) -> int:
        """Index of the newest entry."""
        return len(self.states) - 1

    def index_of(self, revision: int) -> int:
        """Return the index of the first entry that has at least that revision."""
        return bisect_left(self.revisions, revision)

    def _others(self) -> object:
        waiters = sorted(self.waiters, key=lambda waiter: waiter[0])
        return dict(self.leases), dict(self._delayed), waiters, dict(self.tokens)

    def timed(self) -> dict[str, Record | Lease | Token | EarlierSecret]:
        """Return all keys, leases, tokens and earlier secrets that have a TTL, by a name for messages."""
        leases = {f"lease {lease.id}": lease for lease in self.leases.values()}
        tokens = {f"token {token.name}": token for token in self.tokens.values()}
        secrets = {f"secret {each.digest.hex()}": each for token in self.tokens.values() for each in token.earlier}
        return {name: each for name, each in (self._records | leases | tokens | secrets).items() if each.ttl_ms}

    def apply(self, command: LoggedCommand | None, *, is_founding: bool = False) -> None:
        """Apply the next entry. ``command`` is None for an entry without a command."""
        self.revisions.append(self.revisions[-1] + 1)
        if is_founding:
            self.history.enable()
        stamped, command = (command, command.command) if isinstance(command, Stamped) else (None, command)
        self._knows_series |= stamped is not None
        self.history.begin_entry(self.revisions[-1], stamped)
        before, self._records, self._written = self._records, dict(self._records), {}
        self.outcomes.append(None if command is None else self._apply(self.revisions[-1], command))
        self.states.append(self._records)
        self.others.append(self._others())
        changed = [key for key in self._written if before.get(key) != self._records.get(key)]
        self.history.end_entry(self.revisions[-1], [(key, before.get(key), self._records.get(key)) for key in changed])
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

    def _set(self, key: str, record: Record | None, is_released: bool = False) -> None:
        """Replace the record of a key. None removes the key."""
        if record is not None:
            author = self.history.author_of_released(record) if is_released else self.history.author
            self._records[key] = replace(record, time_ms=self.history.time_ms, author=author)
        elif self._records.pop(key, None) is None:
            return
        self._written[key] = None

    def _apply(self, revision: int, command: Command) -> Outcome | None:
        if isinstance(command, Expire):
            self._expire(revision, command)
            return None
        if isinstance(command, Stage | Restore | Abandon):
            return self._restore(revision, command)
        if not isinstance(command, IdempotentRequest):
            return self._write(revision, command)
        if command.id not in self._remembered and self._knows_series and IN_SERIES.fullmatch(command.id):
            return self._write_in_series(revision, command)
        if command.id not in self._remembered:
            outcome = self._write(revision, command.command)
            self._remembered[command.id] = revision, command.fingerprint, outcome
        first, fingerprint, outcome = self._remembered[command.id]
        return outcome if fingerprint == command.fingerprint else KeyReused(first)

    def _write_in_series(self, revision: int, command: IdempotentRequest) -> Outcome:
        name, _, number = command.id.rpartition(":")
        if name not in self._series or int(number, 16) > int(self._series[name][3].split(":")[2], 16):
            self._series[name] = revision, command.fingerprint, self._write(revision, command.command), command.id
        first, fingerprint, outcome, id_ = self._series[name]
        return outcome if (id_, fingerprint) == (command.id, command.fingerprint) else KeyReused(first)

    def _expire(self, revision: int, command: Expire) -> None:
        for key, ttl_revision in command.keys:
            if key in self._records and self._records[key].ttl_revision == ttl_revision:
                self._set(key, None)
        for lease, ttl_revision in command.leases:
            if lease in self.leases and self.leases[lease].ttl_revision == ttl_revision:
                self._end_lease(revision, lease)
        self._expire_tokens(command)
        for id_, (first, _, _) in list(self._remembered.items()):
            if first <= command.outcomes_through:
                del self._remembered[id_]
        self._series = {name: last for name, last in self._series.items() if last[0] > command.outcomes_through}

    def _expire_tokens(self, command: Expire) -> None:
        for name, ttl_revision in command.tokens:
            if name in self.tokens and self.tokens[name].ttl_revision == ttl_revision:
                del self.tokens[name]
        for name, digest in command.secrets:
            while name in self.tokens and digest in [each.digest for each in self.tokens[name].earlier]:
                self.tokens[name] = replace(self.tokens[name], earlier=self.tokens[name].earlier[1:])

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
            self._staged |= {
                put[0]: (*put[1:], flags) for put, flags in zip_longest(command.puts, command.flags, fillvalue=0)
            }
            return StageDone(revision, len(self._staged))
        revision = self.revisions[-1] = max(revision, command.min_revision)
        self._records, self.leases, self._delayed, self.waiters = {}, {}, {}, []
        for key, (value, ttl_ms, flags) in self._staged.items():
            self._put(revision, key, value, ttl_ms, RecordExtras(flags=flags))
        self._records = {key: replace(record, time_ms=0, author=None) for key, record in self._records.items()}
        self.history.restore(revision, self._records)
        self._written = {}  # watchers have to start over, so they see no changes
        self.restores.append(revision)
        self.restore_id, self._staged = "", {}
        return RestoreDone(revision, count)

    def _write(self, revision: int, command: Command) -> Outcome:
        if isinstance(command, HistoryCommand):
            return HistoryDone(revision, self.history.apply(revision, command), more=False)
        if not isinstance(command, Write):
            return self._coordinate(revision, command)
        if command.fence is not None and (lost := self._lost(command.fence)):
            return lost
        return (
            self._rewrite(revision, command) if isinstance(command, Rewrite) else self._change_keys(revision, command)
        )

    def _change_keys(self, revision: int, command: Write) -> Outcome:
        match command:
            case Transaction():
                return self._transact(revision, command)
            case DeletePrefix():
                return self._delete_prefix(revision, command)
            case PutMany(puts):
                if conflict := next(filter(None, (self._held(put[0]) for put in puts)), None):
                    return conflict
                last = {put[0]: (*put, flags) for put, flags in zip_longest(puts, command.flags, fillvalue=0)}
                for key, value, ttl_ms, flags in last.values():
                    self._put(revision, key, value, ttl_ms, replace(self._session(key), flags=flags))
                return PutManyDone(revision, len(puts))
            case _:
                return self._operate(revision, command)

    def _rewrite(self, revision: int, command: Rewrite) -> Outcome:
        if conflict := self._conflict(command):
            return conflict
        kinds = [(edit.revision != 0, edit.value is not None) for edit in command.edits]
        for edit in command.edits:
            if edit.value is None:
                self._set(edit.key, None)
            else:
                self._put(revision, edit.key, edit.value, 0, RecordExtras(flags=edit.flags))
        added, changed, deleted = map(kinds.count, ((False, True), (True, True), (True, False)))
        return RewriteDone(revision, added, changed, deleted, command.memo)

    def _conflict(self, command: Rewrite) -> Conflict | None:
        """The guard is judged by the keys as they really were, not by the number that the command names."""
        for edit in command.edits:
            key, record = edit.key, self._records.get(edit.key)
            is_awaited = record is None and (key in self._delayed or key in dict(self.waiters))
            if is_awaited or extras_of(record).ticket or extras_of(record).hold:
                return Conflict(key, "held", record and record.revision)
            if record is not None and not is_kept(record):
                return Conflict(key, "expires", record.revision)
            if edit.revision != (record.revision if record else 0):
                return Conflict(key, "changed", record and record.revision)
        if (guard := command.guard) is None:
            return None
        then, now = (
            {key: record for key, record in records.items() if key.startswith(guard.prefix) and is_kept(record)}
            for records in (self.states[self.index_of(guard.revision)], self._records)
        )
        written = min((key for key in now if now[key] != then.get(key)), default=None)
        if written is not None:
            return Conflict(written, "changed", now[written].revision)
        return None if then == now else Conflict(guard.prefix, "changed", None)

    def _delete_prefix(self, revision: int, command: DeletePrefix) -> DeletePrefixDone:
        most = store.MAX_DELETED_KEYS
        found = sorted(key for key in self._records if key.startswith(command.prefix) and key > command.after)
        locks = [key for key in found if command.spares_locks and self._held(key)]
        others = [key for key in found if key not in locks]
        beyond = [*locks[most:], *others[most:]]
        if beyond:
            locks, others = ([key for key in keys if key < min(beyond)] for keys in (locks, others))
        for key in others:
            self._set(key, None)
        after = locks[-1] if beyond and len(locks) == most else ""
        return DeletePrefixDone(revision, len(others), bool(beyond), len(locks) if after or not beyond else 0, after)

    def _held(self, key: str) -> Conflict | None:
        """Return the refusal of a write to a key that was taken as a lock. Up to format 9, there is none."""
        record = self._records.get(key)
        return (
            Conflict(key, "held", record.revision) if extras_of(record).ticket and self.history.format >= 10 else None
        )

    def _lost(self, fence: Fence) -> FenceLost | None:
        lock = self._records.get(fence.key)
        created = None if lock is None else lock.create_revision
        since, holder = extras_of(lock).held_since, extras_of(lock).lease
        holds = (holder and since == fence.create_revision) if since else created == fence.create_revision
        return None if holds else FenceLost(fence.key, created)

    def _transact(self, revision: int, command: Transaction) -> Outcome:
        succeeded = all(map(self._holds, command.conditions))
        before, results = dict(self._records), []
        for position, operation in enumerate(command.then if succeeded else command.otherwise):
            is_own_lock = command.fence is not None and command.fence.key == operation.key and self._held(operation.key)
            inherits_fence = is_own_lock and isinstance(operation, Put) and operation.fence is None
            result = self._operate(revision, replace(operation, fence=command.fence) if inherits_fence else operation)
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
            return GetDone(old and with_extras(old, RecordExtras()), extras_of(old))
        if operation.fence is not None and (lost := self._lost(operation.fence)):
            return lost
        if isinstance(operation, Add):
            return self._held(operation.key) or self._add(revision, operation, old)
        if not _is_met(operation.precondition, old):
            return PreconditionNotMet(None if old is None else old.revision)
        if isinstance(operation, Put):
            return self._store_value(revision, operation, old)
        self._set(operation.key, None)
        return DeleteDone(revision, deleted=old is not None)

    def _store_value(self, revision: int, operation: Put, old: Record | None) -> Outcome:
        key, lease = operation.key, operation.lease
        is_holder = operation.fence is not None and operation.fence.key == key
        if not (is_holder and (operation.ttl_ms or operation.keep == "all")) and (conflict := self._held(key)):
            return conflict
        if operation.keep == "all" and old is not None:
            self._set(key, replace(old, value=operation.value, revision=revision, version=old.version + 1))
            return PutDone(revision, created=False)
        if lease and not self._is_live(lease):
            return NoLease(lease)
        extras = self._attached(lease) if lease else self._session(key)
        if operation.ttl_ms and is_holder:
            extras = replace(extras, ticket=extras_of(old).ticket)
        if operation.keep:
            extras = replace(extras, flags=extras_of(old).flags)
        self._put(revision, key, operation.value, operation.ttl_ms, extras)
        return PutDone(revision, created=old is None)

    def _put(self, revision: int, key: str, value: bytes, ttl_ms: int, extras: RecordExtras = NO_EXTRAS) -> None:
        old = self._records.get(key)
        created, version = (revision, 1) if old is None else (old.create_revision, old.version + 1)
        had, is_acquired = extras_of(old), extras.lease and (extras.hold or extras.lock_index)
        if had.held_since:
            extras = replace(
                extras, held_since=revision if extras.lease and extras.lease != had.lease else had.held_since
            )
        elif is_acquired and self.leases[extras.lease].is_fenced:
            extras = replace(extras, held_since=revision)
        self._set(
            key, with_extras(Record(value, revision, created, version, ttl_ms, revision if ttl_ms else 0), extras)
        )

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

    # Leases, queues, tokens and Consul's steps

    def _change_tokens(self, revision: int, command: Command) -> bool:
        tokens = self.tokens
        match command:
            case CreateToken(name, issuer=issuer, subject=subject) if name not in tokens:
                if issuer and any((each.issuer, each.subject) == (issuer, subject) for each in tokens.values()):
                    return False
                earlier = tuple(replace(each, ttl_revision=revision) for each in command.earlier)
                tokens[name] = Token(create_revision=revision, **asdict(command) | {"earlier": earlier})
            case EditToken(name) if name in tokens:
                old, new = tokens[name], replace(tokens[name], **asdict(command), was_edited=True)
                is_narrower = any(old.may_write(key) and not new.may_write(key) for key in ("", *old.prefixes))
                tokens[name] = replace(new, narrowed_at=revision) if is_narrower else new
            case RotateToken(name, digest, ttl_ms, grace_ms, deadline_ms) if name in tokens:
                old = tokens[name]
                secrets = [*old.earlier, EarlierSecret(old.digest, grace_ms, deadline_ms, revision)] if grace_ms else []
                earlier = tuple(replace(each, deadline_ms=min(each.deadline_ms, deadline_ms)) for each in secrets[-8:])
                tokens[name] = replace(
                    old, digest=digest, ttl_ms=ttl_ms, whole_ttl_ms=0, earlier=earlier, rotated_at=revision
                )
            case RevokeToken(name) if name in tokens:
                del tokens[name]
            case RecordUses(time_ms, uses, replaces):
                for name, token in tokens.items():
                    given = [at_ms for each, at_ms in uses if each == token.create_revision]
                    used_ms = given[0] if given and replaces else max([token.used_ms, *given])
                    tokens[name] = replace(token, used_ms=used_ms, known_since_ms=token.known_since_ms or time_ms)
            case _:
                return False
        return True

    def _coordinate(self, revision: int, command: Command) -> Outcome:
        match command:
            case ConsulSteps():
                return self._steps(revision, command)
            case Acquire():
                return self._acquire(revision, command)
            case Leave(key, tickets):
                self.waiters = [waiter for waiter in self.waiters if waiter[0] != key or waiter[1] not in tickets]
                deletes = command.releases and extras_of(self._records.get(key)).ticket in tickets
                if deletes:
                    self._set(key, None)
                return DeleteDone(revision, deletes)
            case CreateToken() | EditToken() | RotateToken() | RevokeToken() | RecordUses():
                return TokenDone(revision, self._change_tokens(revision, command))
            case GrantLease(ttl_ms, name, owner, session, owner_name, is_fenced):
                self.leases[revision] = Lease(
                    revision, ttl_ms, revision, name, owner, session, False, owner_name, is_fenced
                )
                return LeaseDone(revision, revision, ttl_ms, 0)
        assert isinstance(command, RenewLease | RevokeLease), command
        return self._renew_or_revoke(revision, command)

    def _renew_or_revoke(self, revision: int, command: RenewLease | RevokeLease) -> Outcome:
        if not self._is_live(command.lease):
            return NoLease(command.lease)
        lease = self.leases[command.lease]
        done = LeaseDone(revision, lease.id, lease.ttl_ms, len(self._keys_of(lease.id)))
        if isinstance(command, RenewLease):
            self.leases[lease.id] = replace(lease, ttl_revision=revision)
        else:
            self._end_lease(revision, lease.id)
        return done

    def _is_live(self, lease: int) -> bool:
        return lease in self.leases and not self.leases[lease].has_ended

    def _keys_of(self, lease: int) -> list[str]:
        return sorted(key for key, record in self._records.items() if extras_of(record).lease == lease)

    def _attached(self, lease: int) -> RecordExtras:
        session = self.leases[lease].session
        return (
            RecordExtras(lease) if session is None else RecordExtras(lease, "release" if session.releases else "delete")
        )

    def _session(self, key: str) -> RecordExtras:
        lease = extras_of(self._records.get(key)).lease
        return self._attached(lease) if lease and self.leases[lease].session is not None else NO_EXTRAS

    def _end_lease(self, revision: int, lease_id: int) -> None:
        lease, keys = self.leases.pop(lease_id), self._keys_of(lease_id)
        self._delayed = {key: ended for key, ended in self._delayed.items() if ended != lease_id}
        for key in keys:
            old = self._records[key]
            if lease.session is not None and lease.session.releases:
                released = replace(old, revision=revision, version=old.version + 1)
                self._set(key, with_extras(released, replace(extras_of(old), lease=0, hold="")), is_released=True)
            else:
                self._set(key, None)
        if keys and lease.session is not None and lease.session.delay_ms:
            self.leases[lease_id] = replace(lease, ttl_ms=lease.session.delay_ms, ttl_revision=revision, has_ended=True)
            self._delayed |= dict.fromkeys(keys, lease_id)

    def _acquire(self, revision: int, command: Acquire) -> Outcome:
        key, old, waiter = command.key, self._records.get(command.key), (command.key, command.ticket)
        queue = [each for each in self.waiters if each[0] == key]
        is_next = queue[0] == waiter if queue else command.mode != "resume"
        if extras_of(old).ticket == command.ticket or (old is None and key not in self._delayed and is_next):
            self.waiters = [each for each in self.waiters if each != waiter]
            self._put(revision, key, command.value, command.ttl_ms, RecordExtras(ticket=command.ticket))
            return Acquired(revision, self._records[key].create_revision)
        if command.mode == "queue" and waiter not in queue:
            self.waiters = [*self.waiters, waiter]
        is_permanent = old is not None and not old.ttl_ms and not extras_of(old).lease
        return NotAcquired(waiter in self.waiters, None if old is None else old.revision, is_permanent)

    def _steps(self, revision: int, command: ConsulSteps) -> Outcome:
        before, results, failures = dict(self._records), [], []
        for number, step in enumerate(command.steps):
            old = self._records.get(step.key)
            if problem := self._problem(step, old):
                failures.append(StepFailure(number, problem, old))
                continue
            tree = sorted(key for key in self._records if key.startswith(step.key))
            keys = tree if step.verb.endswith("-tree") else [step.key]
            if step.verb.startswith("delete"):
                for key in keys:
                    self._set(key, None)
                continue
            if step.verb in ("set", "cas", "lock", "unlock"):
                self._write_step(revision, step, old)
            if step.verb != "check-not-exists":
                results += [(number, key, self._records.get(key)) for key in keys]
        if failures:
            self._records = before
        return StepsDone(revision, () if failures else tuple(results), tuple(failures))

    def _problem(self, step: Step, old: Record | None) -> str:
        """Return the first of the verb's conditions that does not hold."""
        holder, is_at_index = extras_of(old).lease, old is not None and old.revision == step.index
        exists = {"missing": old is not None}
        is_no_lock = {"is_lock": not self._held(step.key)}
        conditions = {
            "set": is_no_lock,
            "cas": {"missing": old is not None or not step.index, "other_index": old is None or is_at_index}
            | is_no_lock,
            "delete-cas": {"other_index": old is None or is_at_index},
            "lock": {
                "delayed": step.key not in self._delayed,
                "no_session": self._is_live(step.session),
                "held": holder in (0, step.session) and not (old and old.ttl_ms),
            },
            "unlock": exists | {"not_held": holder == step.session != 0} | is_no_lock,
            "get": exists,
            "check-index": exists | {"other_index": is_at_index},
            "check-session": exists | {"not_held": holder == step.session},
            "check-not-exists": {"exists": old is None},
        }
        return next((problem for problem, holds in conditions.get(step.verb, {}).items() if not holds), "")

    def _write_step(self, revision: int, step: Step, old: Record | None) -> None:
        had = extras_of(old)
        extras = RecordExtras(had.lease, had.hold, flags=step.flags)
        if step.verb == "unlock":
            extras = RecordExtras(flags=step.flags, lock_index=had.lock_index)
        elif step.verb == "lock":
            count = had.lock_index if had.lease == step.session else had.lock_index + 1
            extras = replace(self._attached(step.session), flags=step.flags, lock_index=count)
        if old is None or (old.value, old.ttl_ms, replace(had, held_since=0)) != (step.value, 0, extras):
            self._put(revision, step.key, step.value, 0, extras)


def others_of(found: Store) -> object:
    """Return the leases, delays, waiters and tokens of a store, in a form that does not depend on how it keeps them."""
    frozen = found.leases.freeze()
    leases = {each.id: each for each in frozen if isinstance(each, Lease)}
    delays = {each.key: each.lease for each in frozen if not isinstance(each, Lease)}
    waiters = [(key, ticket) for key in sorted(found.queues.locks) for ticket in found.queues.tickets(key)]
    return leases, delays, waiters, {token.name: token for token in found.tokens}


def _is_number(value: bytes) -> bool:
    return value.removeprefix(b"-").isdigit() and int(value) in INT64


def _is_met(precondition: Precondition, old: Record | None) -> bool:
    exists, revisions = precondition.exists, precondition.revisions
    return exists in (None, old is not None) and (revisions is None or (old is not None and old.revision in revisions))
