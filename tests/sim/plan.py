"""The plan of a run, drawn from its seed: settings, faults and requests of clients.

A plan is data. Its targets are chosen at run time (``pick`` selects the leader or another running node). So any part of a plan can be left
out, and the rest stays valid. ``shrink`` relies on this.
"""

from __future__ import annotations

from collections.abc import Sequence
from random import Random

from attrs import evolve, frozen

from minicloud.wire.handshake import FIRST_FORMAT, FORMAT
from tests.sim.faults import FAULTS
from tests.sim.settings import SimSettings

LENGTH_S = (1.5, 5.0)
"""Duration of the faults, in simulated seconds."""

REQUESTS = (40, 110)
"""Number of requests during the faults."""

FAULTS_A_RUN = (2, 16)

KINDS_A_RUN = (1, 8)
"""Kinds of faults in a run. With only a few kinds, each also occurs alone, and in all combinations."""


READS = ("get", "stale", "newer")

WATCHERS = (2, 5)
"""Number of clients that watch keys."""

WRITES = ("add", "add", "transaction", "transaction", "delete_prefix", "put_many")
"""The writes other than put and delete."""

RESTORES_SHARE = 0.3
"""Share of the runs that restore a backup."""

RESTORES_APART_S = (0.0, 0.02, 0.2, 1.0)
"""Delay of a restore after a moment that all restores of the run share. Two of them often compete."""

TENANTS_SHARE = 0.6
"""Share of the runs with leases, queued locks, Consul's sessions and tokens."""

TENANTS = ("lease", "lease", "waiter", "waiter", "waiter", "session", "session", "steps", "steps", "token")
"""The kinds of clients in ``tenants``."""

HISTORIANS = ("undo", "undo", "undo", "undo", "rule", "forget")
"""The kinds of clients in ``historians``."""

TTLS_MS = (100, 400, 1000, 2000)
"""From less than an election timeout to most of a run, in milliseconds."""

LONG_SHARE = 0.3
"""Share of the faults that last for several election timeouts. Most of the others last for less than one."""


@frozen
class Fault:
    """One fault."""

    at_s: float
    kind: str
    pick: float
    """From 0 to 1: selects the target."""
    for_s: float
    """Duration in seconds."""
    amount: float
    """From 0 to 1: severity."""

    def __str__(self) -> str:
        return f"at {self.at_s:.3f} s: {self.kind} (pick {self.pick:.2f}, for {self.for_s:.2f} s, amount {self.amount:.2f})"


@frozen
class Request:
    """One request of a client."""

    at_s: float
    kind: str
    """``get``, ``stale``, ``newer``, ``put`` or ``delete``. With all operations also ``watch``, ``restore``, TENANTS,
    HISTORIANS, and the writes of ``Mix``. With programs, one of ``fleet.PROGRAMS``."""
    key: str
    pick: float
    """From 0 to 1: selects the node that gets the request."""
    condition: str = ""
    size_bytes: int = 0
    ttl_ms: int = 0
    is_fenced: bool = False
    """Whether the write is fenced by a lock of the client."""
    is_keyed: bool = False
    """Whether the request has an Idempotency-Key, so that the client may retry it."""
    amount: float = 0.0
    """From 0 to 1: seed for the rest of the request."""

    def __str__(self) -> str:
        return f"at {self.at_s:.3f} s: {self.kind} {self.key} {self.condition} (pick {self.pick:.2f})"


@frozen
class Plan:
    """A whole run. Only the random behaviour of links and disks is not listed; it follows from ``seed``, too."""

    seed: int
    settings: SimSettings
    faults: tuple[Fault, ...]
    requests: tuple[Request, ...]
    length_s: float

    def only(self, faults: Sequence[Fault], requests: Sequence[Request]) -> Plan:
        """Return the plan with only these faults and requests."""
        return evolve(self, faults=tuple(faults), requests=tuple(requests))


def draw_plan(
    seed: int, nodes: Sequence[int] = (3, 5), kinds: Sequence[str] = tuple(FAULTS), *, all_operations: bool = False
) -> Plan:
    """Return the plan of a seed.

    Args:
        seed: determines the whole plan.
        nodes: numbers of voters to choose from.
        kinds: kinds of faults to choose from.
        all_operations: whether clients use more than put, delete and get. The faults stay the same.
    """
    random = Random(seed * 2 + 1)
    settings = evolve(
        _settings(random, nodes, all_operations),
        small_turns=seed % 4 == 0,
        has_bootstrap_expect=seed % 5 == 1,
        small_history=seed % 7 == 3,
    )
    length_s = random.uniform(*LENGTH_S)
    chosen = random.sample(list(kinds), min(len(kinds), random.randint(*KINDS_A_RUN))) if kinds else []
    faults = [draw_fault(random, chosen, length_s) for _ in range(random.randint(*FAULTS_A_RUN))] if chosen else []
    requests = _requests(random, settings, length_s)
    return Plan(seed, settings, tuple(sorted(faults, key=_at)), tuple(sorted(requests, key=_at)), length_s)


def _at(item: Fault | Request) -> float:
    return item.at_s


