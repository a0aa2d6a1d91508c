"""Generates the Idempotency-Keys of writes in a way that lets nodes forget old outcomes early.

A node remembers the outcome of each write by its Idempotency-Key, so that a retry is not applied
twice. See ``minicloud.kv.idempotency``.

A *series* is a sequence of ascending Idempotency-Keys. A call has exclusive use of a series until
the call ends. So the next write in a series tells the nodes that the previous write will not be
retried, and that they can forget its outcome. Nodes therefore remember only as many outcomes as
there were concurrent calls.
"""

from __future__ import annotations

import os


class IdempotencyKeySeries:
    """Makes the Idempotency-Keys for one write after another. ``name`` is a random id."""

    def __init__(self, name: str) -> None:
        self._name = name
        self._count = 0
        self.process = os.getpid()

    def next_key(self, random_digits: str) -> str:
        """The key sorts after all earlier keys of this series.

        It ends in random digits, because a process can be cloned together with its process id, as
        in a snapshot of a virtual machine. If both processes sent the same key, the nodes would
        take the second write for a retry of the first, and it would be lost.
        """
        self._count += 1
        return f"minicloud:{self._name}:{self._count:012x}{random_digits[:12]}"


class IdleSeries:
    """The pool of series that no call is using. Threads need no lock: each operation is atomic."""

    def __init__(self) -> None:
        self._idle: list[IdempotencyKeySeries] = []

    def take(self) -> IdempotencyKeySeries | None:
        """A forked child drops the series that it has inherited. Its parent still uses them."""
        while True:
            try:
                series = self._idle.pop()
            except IndexError:
                return None
            if series.process == os.getpid():
                return series

    def give_back(self, series: IdempotencyKeySeries) -> None:
        self._idle.append(series)

    def clear(self) -> None:
        self._idle.clear()
