"""Sorts and sums up more rows than fit into memory."""

from __future__ import annotations

from bisect import bisect_right
from collections.abc import Collection, Iterable, Iterator
from contextlib import ExitStack
from itertools import chain, starmap
from tempfile import TemporaryFile
from typing import IO, Any

from msgspec import msgpack

MAX_HELD_ROWS = 50_000  # In memory, for each list. A row takes about 500 bytes.
BATCH_ROWS = 1000  # While sorted files are merged, that many rows of each are in memory.

_decode = msgpack.Decoder(list[tuple[Any, ...]]).decode


class SortedRows:
    """Takes tuples, and yields them in their order, as often as needed."""

    def __init__(self, cleanup: ExitStack) -> None:
        self._cleanup = cleanup
        self._held: list[tuple[Any, ...]] = []
        self._file: IO[bytes] | None = None
        self._runs: list[list[tuple[int, int]]] = []  # The offset and size of each batch of each sorted run.
        self._last: tuple[Any, ...] = ()  # of the last run

    def extend(self, rows: Iterable[tuple[Any, ...]]) -> None:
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

    def __iter__(self) -> Iterator[tuple[Any, ...]]:
        if not self._runs:
            self._held.sort()
            return iter(self._held)
        if self._held:
            self._write_held()
        return chain.from_iterable(self._merged())

    def _merged(self) -> Iterator[list[tuple[Any, ...]]]:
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

    def _batch_at(self, offset: int, size: int) -> list[tuple[Any, ...]]:
        assert self._file is not None
        self._file.seek(offset)
        return _decode(self._file.read(size))


class Tally:
    """For each name: the times of its first and last line, and the addresses and marks of all."""

    def __init__(self, cleanup: ExitStack) -> None:
        self._held: dict[str, list[Any]] = {}
        self._rows = SortedRows(cleanup)

    def add(self, name: str, time: str, address: str | None, mark: str = "") -> None:
        row = self._held.get(name)
        if row is None:
            if len(self._held) >= MAX_HELD_ROWS:
                self._hand_over()
            self._held[name] = [time, time, address or "", mark, None]
            return
        if time > row[1]:
            row[1] = time
        if time and (time < row[0] or not row[0]):
            row[0] = time
        if (address or "") != row[2] or mark != row[3]:  # Most rows have one of each, and need no set.
            if row[4] is None:
                row[4] = set()
            row[4].add((address or "", mark))

    def _hand_over(self) -> None:
        held = self._held.items()
        rows = [(name, first, last, address, mark) for name, (first, last, address, mark, _) in held]
        rows += [(name, row[0], row[1], *other) for name, row in held if row[4] for other in row[4]]
        self._rows.extend(rows)
        self._held.clear()

    def __iter__(self) -> Iterator[tuple[str, str, str, list[str], Collection[str]]]:
        """Yield the name, both times, the addresses and the marks. An unknown time is empty."""
        self._hand_over()
        rows = iter(self._rows)
        row = next(rows, None)
        while row is not None:
            name, first, last, address, mark = row
            row = next(rows, None)
            if row is None or row[0] != name:
                yield name, first, last, [address] if address else [], (mark,)
                continue
            addresses, marks = {address}, {mark}
            while row is not None and row[0] == name:
                first, last = first or row[1], max(last, row[2])
                addresses.add(row[3])
                marks.add(row[4])
                row = next(rows, None)
            addresses.discard("")
            yield name, first, last, sorted(addresses), marks
