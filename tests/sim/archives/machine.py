"""A node's machine: its two directories, its clock, and the parts of its process that write the audit log."""

from __future__ import annotations

import json
from collections.abc import Callable, Sequence
from contextlib import suppress
from itertools import count
from random import Random

from attrs import evolve, frozen

from minicloud.audit.changes import ChangeLog
from minicloud.audit.log import AuditLog
from minicloud.audit.reading.lines import milliseconds
from minicloud.kv.store import Store
from minicloud.node.applying import apply_entry
from minicloud.raft.entries import Entry, SnapshotMeta
from minicloud.raft.log import RaftLog
from tests.sim.audit import MAX_LAST_OPERATIONS
from tests.support.audit_files import names_in
from tests.support.memory_files import MachineStopped, MemoryFiles

CLUSTER_ID = "c1"


@frozen
class DataDirectory:
    id: str
    entries: tuple[Entry, ...] = ()
    snapshot_index: int = 0
    has_had_audit_log: bool = False
    unaudited_since_ms: int | None = None
    """This field and the one before stand for the marks of ``service/audit_thread.py``."""


@frozen(eq=False)
class Access:
    """A line of ``access.jsonl``, or a read that has got none."""

    text: bytes | None
    fields: dict
    directory_id: str
    real_ms: int
    clock_ms: int

    @property
    def action(self) -> str:
        return self.fields["action"]


class Machine:
    def __init__(self, name: str, real_ms: Callable[[], int], max_bytes: int | None) -> None:
        self.name = name
        self.clock_error_ms = 0
        self.data = DataDirectory(f"{name}-first")
        self.files = MemoryFiles()
        self.store: Store | None = None
        """None while the node is down."""
        self.audit: AuditLog | None = None
        self.accesses: list[Access] = []
        """All that this node has ever done, in the real order."""
        self._real_ms = real_ms
        self._max_bytes = max_bytes
        self._written: set[bytes] = set()

    @property
    def is_running(self) -> bool:
        return self.store is not None

    def clock_ms(self) -> int:
        return self._real_ms() + self.clock_error_ms

    def _clock_s(self) -> float:
        return (self.clock_ms() + 0.5) / 1000

    def start(self, *, is_audited: bool = True) -> None:
        data = self.data
        if is_audited:
            self.audit = AuditLog(self.files, self.name, self._max_bytes, 0, float, self._clock_s, self._start_fields)
            if data.unaudited_since_ms is not None:
                self.audit.add_lost_accesses(data.unaudited_since_ms)
            self.data = evolve(data, has_had_audit_log=True, unaudited_since_ms=None)
        elif data.has_had_audit_log and data.unaudited_since_ms is None:
            self.data = evolve(data, unaudited_since_ms=self.clock_ms())
        self._log = RaftLog(None, data.entries)
        self.store = _store_with(data.entries[: data.snapshot_index])
        if index := data.snapshot_index:
            self._log = RaftLog(_snapshot_of(data.entries[:index]), data.entries[index:])
        self._changes = ChangeLog(self.audit, self.store, self._log, lambda: CLUSTER_ID, logged_index=2**62)
        self._apply(data.entries[index:])
        self.write()

    def _start_fields(self) -> dict[str, object]:
        return {"folder": self.data.id, "auth_reads": True}

    def catch_up(self, entries: Sequence[Entry], *, by_snapshot: bool) -> None:
        new = entries[len(self.data.entries) :]
        if not new:
            return
        self.data = evolve(self.data, entries=tuple(entries))
        self._log.append(new)
        if by_snapshot:
            self.take_snapshot()
            self.store = _store_with(entries)
            self._changes.follow(self.store, entries[-1].term, _snapshot_of(entries).configuration)
        else:
            self._apply(new)

    def take_snapshot(self) -> None:
        self.data = evolve(self.data, snapshot_index=len(self.data.entries))

    def _apply(self, entries: Sequence[Entry]) -> None:
        for entry in entries:
            self._changes.record(self.store, entry, apply_entry(self.store, entry))
            self._changes.flush(self.store, entry.term)

    def read(self, fields: dict) -> None:
        if self.audit is None:
            self._remember(None, fields)
        else:
            self.audit.add_access(fields)

    def write(self) -> None:
        """Do a round of the writing thread."""
        if self.audit is not None:
            self.audit.write_queued()
            self._remember_new_lines()

    def stop(self) -> None:
        if self.audit is not None:
            self.audit.add_stop()
            self.write()
            self.audit.close()
        self.store = self.audit = None

    def crash(self, random: Random) -> None:
        """Cut the power, perhaps in the middle of a round."""
        operations, limit = count(), random.randrange(MAX_LAST_OPERATIONS)

        def stop_at_the_limit(operation: str, _path: str) -> None:
            if next(operations) >= limit:
                self.files.stop()
                raise MachineStopped(operation)

        if self.audit is not None:
            self.files.before_step = stop_at_the_limit
            with suppress(MachineStopped):
                self.audit.write_queued()
            self.files = self.files.crash(random)
            self._remember_new_lines()
        self.store = self.audit = None

    def _remember_new_lines(self) -> None:
        for name in names_in(self.files, "access"):
            for text in self.files.content(name).split(b"\n")[:-1]:
                if text not in self._written:
                    self._written.add(text)
                    with suppress(ValueError):  # A power loss has torn it.
                        self._remember(text, json.loads(text))

    def _remember(self, text: bytes | None, fields: dict) -> None:
        clock_ms = milliseconds(fields["time"]) if text else self.clock_ms()
        self.accesses.append(Access(text, fields, self.data.id, clock_ms - self.clock_error_ms, clock_ms))


def _store_with(entries: Sequence[Entry]) -> Store:
    store = Store()
    for entry in entries:
        apply_entry(store, entry)
    return store


def _snapshot_of(entries: Sequence[Entry]) -> SnapshotMeta:
    log = RaftLog(None, entries)
    index, configuration = log.configuration_at(log.last_index)
    return SnapshotMeta(log.last_index, log.last_term, configuration, index, tuple(log.term_jumps))
