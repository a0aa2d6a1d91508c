"""Lets a test wait while the reactor runs."""

from collections.abc import Callable

from twisted.internet import reactor
from twisted.internet.task import deferLater

PAUSE_S = 0.01
CHECKS = 3_000
"""They take at least 30 s, and longer on a busy machine."""


async def until(holds: Callable[[], object], what: str) -> None:
    """Wait until something holds."""
    for _ in range(CHECKS):
        if holds():
            return
        await deferLater(reactor, PAUSE_S)
    raise AssertionError(f"this did not happen: {what}")


async def turns(count: int) -> None:
    """Wait for a number of reactor turns."""
    for _ in range(count):
        await deferLater(reactor, 0)
