"""The machines of the programs. Each has one process, which uses either ``TwistedClient`` or ``AsyncClient``."""

from __future__ import annotations

import asyncio
from collections import deque
from collections.abc import Callable, Collection, Coroutine
from contextvars import ContextVar
from functools import partial
from random import Random
from typing import Any

from twisted.internet.defer import Deferred
from twisted.internet.task import deferLater

from minicloud.client import AsyncClient, TwistedClient
from minicloud.client.runtime import Runtime
from tests.sim.clock import ProcessClock
from tests.sim.invariants.expected_store import FASTEST_CLOCK
from tests.sim.programs.reactor import EventLoop, Reactor
from tests.sim.programs.tcp import BALANCER, HTTP_PORT, Tcp
from tests.sim.violation import Violation

TIMEOUTS_S = (1.0, 3.0, 10.0)
"""The ``timeout_s`` of the clients. A host has one of them."""

MAX_DIALS_A_SECOND = 160
"""Limit on the connections that a program begins within a second. A call that pauses tries all servers six times in its first second,
and may follow a redirect each time. A holder's renewals do the same meanwhile. A client that does not pause begins about 280."""

_dials: ContextVar[deque[float]] = ContextVar("dials")
"""When the current program has begun its newest connections. The tasks of its client inherit this."""


class Host:
    """Implements AnyProcess. Its clock is as fast as that of any node, so it gives up a lock before a node lets that expire."""

    def __init__(self, tcp: Tcp, name: str, random: Random, *, uses_balancer: bool = False) -> None:
        self.world = tcp.world
        self.node_id = name
        self.is_up = True
        self.busy_until = 0.0
        self.freezes = 0
        """How often it has been frozen."""
        self.timeout_s = random.choice(TIMEOUTS_S)
        self.uses_asyncio = random.random() < 0.5
        self.world.note("uses", name, "AsyncClient" if self.uses_asyncio else "TwistedClient")
        self.uses_balancer = uses_balancer
        names = [BALANCER] if uses_balancer else sorted(self.world.machines)
        self._server_names = names
        self.servers = [f"http://{name}:{HTTP_PORT}" for name in random.sample(names, len(names))]
        self.reactor = Reactor(tcp, self, ProcessClock(self.world.clock, self, FASTEST_CLOCK, 0.0))
        self.reactor.on_dial = self._count_dial
        self._loop = EventLoop(self.reactor, self.failed)
        self._runtime = Runtime(self.reactor.seconds, random, lambda name, done: done([name]))
        self._backlog: list[Callable[[], object]] | None = None
        """What waits while it is frozen. None while it is not."""
        self._clients: list[AsyncClient | TwistedClient] = []
        self._work: list[asyncio.Task[None] | Deferred[None]] = []
        """All tasks and Deferreds, so that the garbage collector ends none."""

    @property
    def knows_no_member(self) -> bool:
        """Whether all the servers of this host's clients were removed from the cluster."""
        is_member = (self.world.configuration.get(name) is not None for name in self._server_names)
        return not self.uses_balancer and not any(is_member)

    def new_client(self, token: str, first_nodes: Collection[str] = ()) -> AsyncClient | TwistedClient:
        """Return a client with connections of its own. It lists ``first_nodes`` before the others."""
        first = [f"http://{name}:{HTTP_PORT}" for name in first_nodes]
        servers = sorted(self.servers, key=lambda server: server not in first)
        make = AsyncClient if self.uses_asyncio else partial(TwistedClient, reactor=self.reactor)
        client = make(servers, token=token, timeout_s=self.timeout_s, runtime=self._runtime)
        self._clients.append(client)
        return client

    def close_clients(self) -> None:
        """Begin to close all clients."""
        for client in self._clients:
            self.start(client.close(), self.uses_asyncio)

    def cancel_work(self) -> None:
        """Cancel all that ``start`` has begun."""
        self.thaw()
        for work in list(self._work):
            if isinstance(work, Deferred):
                work.addErrback(lambda failure: None)
            self.run("cancel", work.cancel)

    # Running

    def run(self, what: str, function: Callable[..., Any], *args: Any) -> None:
        """See AnyProcess."""
        if self._backlog is not None:
            self._backlog.append(partial(self.run, what, function, *args))
            return
        self.world.steps += 1
        outer_loop = asyncio._get_running_loop()
        asyncio._set_running_loop(self._loop if self.uses_asyncio else None)
        try:
            function(*args)
        except Exception as error:
            self.failed(error)
        finally:
            asyncio._set_running_loop(outer_loop)

    def start(self, work: Coroutine[Any, Any, None], on_asyncio: bool) -> None:
        """Run a coroutine as a task of asyncio, or else as a Deferred."""

        async def watched() -> None:
            _dials.set(deque(maxlen=MAX_DIALS_A_SECOND))
            try:
                await work
            except Exception as error:
                self.failed(error)

        begin = self._loop.create_task if on_asyncio else Deferred.fromCoroutine
        self.run("start", lambda: self._work.append(begin(watched())))

    async def pause(self, seconds: float, on_asyncio: bool) -> None:
        """Sleep in a coroutine that ``start`` runs."""
        await (asyncio.sleep(seconds) if on_asyncio else deferLater(self.reactor, seconds))

    def failed(self, error: BaseException) -> None:
        """Record an exception that nobody has caught."""
        if isinstance(error, Violation):
            self.world.violated(error.invariant, error.detail)
        else:
            detail = f"{self.node_id}: {Violation.by_simulator(error).detail}"
            self.world.violated("no unexpected exception in a program", detail)

    def _count_dial(self) -> None:
        now_s = self.world.clock.rightNow
        dials = _dials.get(deque())
        dials.append(now_s)
        if len(dials) == MAX_DIALS_A_SECOND and now_s - dials[0] < 1.0:
            detail = f"a program of {self.node_id} begins {len(dials)} connections in {now_s - dials[0]:.3f} s"
            self.world.violated("no client reconnects without a pause", detail)

    # Faults

    @property
    def is_frozen(self) -> bool:
        """Whether it is stopped."""
        return self._backlog is not None

    def freeze(self) -> None:
        """SIGSTOP."""
        self.freezes += 1
        self._backlog = self._backlog or []

    def thaw(self) -> None:
        """SIGCONT."""
        backlog = self._backlog or []
        self._backlog = None
        for call in backlog:
            call()
