"""Clients that use all commands for keys: also with TTLs, fences, transactions, and retries with an Idempotency-Key."""

from __future__ import annotations

from random import Random
from typing import TYPE_CHECKING

from attrs import define

from minicloud.kv.commands import (
    Add,
    Command,
    Condition,
    Delete,
    DeletePrefix,
    Fence,
    Get,
    IdempotentRequest,
    Operation,
    Put,
    PutMany,
    Transaction,
)
from minicloud.kv.outcomes import PutDone

if TYPE_CHECKING:
    from tests.sim.clients import Call, Clients
    from tests.sim.plan import Request

MAX_ATTEMPTS = 5
"""Limit on the attempts of a request with an Idempotency-Key."""

RETRY_S = (0.01, 0.4)
"""Pause before a retry."""

TWICE_SHARE = 0.2
"""Share of the requests with an Idempotency-Key that are sent to two nodes at once, as by a proxy that retries."""

REUSED_SHARE = 0.05
"""Share of the requests that reuse the Idempotency-Key of another request."""

RECENT_LOCKS = 3
"""A fence uses one of this many newest locks. Most of the older ones are lost."""

RENEWALS = 2
"""How often the holder of a lock renews it."""

RENEWED_AT = (0.9, 1.0)
"""Time of the renewal, as a share of the TTL. It is so late that the leader may already expire the key."""


@define(eq=False)
class KeyedRequest:
    """A request with an Idempotency-Key, and its attempts."""

    key: str
    command: IdempotentRequest
    random: Random
    attempts: int = 0
    is_done: bool = False
    """Whether the client knows the outcome or has given up."""


class Mix:
    """Turns the requests of a plan into commands. They depend on what the clients know by then."""

    def __init__(self, clients: Clients) -> None:
        self.keyed_requests: list[KeyedRequest] = []
        """All requests with an Idempotency-Key."""
        self.renews = True
        """Whether holders of locks renew them."""
        self._clients = clients
        self._series: dict[str, KeyedRequest] = {}
        """The newest request of each series."""
        self._locks: list[Fence] = []
        """All keys with a TTL that were created by clients, as far as these know. Some are lost by now."""

    def ask(self, request: Request, via: str) -> None:
        """Send a write, first through the node ``via``."""
        random = Random(request.amount)
        command = self._command(request, random)
        key = request.key if isinstance(command, Put | Delete | Add) else ""
        if not request.is_keyed:
            self._clients.write(command, via, key).on_settled = self._settled
            return
        is_reused = self.keyed_requests and random.random() < REUSED_SHARE
        name = random.choice(self.keyed_requests).command.id if is_reused else self._new_id()
        keyed = KeyedRequest(key, IdempotentRequest(name, b"%d" % len(self.keyed_requests), command), random)
        self.keyed_requests.append(keyed)
        if name.startswith("minicloud:") and not is_reused:
            self._series[name.rpartition(":")[0]] = keyed
        self._send(keyed, via)
        if random.random() < TWICE_SHARE:
            self._send(keyed, self._any_node(random))

    def _new_id(self) -> str:
        """Every other id is in a series. It goes on once its client is done with a request, although an attempt may still be under way."""
        number = len(self.keyed_requests)
        if number % 2 == 0:
            return f"request {number}"
        idle = (name for name, newest in self._series.items() if newest.is_done)
        return next(idle, f"minicloud:{number:032x}") + f":{number:024x}"

    def repeat_all(self) -> list[Call]:
        """Send all requests with an Idempotency-Key again, through all nodes in turn. This must not change anything."""
        members = self._clients.world.configuration.members
        return [
            self._clients.write(_copy(request.command), members[number % len(members)].node_id, request.key)
            for number, request in enumerate(self.keyed_requests)
        ]

    # Retries

    def _send(self, request: KeyedRequest, via: str) -> None:
        request.attempts += 1
        call = self._clients.write(_copy(request.command), via, request.key)

        def settled(call: Call) -> None:
            self._settled(call)
            request.is_done |= call.status == "done" or request.attempts >= MAX_ATTEMPTS
            if not request.is_done:
                node = self._any_node(request.random)
                self._clients.world.clock.call_in(request.random.uniform(*RETRY_S), self._send, request, node)

        call.on_settled = settled

    def _any_node(self, random: Random) -> str:
        return random.choice(sorted(self._clients.world.machines))

    def _settled(self, call: Call) -> None:
        command = call.command.command if isinstance(call.command, IdempotentRequest) else call.command
        if isinstance(command, Put) and command.ttl_ms and isinstance(call.outcome, PutDone) and call.outcome.created:
            lock = Fence(command.key, call.outcome.revision)
            self._locks.append(lock)
            self._renew_later(lock, command.ttl_ms, Random(lock.create_revision), RENEWALS)

    def _renew_later(self, lock: Fence, ttl_ms: int, random: Random, times: int) -> None:
        def renew() -> None:
            if not self.renews:
                return
            value = self._clients.new_value()
            via = self._any_node(random)
            self._clients.write(Put(lock.key, value, ttl_ms=ttl_ms, fence=lock), via, lock.key).on_settled = renewed

        def renewed(call: Call) -> None:
            if times > 1 and isinstance(call.outcome, PutDone):
                self._renew_later(lock, ttl_ms, random, times - 1)

        self._clients.world.clock.call_in(random.uniform(*RENEWED_AT) * ttl_ms / 1000, renew)

    # Commands

    def _command(self, request: Request, random: Random) -> Command:
        fence = random.choice(self._locks[-RECENT_LOCKS:]) if request.is_fenced and self._locks else None
        key = request.key
        ttl_ms = request.ttl_ms
        value = self._clients.new_value(request.size_bytes)
        _, precondition = self._clients.condition(key, request.condition)
        match request.kind:
            case "put":
                return Put(key, value, precondition, ttl_ms, fence)
            case "delete":
                return Delete(key, precondition, fence)
            case "add":
                return Add(key, random.choice((1, 1, 1, -20, 2**62)), ttl_ms, fence)
            case "delete_prefix":
                return DeletePrefix(random.choice((key, key[:1])), fence, spares_locks=request.pick < 0.5)
            case "put_many":
                return PutMany(tuple((name, value, ttl_ms) for name in (key, f"{key}/a", f"{key}/b")), fence)
            case _:
                assert request.kind == "transaction", request
                return self._transaction(request, random, fence)

    def _transaction(self, request: Request, random: Random, fence: Fence | None) -> Transaction:
        keys = [request.key, *self._clients.known, request.key]
        value = self._clients.new_value()

        def operation() -> Operation:
            key = random.choice(keys)
            return random.choice(
                (Put(key, value, ttl_ms=request.ttl_ms), Delete(key), Add(key, 1), Add(key, 1), Get(key))
            )

        def condition() -> Condition:
            key = random.choice(keys)
            revision, number = self._clients.known.get(key, (None, 0))
            return random.choice(
                (
                    Condition(key, exists=random.random() < 0.7),
                    Condition(key, revision=revision),
                    Condition(key, create_revision=revision),
                    Condition(key, value=b"%d" % number),
                )
            )

        return Transaction(
            tuple(condition() for _ in range(random.choice((0, 1, 1, 2)))),
            tuple(operation() for _ in range(random.randint(1, 4))),
            tuple(operation() for _ in range(random.randint(0, 2))),
            fence,
        )


def _copy(command: IdempotentRequest) -> IdempotentRequest:
    """Return an equal command. Its identity tells which attempt a log entry belongs to."""
    return IdempotentRequest(command.id, command.fingerprint, command.command)
