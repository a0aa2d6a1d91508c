"""Hedged reads: if a server is slow to respond, send the same read to other servers as well.

This is for calls whose timeout is too short to try the servers one after another. A server that
does not respond may be hung, or the whole cluster may just be slow. So the attempt at the first
server continues while the client tries the other servers. The first response wins.

A write is never hedged. If one server refused the write, the client still would not know whether
the concurrent attempt at another server had taken effect.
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
    """One read that may be in progress at two servers at once. ``send`` makes one attempt."""

    _transport: Transport
    _send: Callable[[str], Awaitable[Outcome]]
    _results: list[tuple[str, Outcome | Exception]] = field(factory=list)
    """Pairs of a server and its result, in order of arrival. Only the first pair is used."""
    _arrived: Signal = field(factory=Signal)

    async def race(self, first: str, others: Sequence[str], head_start_s: float) -> tuple[str, Outcome]:
        """Send the read to ``first``, and after ``head_start_s`` seconds to ``others``, too.

        Return ``first`` and its outcome, or another server and its response if that arrives
        earlier.
        """
        attempt = self._ask_first(first)
        try:
            cancels = [self._transport.start(attempt)]
        except RuntimeError:  # No thread can be started, for example while Python exits.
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
        """Try the other servers in turn. Ignore their failures: the first server may still succeed."""
        for server in servers:
            if self._is_over():
                return
            with suppress(ClientError):
                outcome = await self._send(server)
                if not isinstance(outcome, FailedAttempt) and (outcome.status < 400 or is_problem(outcome)):
                    await self._offer(server, outcome)

    async def _offer(self, server: str, result: Outcome | Exception) -> None:
        """Record a result. If it is a stream that has lost the race, close it.

        A thread cannot be cancelled, so its stream may arrive after the race is over.
        """
        self._results.append((server, result))
        self._arrived.notify()
        _, winner = self._results[0]
        if result is not winner and isinstance(result, BodyStream):
            await result.close()

    def _end(self, server: str) -> None:
        """End the race, so that no later result can win.

        If there is no result yet, the attempts were cancelled because the client was closed.
        Appending ClientClosed then makes it the first result, which ``race`` raises.
        """
        self._results.append((server, ClientClosed()))
        self._arrived.notify()
