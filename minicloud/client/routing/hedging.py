"""How does a read pass a silent server, if its timeout is too short to wait for the read timeout?

That server may hang, or the whole cluster may be slow. So its attempt goes on, while the other
servers get the read, too. The first response counts.

A write is never hedged. The refusal of one attempt would leave the outcome of the other unknown.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Sequence
from contextlib import suppress
from math import inf

from attrs import define, field

from minicloud.client.errors import ClientClosed, ClientError, FailedAttempt
from minicloud.client.responses import is_problem
from minicloud.client.transports.interface import BodyStream, Outcome, Signal, Transport


@define
class HedgedRead:
    """One read at two servers at a time. ``send`` makes an attempt at a server."""

    _transport: Transport
    _send: Callable[[str], Awaitable[Outcome]]
    _results: list[tuple[str, Outcome | Exception]] = field(factory=list)
    """With their servers, in the order of arrival. Only the first counts."""
    _arrived: Signal = field(factory=Signal)

    async def race(self, first: str, others: Sequence[str], head_start_s: float) -> tuple[str, Outcome]:
        """Return the first server and its outcome, unless another has responded before."""
        attempt = self._ask_first(first)
        try:
            cancels = [self._transport.start(attempt)]
        except RuntimeError:  # There are no new threads, as while Python exits.
            attempt.close()
            return first, await self._send(first)
        try:
            if not await self._transport.wait(self._arrived, self._is_over, head_start_s):
                cancels.append(self._transport.start(self._ask_others(others)))
                await self._transport.wait(self._arrived, self._is_over, inf)
        finally:
            self._end(first)
            for cancel in cancels:
                cancel()
        server, result = self._results[0]
        if isinstance(result, Exception):
            raise result
        return server, result

    def _is_over(self) -> bool:
        return bool(self._results) or self._transport.is_closed

    async def _ask_first(self, server: str) -> None:
        try:
            await self._offer(server, await self._send(server))
        except Exception as error:
            if not self._transport.is_closed:
                await self._offer(server, error)
        finally:
            self._end(server)

    async def _ask_others(self, servers: Sequence[str]) -> None:
        """Their failures do not count, because the first server may still succeed."""
        for server in servers:
            if self._is_over():
                return
            with suppress(ClientError):
                outcome = await self._send(server)
                if not isinstance(outcome, FailedAttempt) and (outcome.status < 400 or is_problem(outcome)):
                    await self._offer(server, outcome)

    async def _offer(self, server: str, result: Outcome | Exception) -> None:
        """A thread cannot be cancelled, so its stream may arrive when nobody wants it."""
        self._results.append((server, result))
        self._arrived.notify()
        _, winner = self._results[0]
        if result is not winner and isinstance(result, BodyStream):
            await result.close()

    def _end(self, server: str) -> None:
        """Let no later result count. If there is none yet, closing the client has cancelled the attempts."""
        self._results.append((server, ClientClosed()))
        self._arrived.notify()
