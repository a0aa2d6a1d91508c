"""Applies the key-value operations of Consul's API to the store.

Each operation is a *step*. A Consul transaction has several steps. A plain request, such as a PUT
with ``acquire``, has one.
"""

from __future__ import annotations

from collections.abc import Callable
from itertools import islice

from attrs import define, field
from msgspec.structs import replace

from minicloud.kv.commands import MAX_DELETED_KEYS, ConsulSteps, Step
from minicloud.kv.keyspace import Keyspace
from minicloud.kv.operations import MAX_RESULT_BYTES
from minicloud.kv.outcomes import NoLease, StepFailure, StepProblem, StepsDone
from minicloud.kv.ranges import KeyRange
from minicloud.kv.records import Record, RecordExtras, extras_of

# Limit on the keys that one command's ``get-tree`` and ``delete-tree`` steps cover together.
MAX_TREE_KEYS = MAX_DELETED_KEYS


@define(eq=False)
class StepTaker:
    """Carries out the steps of one ConsulSteps command.

    The callbacks ``write`` and ``delete`` change the store at once. Both receive the key's old
    record.
    """

    _keys: Keyspace
    _write: Callable[[str, Record | None, bytes, RecordExtras], Record]
    _delete: Callable[[str, Record], None]
    _results: list[tuple[int, str, Record | None]] = field(factory=list, init=False)
    _tree_keys: int = field(default=0, init=False)
    _read_bytes: int = field(default=0, init=False)

    def take(self, revision: int, command: ConsulSteps) -> StepsDone:
        """Try all steps, even after a failure, as Consul does.

        If any step fails, the caller must roll back the changes of the other steps.
        """
        failures = []
        for number, step in enumerate(command.steps):
            old = self._keys.get(step.key)
            problem = self._problem(step, old) or self._carry_out(number, step, old)
            if problem is not None:
                failures.append(StepFailure(number, problem, old))
        return StepsDone(revision, failures=tuple(failures)) if failures else StepsDone(revision, tuple(self._results))

    def _problem(self, step: Step, old: Record | None) -> StepProblem | None:
        """Return why the condition of a step does not hold, or None."""
        verb = step.verb
        if verb == "lock":
            return self._lock_problem(step, old)
        if verb == "check-not-exists":
            return None if old is None else "exists"
        if old is None:
            needs_key = verb in ("get", "unlock", "check-index", "check-session") or (verb == "cas" and step.index)
            return "missing" if needs_key else None
        if verb in ("cas", "delete-cas", "check-index"):
            return None if step.index == old.revision else "other_index"
        if verb in ("unlock", "check-session"):
            is_holder = extras_of(old).lease == step.session and (step.session or verb == "check-session")
            return None if is_holder else "not_held"
        return None

    def _lock_problem(self, step: Step, old: Record | None) -> StepProblem | None:
        if self._keys.leases.is_delayed(step.key):
            return "delayed"
        if (refusal := self._keys.leases.refusal(step.session, step.key)) is not None:
            return "no_session" if isinstance(refusal, NoLease) else "too_many_keys"
        # Treat any key with a ttl as held. It may be a lock of minicloud's own API, and some
        # clients do not mark their locks as such.
        return "held" if extras_of(old).lease not in (0, step.session) or (old is not None and old.ttl_ms) else None

    def _carry_out(self, number: int, step: Step, old: Record | None) -> StepProblem | None:
        verb = step.verb
        key = step.key
        if verb in ("set", "cas", "lock", "unlock"):
            if self._keys.is_held_lock(old):
                return "is_lock"
            extras = self._extras_after(step, extras_of(old))
            if old is None or old.ttl_ms or old.value != step.value or replace(extras_of(old), held_since=0) != extras:
                old = self._write(key, old, step.value, extras)
            self._results.append((number, key, old))
            return None
        if verb in ("delete-tree", "get-tree"):
            found = list(islice(self._keys.items(KeyRange(key)), max(0, MAX_TREE_KEYS + 1 - self._tree_keys)))
            self._tree_keys += len(found)
            if self._tree_keys > MAX_TREE_KEYS:
                return "too_many_keys"
        else:
            found = [] if old is None else [(key, old)]
        if verb.startswith("delete"):
            for name, record in found:
                self._delete(name, record)
            return None
        self._results += [(number, name, record) for name, record in found]
        if verb == "get-or-empty" and old is None:
            self._results.append((number, key, None))
        if not verb.startswith("get"):
            return None
        self._read_bytes += sum([len(record.value) for _name, record in found])
        return "too_large" if self._read_bytes > MAX_RESULT_BYTES else None

    def _extras_after(self, step: Step, old: RecordExtras) -> RecordExtras:
        """Consul's locks are advisory: a plain write succeeds, and leaves the holder unchanged."""
        if step.verb == "lock":
            lock_index = old.lock_index if old.lease == step.session else old.lock_index + 1
            return RecordExtras(
                step.session, self._keys.leases.hold_of(step.session), flags=step.flags, lock_index=lock_index
            )
        if step.verb == "unlock":
            return RecordExtras(flags=step.flags, lock_index=old.lock_index)
        return RecordExtras(old.lease, old.hold, flags=step.flags)
