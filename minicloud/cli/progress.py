"""Shows the progress of long work, on a terminal only."""

from __future__ import annotations

import sys
from collections.abc import Callable
from contextlib import AbstractContextManager, nullcontext
from typing import Any, Final, Protocol

from twisted.internet.task import LoopingCall
from twisted.python.failure import Failure

INTERVAL_S: Final = 0.2
"""Time between two updates of the progress bar, in seconds."""


class Display(Protocol):
    """Shows the progress."""

    def show(self, what: str, fraction: float, text: str) -> None:
        """Show which fraction (0 to 1) of ``what`` is done, and a text."""


def display(hidden: bool = False) -> AbstractContextManager[Display]:
    """Return a progress bar, or one that shows nothing if ``hidden`` is set or stderr is not a terminal."""
    if hidden or not sys.stderr.isatty():
        return nullcontext(_NoDisplay())
    from minicloud.cli.screen import ProgressBar

    return ProgressBar()


class _NoDisplay:
    """Replaces the progress bar if stderr is not a terminal."""

    def show(self, what: str, fraction: float, text: str) -> None:
        """Do nothing."""


class ProgressTimer:
    """A context in which ``show`` is called regularly, as long as the terminal exists."""

    def __init__(self, reactor: Any, show: Callable[[], None]) -> None:
        self._loop = LoopingCall(show)
        self._loop.clock = reactor

    def __enter__(self) -> None:
        self._loop.start(INTERVAL_S).addErrback(_ignore_closed_terminal)

    def __exit__(self, *reason: object) -> None:
        if self._loop.running:
            self._loop.stop()


def _ignore_closed_terminal(failure: Failure) -> None:
    """Continue without showing progress: the work matters more."""
    failure.trap(OSError)
