"""Bundles a client's sources of nondeterminism: the clock, random numbers and DNS lookups.

The simulator in the tests gives each simulated program its own runtime. That makes a run
reproducible from its random seed.
"""

from __future__ import annotations

from collections.abc import Callable
from random import Random, SystemRandom

from attrs import field, frozen

from minicloud.client.dns import Resolver, resolve_in_thread
from minicloud.client.idempotency_keys import IdleSeries
from minicloud.client.lock_registry import LockRegistry
from minicloud.common.system.clock import monotonic

ID_BYTES = 16  # A UUID has the same size, so collisions are just as unlikely.


@frozen(eq=False)
class Runtime:
    """The clock, random numbers and resolver of a client. The defaults suit a real process.

    ``TwistedClient`` takes the lookups from its reactor instead, and also the time if that reactor
    is a simulated one.
    """

    now: Callable[[], float] = monotonic  # Returns a monotonic time in seconds.
    # The source of ids and of backoff jitter. The default has no state, so forked or cloned
    # processes get different numbers.
    random: Random = field(factory=SystemRandom)
    resolver: Resolver = resolve_in_thread
    # All clients of this runtime share the unused series of Idempotency-Keys, so that a short-lived
    # client need not start a new one.
    idle_series: IdleSeries = field(factory=IdleSeries, init=False)
    # The locks and leases that the clients of this runtime hold.
    lock_registry: LockRegistry = field(factory=LockRegistry, init=False)

    def new_id(self) -> str:
        return self.random.randbytes(ID_BYTES).hex()


THIS_PROCESS = Runtime()
