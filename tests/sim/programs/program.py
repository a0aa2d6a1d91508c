"""What every program can do: call a client, and compare the result with the log.

A call is linearizable if it has taken effect at one entry of the log between its beginning and its end. So a read must show one of the
states of that time. A write carries a note that no other has, which shows its entries in the log.
"""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Awaitable, Callable, Coroutine
from math import inf
from random import Random
from typing import TYPE_CHECKING, Any

from attrs import define

from minicloud.client import (
    ClientError,
    ErrorResponse,
    ForeignRedirect,
    NotKept,
    OutcomeUnknown,
    StoreFull,
    Unauthorized,
    Unavailable,
)
from minicloud.kv.records import extras_of
from minicloud.web.listings import exports
from tests.sim.programs.log import Applied, Log, State
from tests.sim.violation import Violation

if TYPE_CHECKING:
    from tests.sim.plan import Request
    from tests.sim.programs.fleet import Fleet
    from tests.sim.programs.hosts import Host

PREFIX = "app/"
"""The keys that programs write and follow. Locks are outside of it."""

OVERTIME_S = 0.01
"""How much longer than its timeout a call may take."""

UPLOAD_S = 1.0
"""A client adds time for sending a body. For the bodies here, that is less than this."""

AVAILABLE = "a healthy majority serves"
HAS_REASON = "every error has a reason"
LINEARIZABLE = "calls are linearizable"
COUNTS_ONCE = "a write counts once"
NOTHING_CHANGED = "a write that has failed changes nothing"

Refusals = tuple[type[ClientError] | str, ...]
"""Classes of errors, and the codes of those that have no class of their own."""


class Unverifiable(Exception):
    """Ends a program whose result may have come from another cluster."""


@define
class MethodCall:
    """A call of a client's method."""

    who: str
    what: str
    began: int
    """The newest index of the log when it began."""
    note: str = ""
    """Empty for a read."""
    has_steps: bool = False
    """Whether it may write in several revisions, and fail after some."""
    keeps_later_writes: bool = False
    """Whether its later steps must leave alone the keys that have changed since its first."""
    can_be_made_final: bool = True
    """Whether the client can make a refusal final after a lost attempt. For most undos, it cannot."""
    only_server: str | None = None
    """The one server that is asked. None for a client, which tries them all."""
    is_sent_once: bool = False
    """Whether the client stays with a node that goes silent after it got the request. It cannot repeat it, or it is an upload."""
    result: Any = None
    error: BaseException | None = None
    effects: list[int] | None = None
    """The revisions in which it may have changed keys, according to what the program was told. None if the outcome is unknown."""

    @property
    def has_failed(self) -> bool:
        """Whether it has raised an error."""
        return self.error is not None

    def __str__(self) -> str:
        return f"{self.who}: {self.what} ({self.note or 'a read'}, after entry {self.began}) -> {self.error or self.result!r}"


