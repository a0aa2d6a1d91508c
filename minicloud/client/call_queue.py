"""The queue in which the calls of an ``AsyncClient`` wait for their turn.

httpcore has a queue, too. But each of its steps costs requests times connections, and a request that is cancelled in it can take a
connection away for good.
"""

from __future__ import annotations

import asyncio
from collections import deque
from collections.abc import Awaitable, Callable
from typing import TypeVar

from minicloud.client.errors import Unavailable

CALLS_AT_ONCE = 64
"""Calls that are in progress at the same time, each on its own connection. More would not make one Python process faster, and would use
up the connections that a node allows."""

HTTPX_CALLS_AT_ONCE = 16
"""The same with a ``transport`` of httpx, where each further connection makes httpcore's steps slower."""

_Request = TypeVar("_Request")
_Result = TypeVar("_Result")


class CallQueue:
    """Lets ``at_once`` calls run, and the others wait in order. For one event loop.

    Waiting in a queue that moves does not use up a call's timeout, so a burst of any size finishes. If the cluster stops responding, all
    calls fail within their timeout from then on.
    """

    def __init__(self, at_once: int, now: Callable[[], float]) -> None:
        self._now = now
        self._free = at_once
        self._waiting: deque[asyncio.Future[None]] = deque()
        self._responded_at = 0.0

    async def run(
        self, call: Callable[[_Request, float], Awaitable[_Result]], request: _Request, timeout_s: float
    ) -> _Result:
        """Wait for a turn, and call ``call`` with the request and the time that is left. Raises Unavailable if no turn comes."""
        if self._free:
            self._free -= 1
        else:
            timeout_s = await self._wait(timeout_s)
        try:
            result = await call(request, timeout_s)
            self._responded_at = self._now()
            return result
        finally:
            self._pass_on()

    async def _wait(self, timeout_s: float) -> float:
        queued_at = self._now()

        def left_s() -> float:
            return max(queued_at, self._responded_at) + timeout_s - self._now()

        turn = asyncio.get_running_loop().create_future()
        self._waiting.append(turn)
        try:
            while not turn.done():
                if left_s() <= 0:
                    raise Unavailable((), timed_out=True)
                await asyncio.wait((turn,), timeout=left_s())
        except BaseException:
            if not turn.cancel():  # The turn came at the same time.
                self._pass_on()
            raise
        return left_s()

    def _pass_on(self) -> None:
        while self._waiting:
            turn = self._waiting.popleft()
            if not turn.cancelled():
                turn.set_result(None)
                return
        self._free += 1
