"""Sorts and sums up more rows than fit into memory."""

from __future__ import annotations

from bisect import bisect_right
from collections.abc import Callable, Collection, Iterable, Iterator
from contextlib import ExitStack
from itertools import chain, repeat, starmap
from tempfile import TemporaryFile
from types import GenericAlias
from typing import IO, Any

from msgspec import msgpack

MAX_HELD_ROWS = 50_000  # In memory, for each list. A row takes about 500 bytes.
BATCH_ROWS = 1000  # While sorted files are merged, that many rows of each are in memory.


class SortedRows:
    """Takes tuples or texts, and yields them in their order, as often as needed."""

    def __init__(self, cleanup: ExitStack, kind: type = tuple) -> None:
        self._cleanup = cleanup
        self._decode: Callable[[bytes], list[Any]] = msgpack.Decoder(GenericAlias(list, kind)).decode
        self._held: list[Any] = []
        self._file: IO[bytes] | None = None
        self._runs: list[list[tuple[int, int]]] = []  # The offset and size of each batch of each sorted run.
        self._last: Any = None  # of the last run

    def extend(self, rows: Iterable[Any]) -> None:
        self._held += rows
        if len(self._held) >= MAX_HELD_ROWS:
            self._write_held()

    def _write_held(self) -> None:
        if self._file is None:
            self._file = self._cleanup.enter_context(TemporaryFile())  # noqa: SIM115
        held = self._held
        held.sort()
        if not self._runs or held[0] < self._last:  # Files are mostly in order, and fewer runs merge faster.
            self._runs.append([])
        for begin in range(0, len(held), BATCH_ROWS):
            offset = self._file.tell()
            self._runs[-1].append((offset, self._file.write(msgpack.encode(held[begin : begin + BATCH_ROWS]))))
        self._last = held[-1]
        held.clear()

    def __iter__(self) -> Iterator[Any]:
        if not self._runs:
            self._held.sort()
            return iter(self._held)
        if self._held:
            self._write_held()
        return chain.from_iterable(self._merged())

    def _merged(self) -> Iterator[list[Any]]:
        """Take what is certain to come next from each run, and sort that. A heap is slower."""
        runs = [starmap(self._batch_at, run) for run in self._runs]
        heads = {run: (next(run), 0) for run in runs}  # A batch, and how much of it was taken.
        while heads:
            limit = min(batch[-1] for batch, _ in heads.values())
            merged = []
            for run, (batch, begin) in list(heads.items()):
                end = bisect_right(batch, limit, begin)
                merged += batch[begin:end]
                heads[run] = (batch, end) if end < len(batch) else (next(run, []), 0)
                if not heads[run][0]:
                    del heads[run]
            merged.sort()
            yield merged

    def _batch_at(self, offset: int, size: int) -> list[Any]:
        assert self._file is not None
        self._file.seek(offset)
        return self._decode(self._file.read(size))


class Tally:
    """For each name: the times of its first and last line, and the addresses and marks of all."""

    def __init__(self, cleanup: ExitStack) -> None:
        self._rows = SortedRows(cleanup, str)  # Texts sort several times as fast as tuples.

    def extend(self, rows: Iterable[tuple[str, str, str, str]]) -> None:
        """Take a name, a time, an address and a mark each. What is unknown is empty."""
        self._rows.extend(map("\0".join, rows))

    def __iter__(self) -> Iterator[tuple[str, str, str, list[str], Collection[str]]]:
        """Yield the name, both times, the addresses and the marks."""
        rows = map(str.rsplit, self._rows, repeat("\0"), repeat(3))
        row = next(rows, None)
        while row is not None:
            name, first, address, mark = row
            row = next(rows, None)
            if row is None or row[0] != name:
                yield name, first, first, [address] if address else [], (mark,)
                continue
            addresses, marks, last = {address}, {mark}, first
            while row is not None and row[0] == name:
                first, last = first or row[1], row[1]
                addresses.add(row[2])
                marks.add(row[3])
                row = next(rows, None)
            addresses.discard("")
            yield name, first, last, sorted(addresses), marks
