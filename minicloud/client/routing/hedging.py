"""Hedging: if a response is late, send the same request again, and keep waiting for both.

A server that does not respond may be hung, or the whole cluster may just be slow. So the first
attempt continues while the client makes further ones. The first response wins.

This is for reads whose timeout is too short to try the servers one after another, and for the
repetitions in ``one_address``.

Only ``one_address`` hedges writes. If one attempt of a write is refused, a concurrent attempt may
still have taken effect, so that module keeps count of them.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Iterable, Sequence
from contextlib import suppress
from math import inf

from attrs import define, field

from minicloud.client.errors import ClientClosed, ClientError, FailedAttempt
from minicloud.client.responses import is_problem
from minicloud.client.transports.interface import BodyStream, Outcome, Signal, Transport


@define
class HedgedRequest:
    """One request that may be in progress on several connections. ``send`` makes one attempt."""

    _transport: Transport
    _send: Callable[[str], Awaitable[Outcome]]
    # Pairs of a server and its result, in order of arrival. Only the first pair is used.
    _results: list[tuple[str, Outcome | Exception]] = field(factory=list)
    _arrived: Signal = field(factory=Signal)

    async def race(self, first: str, others: Sequence[str], head_start_s: float) -> tuple[str, Outcome]:
        """Send the read to ``first``, and after ``head_start_s`` to ``others``, too.

        Return ``first`` and its outcome, or another server and its response if that arrives
        earlier.
        """
        return await self._run(first, others, [head_start_s])

    async def repeat(self, server: str, waits_s: Iterable[float], may_repeat: Callable[[], bool]) -> Outcome:
        """Send the request again after each wait if ``may_repeat()`` is true.

        Return the outcome of the first attempt, or the response to a later one if that arrives
        earlier.
        """
        _, outcome = await self._run(server, [server], waits_s, may_repeat)
        return outcome

    async def _run(
        self, first: str, others: Sequence[str], waits_s: Iterable[float], may_ask: Callable[[], bool] = lambda: True
    ) -> tuple[str, Outcome]:
        """Ask ``first``. After each wait that ends without a result, begin to ask ``others``."""
        cancel = self._transport.try_start(self._ask_first(first))
        if cancel is None:
            return first, await self._send(first)
        cancels = [cancel]
        try:
            for wait_s in waits_s:
                if await self._transport.wait(self._arrived, self.is_over, wait_s):
                    break
                if may_ask() and (cancel := self._transport.try_start(self._ask_others(others))):
                    cancels.append(cancel)
            await self._transport.wait(self._arrived, self.is_over, inf)
        finally:
            self._end(first)
            for cancel in cancels:
                cancel()
        server, result = self._results[0]
        if isinstance(result, Exception):
            raise result
        return server, result

    def is_over(self) -> bool:
        """Return whether the race has ended. An attempt that is still running must then stop."""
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
        """Try the servers in turn, and ignore their failures.

        The first server may still succeed.
        """
        for server in servers:
            if self.is_over():
                return
            with suppress(ClientError):
                outcome = await self._send(server)
                if not isinstance(outcome, FailedAttempt) and (outcome.status < 400 or is_problem(outcome)):
                    await self._offer(server, outcome)

    async def _offer(self, server: str, result: Outcome | Exception) -> None:
        """Close a stream that has lost the race.

        A thread cannot be cancelled, so its stream may arrive after the race is over.
        """
        self._results.append((server, result))
        self._arrived.notify()
        _, winner = self._results[0]
        if result is not winner and isinstance(result, BodyStream):
            await result.close()

    def _end(self, server: str) -> None:
        """No later result can win.

        If there is no result yet, the attempts were cancelled because the client was closed.
        ClientClosed then becomes the first result, which ``race`` raises.
        """
        self._results.append((server, ClientClosed()))
        self._arrived.notify()
