"""Repeats the requests of ``cloudctl run`` in the background.

If a request fails, we log a warning, and the program keeps running.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from math import inf
from typing import Generic, TypeVar

from minicloud.cli import jitter
from minicloud.cli.display import output
from minicloud.cli.reactor_thread import Task, now
from minicloud.client import ClientError
from minicloud.common.text import printable

_Content = TypeVar("_Content")


class Trouble:
    def __init__(self, description: str) -> None:
        self._description = description
        self._has_warned = False

    def warn(self, error: ClientError) -> None:
        if not self._has_warned:
            self._has_warned = True
            output.write_message(f"cloudctl: Warning: {self._description}: {printable(str(error))}")

    def end(self) -> None:
        self._has_warned = False


class RepeatedWrite(Generic[_Content]):
    """Calls ``write`` whenever the content changes, and also every ``every_s`` seconds.

    Only one call runs at a time, so an older content cannot overtake a newer one.
    """

    def __init__(self, write: Callable[[_Content], Awaitable[None]], *, every_s: float, trouble: str) -> None:
        self._write = write
        self._every_s = every_s
        self._trouble = Trouble(trouble)
        self._writing: Task[None] | None = None
        self._content: _Content | None = None  # as passed to the latest call of ``write``
        self._has_ended = False  # Whether a call with that content has ended.
        self._has_succeeded = False
        self._due_at = -inf

    def poll(self, content: _Content) -> None:
        """Begin a call if one is due. Call this several times a second."""
        if self._writing is not None:
            if not self._writing.is_done():
                return
            self._take_result(self._writing)
            self._writing = None
        if content != self._content:
            self._content = content
            self._has_ended = False
            self._has_succeeded = False
        elif now() < self._due_at:
            return
        self._due_at = now() + self._every_s
        self._writing = Task(self._write(content))

    def has_tried(self, content: _Content) -> bool:
        """Return whether a call with this content has ended, even if it has failed."""
        return self._has_ended and content == self._content

    def has_written(self, content: _Content) -> bool:
        return self._has_succeeded and content == self._content

    def _take_result(self, writing: Task[None]) -> None:
        self._has_ended = True
        try:
            writing.result()
        except ClientError as error:
            self._has_succeeded = False
            self._due_at = now() + jitter.retry_pause_s()
            self._trouble.warn(error)
        else:
            self._has_succeeded = True
            self._trouble.end()
