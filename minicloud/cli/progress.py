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
        """Update the bar. ``what`` is its label, ``fraction`` is 0 to 1, and ``text`` follows the bar."""


def display(hidden: bool = False) -> AbstractContextManager[Display]:
    """Return a progress bar. It shows nothing if ``hidden`` is set or stderr is not a terminal."""
    if hidden or not sys.stderr.isatty():
        return nullcontext(_NoDisplay())
    from minicloud.cli.screen import ProgressBar

    return ProgressBar()


class _NoDisplay:
    """A display that shows nothing."""

    def show(self, what: str, fraction: float, text: str) -> None:
        """Do nothing."""


class ProgressTimer:
    """A context manager that calls ``show`` periodically. Stops if the terminal is closed."""

    def __init__(self, reactor: Any, show: Callable[[], None]) -> None:
        self._loop = LoopingCall(show)
        self._loop.clock = reactor

    def __enter__(self) -> None:
        self._loop.start(INTERVAL_S).addErrback(_ignore_closed_terminal)

    def __exit__(self, *reason: object) -> None:
        if self._loop.running:
            self._loop.stop()


def _ignore_closed_terminal(failure: Failure) -> None:
    """Let the command continue without a progress bar."""
    failure.trap(OSError)
