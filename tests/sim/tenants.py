"""Clients that hold something for a while: a lease, a lock with a queue, a session of Consul's API, or a token. Some die on the way."""

from __future__ import annotations

from copy import copy
from hashlib import sha256
from typing import get_args

from minicloud.kv.commands import (
    Acquire,
    Command,
    ConsulSteps,
    CreateToken,
    Delete,
    EditToken,
    Fence,
    Get,
    GrantLease,
    IdempotentRequest,
    Leave,
    Put,
    PutMany,
    RecordUses,
    RenewLease,
    RevokeLease,
    RevokeToken,
    RotateToken,
    Session,
    Step,
    Transaction,
    Verb,
)
from minicloud.kv.outcomes import Acquired, LeaseDone, NotAcquired, Outcome, StepsDone
from tests.sim.scripted import ScriptedClient

MAX_ATTEMPTS = 3
RETRY_S = 0.2

MAX_WAITS = 5
"""Limit on the requests of a waiter."""

DYING_SHARE = 0.3
"""Share of the clients that stop without giving back what they hold."""

RENEWED_AT = (0.3, 0.95, 0.99, 1.0, 1.02)
"""Time of a renewal, as a share of the TTL. Most are so late that the leader may already expire the lease."""

LOCK = "k/lock"
"""Only waiters write this key. On other keys, they compete with all clients."""


class _Tenant(ScriptedClient):
    async def _insist(self, command: Command) -> Outcome | None:
        """Propose a command, through other nodes if it fails."""
        for _ in range(MAX_ATTEMPTS):
            outcome = await self._propose(copy(command))  # its identity tells which attempt an entry belongs to
            if outcome is not None:
                return outcome
            self._try_another_node()
            await self._pause(RETRY_S)
        return None

    def _key(self) -> str:
        return self._request.key + self._random.choice(("", "", "/a", "/b"))

    def _step(self, verb: Verb, session: int = 0) -> Step:
        key = self._key()
        index = self._random.choice((0, self._clients.known.get(key, (0, 0))[0]))
        value = self._random.choice((b"1", self._clients.new_value()))  # some writes change nothing
        return Step(verb, key, value, self._random.choice((0, 0, 2**64 - 1)), index, session)

    def _any_steps(self, session: int = 0) -> ConsulSteps:
        verbs = self._random.choices(get_args(Verb), k=self._random.choice((1, 1, 2, 3)))
        return ConsulSteps(tuple(self._step(verb, session) for verb in verbs))

    @property
    def _dies(self) -> bool:
        return self._random.random() < DYING_SHARE


class LeaseClient(_Tenant):
    """Attaches keys to a lease, renews it, and revokes it."""

    async def _run(self) -> None:
        granted = await self._insist(IdempotentRequest(f"lease {self._request.amount}", b"", self._grant()))
        if not isinstance(granted, LeaseDone):
            return
        for _ in range(self._random.randint(1, 3)):
            await self._propose(self._use(granted.lease))
            await self._pause(self._random.choice(RENEWED_AT) * self._request.ttl_ms / 1000)
            await self._propose(RenewLease(granted.lease))
        await self._propose(self._use(granted.lease))
        if not self._dies:
            await self._insist(RevokeLease(granted.lease))

    def _grant(self) -> GrantLease:
        return GrantLease(self._request.ttl_ms)

    def _use(self, lease: int) -> Command:
        put, other = (Put(self._key(), self._clients.new_value(), lease=lease) for _ in range(2))
        transaction = Transaction(then=(put, other, Get(put.key)))
        return self._random.choice(
            (put, transaction, IdempotentRequest(f"use {self._random.random()}", b"", transaction))
        )


