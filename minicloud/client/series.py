"""Numbers the writes of a process, so that nodes need not remember an outcome for each. See ``minicloud.kv.remembered``.

A call has a series to itself until it ends. The next write in that series tells the nodes that no retry of the earlier one will follow.
So nodes remember only as many outcomes as there were calls at a time. Older nodes take each Idempotency-Key as it is.
"""

from __future__ import annotations

import os
from secrets import token_hex

_NAME_BYTES = 16
"""A UUID has the same size, so collisions are just as unlikely."""

_idle: dict[int, list[Series]] = {}
"""The series without a call, shared by all clients, however short their life. Keyed by process id: a forked child needs its own."""


class Series:
    """Makes the Idempotency-Keys for one write after another."""

    def __init__(self, idle: list[Series]) -> None:
        self._idle = idle
        self._name = token_hex(_NAME_BYTES)
        self._count = 0

    @classmethod
    def take(cls) -> Series:
        """Return a series that no call uses. Threads need no lock, because each step is atomic."""
        idle = _idle.setdefault(os.getpid(), [])
        try:
            return idle.pop()
        except IndexError:
            return cls(idle)

    def next_key(self, random_digits: str) -> str:
        """Return a key above all earlier ones.

        It ends in random digits, because a process can be copied with its id, as in a snapshot of a virtual machine. With equal keys, the
        write of one copy would pass for a retry by the other, and be lost.
        """
        self._count += 1
        return f"minicloud:{self._name}:{self._count:012x}{random_digits[:12]}"

    def give_back(self) -> None:
        """Let another call use the series."""
        self._idle.append(self)
