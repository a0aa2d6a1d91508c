"""``GET /raft/backup``: the whole store at one revision, as lines of JSON with a checksum, see :mod:`minicloud.backups`."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from datetime import UTC, datetime
from functools import partial
from hashlib import sha256

from minicloud.backups import FIRST_KEY_LINE, BackupReader, BackupStart, BadBackup, end_document
from minicloud.http.messages import Result, json_line
from minicloud.kv.ranges import KeyRange
from minicloud.limits import MAX_VALUE_BYTES_LIMIT
from minicloud.web.keys.consistency import ReadOptions, read
from minicloud.web.keys.export import NDJSON_TYPE, ExportedLines, stream_lines
from minicloud.web.keys.lines import BadLine, KeyLines
from minicloud.web.request import KvRequest
from minicloud.web.routes import Access, route
from minicloud.web.services import Services


@route("GET", "/raft/backup", Access.WRITER, options=ReadOptions, returns=NDJSON_TYPE)
def raft_backup(site: Services, request: KvRequest) -> Result:
    """Return a backup of all keys."""
    return read(site.node, request, request.options, partial(stream_lines, site, partial(_Backup, site)))


class _Backup:
    """The lines of one backup (implements Pieces)."""

    def __init__(self, site: Services) -> None:
        self._lines = ExportedLines(site, KeyRange(), contains="", keys_only=False)
        now = datetime.fromtimestamp(int(site.wall_clock()), UTC)
        self._start = BackupStart(
            site.node.status().cluster_id,
            self._lines.revision,
            len(site.node.store),
            f"{now:%Y-%m-%dT%H:%M:%SZ}",
        )
        self._pieces = self._build()

    def _build(self) -> Iterator[bytes]:
        checksum = sha256()
        piece: bytes | None = json_line(self._start.document())
        while piece is not None:
            checksum.update(piece)
            yield piece
            piece = self._lines.next_piece()
        yield json_line(end_document(self._start.keys, checksum.hexdigest()))

    def next_piece(self) -> bytes | None:
        """Return the next few hundred lines."""
        return next(self._pieces, None)

    def free_in_steps(self) -> Iterator[None]:
        """Free the unsent keys."""
        return self._lines.free_in_steps()


class BackupKeys:
    """The keys of a backup that arrives in pieces."""

    def __init__(self) -> None:
        self._backup = BackupReader()
        # Ignore this node's ``max_value_bytes``: it may have been higher when the backup was made.
        self._key_lines = KeyLines(MAX_VALUE_BYTES_LIMIT)
        self.max_line_bytes = self._key_lines.max_line_bytes
        self._last_key = ""

    @property
    def revision(self) -> int:
        """The revision of the backup; 0 until its first line has arrived."""
        return 0 if self._backup.start is None else self._backup.start.revision

    def add(self, lines: Iterable[bytes]) -> list[tuple[str, bytes, int]]:
        """Parse the next lines, and return the key, value and ``ttl_ms`` of each. Raises BadBackup.

        The newest line is held back until the next call, because it may be the line with the checksum.
        """
        first = self._backup.keys + FIRST_KEY_LINE
        puts = []
        for number, text in enumerate(self._backup.add(lines), start=first):
            try:
                put = self._key_lines.parse(text)
            except BadLine as error:
                raise BadBackup(self._backup.line_number(number), str(error)) from None
            if put[0] <= self._last_key:
                raise BadBackup(self._backup.line_number(number), "its key does not come after the previous key")
            self._last_key = put[0]
            puts.append(put)
        return puts

    def finish(self) -> BackupStart:
        """End the backup, and return its first line. Raises BadBackup if it is truncated or damaged."""
        return self._backup.finish()