class Program:
    """One request of a plan, while it runs on a host. ``kv`` is the client with the host's own token, and ``admin`` the administrator's."""

    def __init__(self, fleet: Fleet, host: Host, request: Request, on_asyncio: bool) -> None:
        self.fleet = fleet
        self.host = host
        self.request = request
        self.random = Random(request.amount)
        self.log = fleet.log
        self.kv = fleet.application_clients[host]
        self.admin = fleet.admin_clients[host]
        self.key = PREFIX + request.key
        self.ttl_s = request.ttl_ms / 1000
        self._on_asyncio = on_asyncio
        self._earlier_leaps_s = fleet.world.leaped_s

    @property
    def leaped_s(self) -> float:
        """How far the nodes' clocks have leapt since this program began."""
        return self.fleet.world.leaped_s - self._earlier_leaps_s

    async def pause(self, seconds: float) -> None:
        """Sleep."""
        await self.host.pause(seconds, self._on_asyncio)

    def start(self, work: Coroutine[Any, Any, None]) -> None:
        """Run another task of this program."""
        self.host.start(work, self._on_asyncio)

    def new_value(self) -> bytes:
        """Return a value that was never written before."""
        return self.fleet.new_name("value").encode("ascii") + b"." * self.request.size_bytes

    def any_key(self) -> str:
        """Return one of the keys that programs share."""
        return f"{PREFIX}k{self.random.randrange(self.fleet.world.settings.keys)}"

    def recent_revision(self) -> int:
        """Return one of the newest revisions, as a program may know it from another one."""
        return self.log.model.revisions[max(1, self.log.newest - int(self.random.expovariate(0.2)))]

    # Calls

    async def call(
        self,
        what: str,
        work: Awaitable[Any],
        *,
        refusals: Refusals = (),
        extra_s: float = 0.0,
        only_server: str | None = None,
        is_sent_once: bool = False,
    ) -> MethodCall:
        """Wait for a call. Raises Violation or Unverifiable.

        ``refusals``: the errors that are right in some states; the caller checks them. ``extra_s``: what the call adds to the timeout.
        For the other arguments, see ``MethodCall``.
        """
        call = MethodCall(self.host.node_id, what, self.log.newest, only_server=only_server, is_sent_once=is_sent_once)
        await self._finish(call, work, refusals, extra_s)
        return call

    async def download(self, what: str, pieces: AsyncIterator[bytes]) -> MethodCall:
        """Read a long response, as in ``call``. It may take any time while it moves."""

        async def read_all() -> bytes:
            return b"".join([piece async for piece in pieces])

        return await self.call(what, read_all(), extra_s=inf)

    async def write(
        self,
        what: str,
        send: Callable[[str], Awaitable[Any]],
        *,
        refusals: Refusals = (),
        extra_s: float = 0.0,
        has_steps: bool = False,
        keeps_later_writes: bool = False,
        can_be_made_final: bool = True,
        only_server: str | None = None,
    ) -> MethodCall:
        """Call ``send`` with a new note, as in ``call``. At the end of the run, the write must have taken effect as often as it said."""
        call = MethodCall(self.host.node_id, what, self.log.newest, self.fleet.new_name("write"), has_steps)
        call.keeps_later_writes = keeps_later_writes
        call.can_be_made_final = can_be_made_final
        call.only_server = only_server
        self.fleet.writes.append(call)
        await self._finish(call, send(call.note), refusals, extra_s)
        if not call.has_failed:
            so_far = [effect.revision for effect in self.log.effects_of(call.note)]
            call.effects = so_far if has_steps else [call.result.revision]
        elif isinstance(call.error, Unavailable) or not (has_steps or isinstance(call.error, OutcomeUnknown)):
            call.effects = []
        return call

    async def _finish(self, call: MethodCall, work: Awaitable[Any], refusals: Refusals, extra_s: float) -> None:
        host = self.host
        world = self.fleet.world
        began_s = host.reactor.seconds()
        began_in_world_s = world.clock.rightNow
        freezes = host.freezes
        world.note("calls", host.node_id, f"{call.what} {call.note}")
        try:
            call.result = await work
        except ClientError as error:
            call.error = error
        except asyncio.CancelledError:  # The block of a lock that is lost. The outcome stays unknown.
            world.note("is cancelled", host.node_id, call.what)
            raise
        world.note("has", host.node_id, str(call) if world.timeline is not None else "")
        self.fleet.count(call)
        took_s = host.reactor.seconds() - began_s
        if freezes == host.freezes and took_s > host.timeout_s + extra_s + OVERTIME_S:
            raise Violation("no call outlives its timeout", f"{took_s:.3f} s of {host.timeout_s + extra_s} s: {call}")
        if self.fleet.servers.has_other_cluster_answered:
            raise Unverifiable
        is_refused = _is_among(call.error, refusals) or self._has_met_held_lock(call)
        if call.has_failed and not is_refused and not self._was_retry_refused(call, refusals):
            self.check_outage(
                f"{call.who}: {call.what} {call.note}",
                call.error,
                began_in_world_s,
                only_server=call.only_server,
                is_sent_once=call.only_server is not None
                or (call.is_sent_once and isinstance(call.error, OutcomeUnknown)),
            )

    # Checks

    def _has_met_held_lock(self, call: MethodCall) -> bool:
        """Return whether a write was refused because of a key that really was a held lock during the call."""
        if not _is_among(call.error, ("conflict",)):
            return False
        document = call.error.problem.document
        records = [state.get(document["key"]) for state in self.states_during(call)]
        return any(extras_of(each).ticket and each.revision == document["current_revision"] for each in records)

    def _was_retry_refused(self, call: MethodCall, refusals: Refusals) -> bool:
        """Return whether the majority has served a retry, with a refusal that says nothing about the attempt that was lost."""
        refusal = call.error.__cause__
        if not (isinstance(call.error, OutcomeUnknown) and isinstance(refusal, ErrorResponse)):
            return False
        if refusal.problem.status == 401 or refusal.problem.document.get("token_edited"):
            return Unauthorized in refusals  # The token was revoked, or has lost a right.
        code = refusal.problem.code
        if code == "store_full":  # A full disk may also refuse the empty transaction that makes a refusal final.
            return self._may_be_full
        return not call.can_be_made_final and code in ("conflict", "key_not_found", "not_kept")

    @property
    def _may_be_full(self) -> bool:
        settings = self.fleet.world.settings
        return bool(settings.store_limits or settings.disk_bytes)

    def check_outage(self, what: str, error: BaseException, began_s: float, **how: Any) -> None:
        """Check that the faults explain an error that is no refusal. See ``Health`` for the arguments."""
        if not is_outage(error):
            raise Violation(HAS_REASON, f"{what}: {error!r}")
        if isinstance(error, StoreFull) and self._may_be_full:
            return
        if why := self.fleet.health.why_no_excuse(self.host, began_s, is_too_old=_is_too_old(error), **how):
            raise Violation(AVAILABLE, f"{why}: {what}: {error!r}")

    def expect_room(self, call: MethodCall) -> None:
        """Check that a full store has not stopped a read or a delete. Only a full disk may."""
        if isinstance(call.error, StoreFull) and not (call.note and self.fleet.world.settings.disk_bytes):
            raise Violation(HAS_REASON, f"it needs no room in the store: {call}")

    def expect_dropped(self, call: MethodCall, revision: int) -> None:
        """Check that a read of that revision got NotKept only if the history may lack it."""
        if isinstance(call.error, NotKept):
            known_since = [state.complete_since for state in self.log.model.history.states[call.began :]]
            expect(call, revision < max(known_since), True, "the history keeps its promise")

    def note_listing(self, key_count: int) -> None:
        """Take note that a node has sent so many keys at one revision."""
        if key_count > exports.MAX_BLOCK_KEYS:
            self.fleet.world.reached.add("large listings")

    def states_during(self, call: MethodCall) -> list[State]:
        """Return the states in which a call that has just ended may have taken effect."""
        return self.log.states_since(call.began)

    def expect_sometime(self, call: MethodCall, holds: Callable[[State], object]) -> None:
        """Check that the result of a call is right in one of the states during it."""
        if not any(map(holds, self.states_during(call))):
            raise Violation(LINEARIZABLE, f"wrong in all states up to entry {self.log.newest}: {call}")

    def state_at(self, call: MethodCall, revision: int) -> State:
        """Return the state that a read names. Check that it is one of those during the call."""
        index = self.log.index_of(revision)
        if index is None or index < call.began:
            raise Violation(LINEARIZABLE, f"the revision {revision} was not current during the call: {call}")
        return self.log.model.states[index]

    def entry_of(self, call: MethodCall) -> Applied:
        """Return the entry that a successful write names. Check that it is one of this write."""
        index = self.log.index_of(call.result.revision)
        if index not in self.log.writes_with(call.note):
            raise Violation(LINEARIZABLE, f"its revision is that of another write: {call}")
        return self.log.applied(index)


