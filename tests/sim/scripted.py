"""The base of the clients whose next request depends on the last response."""

from __future__ import annotations

from random import Random
from typing import TYPE_CHECKING

from twisted.internet.defer import Deferred

from minicloud.kv.commands import Command
from minicloud.kv.outcomes import Outcome
from tests.sim.violation import Violation

if TYPE_CHECKING:
    from twisted.python.failure import Failure

    from tests.sim.clients import Call, Clients
    from tests.sim.plan import Request


class ScriptedClient:
    """Runs the coroutine ``_run`` of a subclass."""

    def __init__(self, clients: Clients, request: Request, via: str) -> None:
        self.is_done = False
        self._clients = clients
        self._request = request
        self._random = Random(request.amount)
        self._via = via
        Deferred.fromCoroutine(self._run()).addCallbacks(self._done, self._failed)

    async def _run(self) -> None:
        """Send the client's requests. Each subclass has its own."""
        raise NotImplementedError

    async def _propose(self, command: Command) -> Outcome | None:
        """Return None if the request was refused, or its outcome is unknown."""
        settled: Deferred[Call] = Deferred()
        self._clients.write(command, self._via).on_settled = settled.callback
        return (await settled).outcome

    async def _pause(self, seconds: float) -> None:
        waiting: Deferred[None] = Deferred()
        self._clients.world.clock.call_in(seconds, waiting.callback, None)
        await waiting

    def _try_another_node(self) -> None:
        self._via = self._random.choice(sorted(self._clients.world.machines))

    def _done(self, _: None) -> None:
        self.is_done = True

    def _failed(self, failure: Failure) -> None:
        assert isinstance(failure.value, Exception)
        error = failure.value
        self._clients.world.violation = error if isinstance(error, Violation) else Violation.by_simulator(error)