def _settings(random: Random, nodes: Sequence[int], all_operations: bool) -> SimSettings:
    return SimSettings(
        voters=random.choice(list(nodes)),
        snapshot_entries=random.choice((8, 20, 20, 60)),
        snapshot_trailing_entries=random.choice((0, 3, 10)),
        segment_bytes=random.choice((1024, 4096)),
        keys=random.choice((1, 2, 4, 8)),
        small_messages=random.random() < 0.2,
        large_values=random.random() < 0.02,
        founding_format=random.choice((FIRST_FORMAT, FORMAT)),
        has_join_url=True,
        all_operations=all_operations,
    )


def draw_fault(random: Random, kinds: Sequence[str], length_s: float) -> Fault:
    """Return a fault of one of these kinds, which begins within ``length_s``."""
    long = random.random() < LONG_SHARE
    return Fault(
        at_s=random.uniform(0.2, length_s),
        kind=random.choice(list(kinds)),
        pick=random.random(),
        for_s=random.uniform(1.0, 3.0) if long else random.expovariate(3.0),
        amount=random.random(),
    )


def _requests(random: Random, settings: SimSettings, length_s: float) -> list[Request]:
    """Draw requests in bursts, so that some arrive in the same turn of the reactor, and some during an election."""
    count = random.randint(*REQUESTS)
    reads = random.choice((0.2, 0.4, 0.6))
    requests: list[Request] = []
    while len(requests) < count:
        at_s = random.uniform(0.1, length_s)
        for _ in range(random.choice((1, 1, 1, 2, 4, 8))):
            when_s = at_s + random.choice((0.0, 0.0, 0.002, 0.02))
            request = _request(random, settings, when_s, reads)
            requests.append(_any_write(random, request) if settings.all_operations else request)
    if settings.all_operations:
        requests += [_watch(random, settings, length_s) for _ in range(random.randint(*WATCHERS))]
        if random.random() < RESTORES_SHARE:
            requests += _restores(random, length_s)
        if random.random() < TENANTS_SHARE:
            requests += _tenants(random, settings, length_s)
        requests += _historians(random, settings, length_s)
    return requests


def _tenants(random: Random, settings: SimSettings, length_s: float) -> list[Request]:
    """Draw clients that begin close together, so that they compete."""
    kinds = random.sample(TENANTS, random.randint(2, 5))
    at_s = random.uniform(0.1, length_s / 2)
    return [
        Request(
            at_s + random.expovariate(2.0),
            random.choice(kinds),
            f"k{random.randrange(min(2, settings.keys))}",
            random.random(),
            ttl_ms=random.choice(TTLS_MS[:-1]),
            amount=random.random(),
        )
        for _ in range(random.randint(3, 8))
    ]


def _historians(random: Random, settings: SimSettings, length_s: float) -> list[Request]:
    """An upgraded cluster keeps no history without a rule, so one comes early."""
    drawn = [(random.uniform(0.1, length_s), random.choice(HISTORIANS)) for _ in range(random.randint(2, 10))]
    return [
        Request(at_s, kind, f"k{random.randrange(settings.keys)}", random.random(), amount=random.random())
        for at_s, kind in ([] if settings.founding_format == FORMAT else [(0.5, "rule")]) + drawn
    ]


def _restores(random: Random, length_s: float) -> list[Request]:
    at_s = random.uniform(0.2, length_s)
    moments = [at_s + random.choice(RESTORES_APART_S) for _ in range(random.choice((1, 1, 2)))]
    return [Request(when_s, "restore", "", random.random(), amount=random.random()) for when_s in moments]


def _watch(random: Random, settings: SimSettings, length_s: float) -> Request:
    key = f"k{random.randrange(settings.keys)}"
    return Request(random.uniform(0, length_s / 2), "watch", key, random.random(), amount=random.random())


def _request(random: Random, settings: SimSettings, at_s: float, reads: float) -> Request:
    key = f"k{random.randrange(settings.keys)}"
    pick = random.random()
    if random.random() < reads:
        return Request(at_s, random.choice(("get", "get", "get", *READS)), key, pick)
    kind = random.choice(("put", "put", "put", "delete"))
    condition = random.choice(("", "", "revision", "absent" if kind == "put" else "revision"))
    is_large = settings.large_values and random.random() < 0.3
    size = random.choice((60_000, 60_000, 400_000)) if is_large else random.choice((0, 0, 0, 40, 700))
    return Request(at_s, kind, key, pick, condition, size if kind == "put" else 0)


def _any_write(random: Random, request: Request) -> Request:
    """Turn a put or delete into another write, or add a TTL, a fence or an Idempotency-Key."""
    if request.kind in READS:
        return request
    kind = random.choice((request.kind,) * 4 + WRITES)
    is_lock = kind == "put" and random.random() < 0.3
    return evolve(
        request,
        kind=kind,
        condition="absent" if is_lock else request.condition,
        ttl_ms=random.choice(TTLS_MS) if is_lock or random.random() < 0.3 else 0,
        is_fenced=random.random() < 0.25,
        is_keyed=kind != "put_many" and random.random() < 0.4,
        amount=random.random(),
    )