def _is_among(error: BaseException, refusals: Refusals) -> bool:
    code = error.problem.code if isinstance(error, ErrorResponse) else None
    return any(each == code if isinstance(each, str) else isinstance(error, each) for each in refusals)


def _is_too_old(error: BaseException) -> bool:
    """Return whether a node has refused the call because it was paused."""
    attempts = error.attempts if isinstance(error, Unavailable) else ()
    return any(attempt.problem is not None and attempt.problem.code == "suspended" for attempt in attempts)


def is_outage(error: BaseException | None) -> bool:
    """Return whether any call may fail like this without a healthy majority."""
    if isinstance(error, ErrorResponse):
        return error.problem.status > 500
    return isinstance(error, Unavailable | OutcomeUnknown | ForeignRedirect)


def expect(call: object, found: object, expected: object, promise: str = LINEARIZABLE) -> None:
    """Check a part of a call's result or effect."""
    if found != expected:
        raise Violation(promise, f"{found}, not {expected}: {call}")


def check_effects(call: MethodCall, log: Log) -> None:
    """Check how often a write has taken effect by the end of the run."""
    effects = log.effects_of(call.note)
    revisions = [effect.revision for effect in effects]
    if call.effects == [] and call.has_failed and revisions:
        raise Violation(NOTHING_CHANGED, f"it took effect at {revisions}: {call}")
    is_repeated = len(revisions) > 1 and not call.has_steps
    if is_repeated or (call.effects is not None and not set(revisions) <= set(call.effects)):
        raise Violation(COUNTS_ONCE, f"it took effect at {revisions}: {call}")
    if call.keeps_later_writes:
        for step in effects[1:]:
            between = log.model.changes[effects[0].index : step.index]
            overwritten = {change.key for changes in between for change in changes} & step.changes.keys()
            if overwritten:
                raise Violation(COUNTS_ONCE, f"at {step.revision}, it took back later writes of {overwritten}: {call}")
