"""``python -m tests.bench.timed_node``: the same as ``twist``, but it records the processor time of long reactor turns."""

from __future__ import annotations

import runpy
import sys
import time
from pathlib import Path
from typing import Any

COMMAND = (sys.executable, "-m", __spec__.name, "minicloud")

RECORDED_MS = 10
"""Shorter turns are not recorded: under load, there are hundreds in each second."""

FILE = "turns.txt"
"""In the working folder, for all its nodes. Each line has the milliseconds of one turn."""


def long_turns_ms(folder: Path) -> list[float]:
    """Return the turns that the nodes in that folder have recorded."""
    return [float(line) for line in (folder / FILE).read_text(encoding="ascii").split()]


def _time_turns(reactor: Any, file: Any) -> None:
    """Measure from one call of the timers to the next. Waiting for sockets and for the disk takes no processor time."""
    run_timers, begun_s = reactor.runUntilCurrent, time.thread_time()

    def begin_turn() -> None:
        nonlocal begun_s
        before_s, begun_s = begun_s, time.thread_time()
        turn_ms = (begun_s - before_s) * 1000
        if turn_ms > RECORDED_MS:
            file.write(b"%.1f\n" % turn_ms)
        run_timers()

    reactor.runUntilCurrent = begin_turn


if __name__ == "__main__":
    from twisted.internet import reactor

    with open(FILE, "ab", buffering=0) as turns:
        reactor.callLater(0, _time_turns, reactor, turns)
        runpy.run_module("twisted", run_name="__main__")
