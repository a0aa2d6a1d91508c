"""Prepares an import: checks all keys of a file, and converts them to the lines of an export."""

from __future__ import annotations

from array import array
from collections.abc import Callable, Iterator, Sequence
from typing import IO, Any

import msgspec

from minicloud.cli.formats import KeyFile
from minicloud.durations import format_ttl
from minicloud.inputs.entries import Entry, check_key
from minicloud.inputs.text import BadInput
from minicloud.limits import MAX_VALUE_BYTES_LIMIT

_PROGRESS_KEYS = 10_000
"""How many keys are checked between two updates of the progress bar."""

_encode = msgspec.json.Encoder().encode


class PreparedImport:
    """The lines to send. They are kept in a temporary file, because there may be gigabytes of them."""

    def __init__(self, lines: IO[bytes]) -> None:
        self.lines = lines
        self.skipped = 0
        """How many keys of the file were not selected."""
        self.largest: Entry = ("", b"", 0)
        """The entry with the longest value."""
        self._origins = array("Q")
        """For each line, its line in the user's file, or 0."""

    def __len__(self) -> int:
        return len(self._origins)

    def add(self, file: KeyFile, only: Sequence[str], prefix: str, show: Callable[[], object]) -> None:
        """Add the keys that begin with one of ``only``, or all, and put ``prefix`` before them. Raises BadInput and OSError."""
        selected = tuple(only) or ("",)
        for count, (line, (key, value, ttl_ms)) in enumerate(file.entries()):
            if not count % _PROGRESS_KEYS:
                show()
            if not key.startswith(selected):
                self.skipped += 1
                continue
            key = prefix + key
            try:
                check_key(key)
                if len(value) > MAX_VALUE_BYTES_LIMIT:
                    raise BadInput(f"a value has at most {MAX_VALUE_BYTES_LIMIT} bytes, this one has {len(value)}")
            except BadInput as error:
                raise BadInput(error.reason if line else f"the key {key[:60]!r}: {error.reason}", line) from None
            if len(value) > len(self.largest[1]):
                self.largest = key, value, ttl_ms
            self.lines.write(_line(key, value, ttl_ms))
            self._origins.append(line)
        self.lines.seek(0)

    def keys(self) -> Iterator[str]:
        """Yield the keys."""
        self.lines.seek(0)
        return (msgspec.json.decode(line)["key"] for line in self.lines)

    def place(self, position: int) -> str:
        """Return where the user finds the line at this position, which counts from 0."""
        if line := self._origins[position]:
            return f"Line {line}"
        return next(f"The key {key!r}" for each, key in enumerate(self.keys()) if each == position)


def _line(key: str, value: bytes, ttl_ms: int) -> bytes:
    """Return a line that nodes of every release accept."""
    fields: dict[str, Any] = {"key": key}
    try:
        fields["value"] = value.decode("utf-8")
    except UnicodeDecodeError:
        fields["value_base64"] = value
    if ttl_ms:
        fields["expires_in"] = format_ttl(ttl_ms / 1000)
    return _encode(fields) + b"\n"