class SessionClient(LeaseClient):
    """Locks keys with a session."""

    _fence: Fence | None = None

    def _grant(self) -> GrantLease:
        session = Session(releases=self._random.random() < 0.5, delay_ms=self._random.choice((0, 300, 1000)))
        if self._random.random() < 0.3:
            return GrantLease(self._request.ttl_ms, session=session)  # as before format 6
        return GrantLease(self._request.ttl_ms, owner=1, session=session, owner_name="app", is_fenced=True)

    def _use(self, lease: int) -> Command:
        return ConsulSteps((self._step("lock", lease),)) if self._random.random() < 0.6 else self._any_steps(lease)

    async def _propose(self, command: Command) -> Outcome | None:
        """After each acquisition, write under the fence of the first one. That lock may be lost by then."""
        outcome = await super()._propose(command)
        if isinstance(outcome, StepsDone) and outcome.results and command.steps[0].verb == "lock":
            _step, key, record = outcome.results[0]
            self._fence = self._fence or Fence(key, record.revision)
            await super()._propose(Put(self._key(), self._clients.new_value(), fence=self._fence))
        return outcome


class StepsClient(_Tenant):
    """Uses Consul's verbs without a session, and imports keys with flags."""

    async def _run(self) -> None:
        await self._propose(PutMany(((self._key(), self._clients.new_value(), 0),), flags=(7,)))
        for _ in range(4):
            await self._pause(self._random.expovariate(5.0))
            await self._insist(self._any_steps())


class WaiterClient(_Tenant):
    """Waits for a lock, writes under its fence, and releases it."""

    async def _run(self) -> None:
        key = LOCK if self._random.random() < 0.8 else self._request.key
        ticket = f"t{self._request.amount}"
        mode = "try" if self._random.random() < 0.1 else "queue"
        acquire = Acquire(key, self._clients.new_value(), self._request.ttl_ms, ticket, mode)
        for _ in range(self._random.randint(1, MAX_WAITS)):
            outcome = await self._propose(acquire)
            if isinstance(outcome, Acquired):
                await self._hold(Fence(key, outcome.create_revision))
                return
            if not isinstance(outcome, NotAcquired):
                self._try_another_node()
                await self._pause(RETRY_S)
        if not self._dies:
            await self._insist(Leave(key, (ticket,), releases=True))

    async def _hold(self, fence: Fence) -> None:
        await self._propose(Put(self._key(), self._clients.new_value(), fence=fence))
        await self._pause(self._random.choice(RENEWED_AT) * self._request.ttl_ms / 1000)
        await self._propose(Put(fence.key, self._clients.new_value(), ttl_ms=self._request.ttl_ms, fence=fence))
        if not self._dies:
            await self._insist(Delete(fence.key, fence=fence))


_RIGHTS = ({}, {"prefixes": ("run/",), "read_prefixes": ("shared/",)}, {"read_only": True, "backup": True})


class TokenClient(_Tenant):
    """Creates a token, edits and rotates it, and revokes it. Another client may use the same name or subject."""

    async def _run(self) -> None:
        name = self._request.key
        digest = sha256(b"%a" % self._request.amount).digest()
        rights = _RIGHTS[int(self._request.amount * len(_RIGHTS))]
        creations = (
            CreateToken(name, digest, **rights),
            CreateToken(name, digest, ttl_ms=self._request.ttl_ms, **rights),
            CreateToken(name, digest, issuer="https://issuer.test", subject=f"job {digest[0] % 2}", **rights),
        )
        await self._insist(self._random.choice(creations))
        for _ in range(self._random.randrange(4)):
            await self._propose(self._change(name))
        await self._pause(self._random.expovariate(2.0))
        if not self._dies:
            await self._insist(RevokeToken(name))

    def _change(self, name: str) -> Command:
        random = self._random
        ttl_ms, grace_ms = (random.choice((0, self._request.ttl_ms, 2 * self._request.ttl_ms)) for _ in range(2))
        rotation = RotateToken(name, random.randbytes(32), ttl_ms, grace_ms, deadline_ms=random.randrange(100))
        edit = EditToken(name, read_only=random.random() < 0.5, prefixes=random.choice(((), ("run/",), ("run/a/",))))
        uses = RecordUses(1, tuple((revision, random.randrange(100)) for revision in range(0, 300, 2)))
        return random.choice((rotation, rotation, edit, uses))


TENANT_CLIENTS: dict[str, type[ScriptedClient]] = {
    "lease": LeaseClient,
    "session": SessionClient,
    "steps": StepsClient,
    "waiter": WaiterClient,
    "token": TokenClient,
}
"""By ``Request.kind``."""
