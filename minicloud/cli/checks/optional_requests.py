"""Requests that only serve a hint or a warning. They must neither fail a command nor delay it."""

from __future__ import annotations

from collections.abc import Awaitable
from typing import TypeVar

import minicloud
from minicloud.cli.checks.history_rules import WARNING_TIMEOUT_S
from minicloud.cli.invocation import Invocation
from minicloud.cli.reactor_thread import Task, now, until

_Result = TypeVar("_Result")


def hint_client(ctl: Invocation) -> minicloud.TwistedClient:
    """A hint's time is part of the command's ``--timeout``.

    Use ``OptionalRequests`` instead for a warning of lost data, and after a question or other long
    work, when no time may be left.
    """
    return ctl.client.with_timeout(min(ctl.time_left_s(), WARNING_TIMEOUT_S))


class OptionalRequests:
    """A series of requests with one short deadline.

    The client's timeout would not do: it begins anew with each call, and an undo adds a minute.
    """

    def __init__(self, ctl: Invocation) -> None:
        self._deadline = now() + min(ctl.options.timeout_s, WARNING_TIMEOUT_S)

    def result(self, call: Awaitable[_Result]) -> _Result | None:
        """Return the result of a client's call, or None if it fails or the time is up."""
        task = Task(call, begins_now=now() < self._deadline)
        try:
            until(task.is_done, self._deadline - now())
            return task.result() if task.is_done() else None
        except minicloud.ClientError:
            return None
        finally:
            task.cancel()
