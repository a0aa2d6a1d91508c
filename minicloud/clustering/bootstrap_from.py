"""Fills a newly created cluster with the keys of a backup (the ``bootstrap_from`` setting).

The node that creates the cluster writes the keys to disk as a snapshot, as if a leader had sent it.
The snapshot's index is higher than any index of the cluster that was backed up, see
``first_revision``.
"""

from __future__ import annotations

import time
from collections.abc import Iterator
from pathlib import Path

from attrs import define, field
from twisted.internet.interfaces import IReactorTime

from minicloud.backups.format import BadBackup, verify
from minicloud.common.errors import StartError
from minicloud.kv.contents import records_of
from minicloud.kv.revisions import first_revision
from minicloud.kv.views import FrozenView
from minicloud.node.slices import in_slices
from minicloud.parsing.entries import ImportedKey
from minicloud.parsing.text import BadInput, TextFile
from minicloud.raft.configuration import Configuration
from minicloud.raft.entries import SnapshotMeta
from minicloud.storage.new_snapshots import IncomingSnapshot
from minicloud.storage.snapshot_format import snapshot_record, snapshot_start
from minicloud.storage.storage import Storage
from minicloud.web.bodies.key_lines import BackupKeys, puts_of
from minicloud.wire.snapshots import SnapshotFooter, encode_items, encode_snapshot_footer

FIRST_TERM = 1
"""Term of the first entry of a cluster."""


@define
class BootstrapBackup:
    """The backup whose keys fill a new cluster.

    The backup is read twice, by ``check`` and by ``write``. Both work in small steps, so that they
    do not block the reactor.
    """

    _backup: Path
    cluster_id: str
    _configuration: Configuration
    _meta: SnapshotMeta | None = field(default=None, init=False)
    _total_bytes: int = field(default=0, init=False)
    _now_s: float = field(factory=time.time, init=False)
    """The current time.

    It is read only once, so that ``check`` and ``write`` calculate the same first revision.
    """

    async def check(self, reactor: IReactorTime) -> None:
        """Read the whole backup, and calculate the size of its snapshot.

        Raises StartError if the backup cannot be used.
        """
        await in_slices(reactor, self._measure())

    def _measure(self) -> Iterator[None]:
        for piece in self._snapshot():
            self._total_bytes += len(piece)
            yield

    async def write(self, storage: Storage, reactor: IReactorTime) -> None:
        """Write the keys to disk atomically. Raises StartError and StorageError."""
        assert self._meta is not None, "check() must be called before write()"
        incoming = storage.receive_snapshot(self._meta, self._total_bytes)
        try:
            await in_slices(reactor, self._copy_to(incoming))
            storage.install_first_snapshot(incoming)
        finally:
            incoming.abort()

    def _copy_to(self, incoming: IncomingSnapshot) -> Iterator[None]:
        for piece in self._snapshot():
            incoming.write_chunk(incoming.received_bytes, piece)
            yield

    def _snapshot(self) -> Iterator[bytes]:
        """Yield the file of the snapshot piece by piece. Raises StartError."""
        size = 0
        count = 0
        for index, puts in self._parts():
            if not size:
                self._meta = SnapshotMeta(index, FIRST_TERM, self._configuration, configuration_index=1)
                start = snapshot_start(self.cluster_id, self._meta)
                size += len(start)
                yield start
            for payload in _payloads(index, puts):
                record = snapshot_record(size, payload)
                size += len(record)
                yield record
            count += sum(not put.is_lock for put in puts)
        footer = snapshot_record(size, encode_snapshot_footer(SnapshotFooter(count)))
        yield footer + snapshot_record(size + len(footer), b"")

    def _parts(self) -> Iterator[tuple[int, list[ImportedKey]]]:
        """Yield the keys in batches, each with the snapshot's index. Raises StartError."""
        keys = BackupKeys()
        try:
            with open(self._backup, "rb") as stream:
                for lines in _readable(TextFile(stream)).batches():
                    if puts := keys.add(lines):
                        yield first_revision(keys.revision, self._now_s), puts
            yield first_revision(keys.finish().revision, self._now_s), []
        except OSError as error:
            raise StartError(f"bootstrap_from: cannot read {self._backup}: {error.strerror or error}") from None
        except (BadBackup, BadInput) as error:
            raise StartError(f"bootstrap_from: {self._backup} is damaged at {error}; use another backup") from None


def _readable(file: TextFile) -> TextFile:
    """Return the file, ready to be read. Raises BadBackup and BadInput.

    If the backup has passed through PowerShell, its text may have been decoded with the wrong code
    page. In that case ``verify`` reads the file once in advance, to find out how to restore the
    original text.
    """
    if file.is_seekable and next(file.batches(), None) and file.is_resaved:
        verify(file)
    return file


def _payloads(index: int, puts: list[ImportedKey]) -> Iterator[bytes]:
    records = records_of(*puts_of(puts), index)
    view = FrozenView.of_records(records)
    while part := view.next_records():
        yield encode_items(part)
