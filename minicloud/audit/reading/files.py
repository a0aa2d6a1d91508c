"""Finds the files of the audit log, also under the names that rsync and logrotate give them."""

from __future__ import annotations

import bz2
import gzip
import lzma
import re
import zlib
from collections.abc import Callable, Iterable, Iterator
from contextlib import ExitStack
from io import BufferedIOBase, BufferedReader
from pathlib import Path

from minicloud.audit.format import ACCESS, CHANGES
from minicloud.parsing.text import PIECE_BYTES, Recoder

# Such as access.jsonl.1799452800, access.jsonl.2.gz and changes-20270108145029-9f3a61c2.jsonl.
_NAME = re.compile(rf"({CHANGES}|{ACCESS})\b.*\.jsonl.*")

# Checksums and signatures, such as access.jsonl.sha256. A further suffix may follow. An encrypted
# file, such as access.jsonl.gpg, has lines that we cannot read, so it must not be ignored.
_SIDECAR = re.compile(
    r"\.(?:(?:md5|sha[0-9-]*|b2|b3|blake[23][bs]?|xxh[0-9]*|crc|crc32|check|ck)(?:sums?)?|sums?|sfv|hash|digest"
    r"|sig|sign|signature|asc|minisig|p7s|tsr|sigstore)\b",
    re.IGNORECASE,
)
_ENCRYPTED = b"-----BEGIN PGP MESSAGE"  # OpenPGP uses .asc for these, too.

# By a file's first bytes, because rsync's backup of a compressed file has a further suffix.
_UNPACKERS: dict[bytes, Callable[[BufferedReader], BufferedIOBase]] = {
    b"\x1f\x8b": lambda file: gzip.GzipFile(fileobj=file),
    b"BZh": bz2.BZ2File,
    b"\xfd7zXZ": lzma.LZMAFile,
}

MAX_LINE_BYTES = 4 * 1024 * 1024  # The longest line, for a token with all its prefixes, is far shorter.

DAMAGED = b"?"  # Stands for a part of a file that cannot be split into lines.


def find_files(directories: Iterable[Path]) -> dict[str, list[Path]]:
    """Return the files of each stem. Raises OSError, also if a directory cannot be read."""
    found: dict[str, list[Path]] = {CHANGES: [], ACCESS: []}
    visited = set()
    waiting = list(directories)
    for directory in waiting:
        if (real := directory.resolve()) in visited:
            continue
        visited.add(real)
        for path in sorted(directory.iterdir()):
            if path.is_dir():
                waiting.append(path)
            elif (name := _NAME.fullmatch(path.name)) and path.is_file() and not _is_sidecar(path):
                found[name[1]].append(path)
    return found


def _is_sidecar(path: Path) -> bool:
    if not _SIDECAR.search(path.name.partition(".jsonl")[2]):
        return False
    with path.open("rb") as file:
        return file.read(len(_ENCRYPTED)) != _ENCRYPTED


def batches_of_lines(path: Path) -> Iterator[tuple[list[bytes], bool]]:
    """Yield lines without their ends, and whether they must be whole. Raises OSError.

    A copy of a file that was being written may end with the beginning of a line.
    """
    recoder = Recoder()
    rest = b""
    for piece in _pieces_of(path):
        if piece is None:
            yield [DAMAGED], True
            return
        *lines, rest = (rest + recoder.add(piece, is_last=not piece)).split(b"\n")
        if len(rest) > MAX_LINE_BYTES:
            rest = DAMAGED
        yield lines, True
    yield [rest], not rest.startswith(b"{")


def _pieces_of(path: Path) -> Iterator[bytes | None]:
    """The last piece is empty, or None if the rest of a compressed file is damaged."""
    with ExitStack() as stack:
        file = stack.enter_context(path.open("rb"))
        head = file.peek()
        unpack = next((unpack for mark, unpack in _UNPACKERS.items() if head.startswith(mark)), None)
        stream = file if unpack is None else stack.enter_context(unpack(file))
        try:
            while piece := stream.read1(PIECE_BYTES):
                yield piece
        except (OSError, EOFError, zlib.error, lzma.LZMAError):
            if unpack is None:
                raise
            yield None
        else:
            yield b""
