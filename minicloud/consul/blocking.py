"""Reads, and blocking queries: ``?index=N`` waits until what the client reads has changed after revision N.

Consul keeps tombstones, so it knows when a prefix last changed. We search the history instead. If nothing has changed, the index stays
N. If something has, or if the history does not reach back to N, it is the store's revision.
"""

from __future__ import annotations

from collections.abc import Callable
from functools import partial
from typing import Any, TypeAlias

from twisted.internet.defer import Deferred
from twisted.internet.interfaces import IDelayedCall
from twisted.python.failure import Failure

from minicloud.consul.parsing import ReadQuery
from minicloud.durations import DEFAULT_TIMEOUT_S
from minicloud.http.messages import Response, Result
from minicloud.kv.leases import Leases
from minicloud.kv.watch_buffer import Position, WatchBuffer, WatchedKeys
from minicloud.node.errors import HistoryCompacted, NodeStopping, fire
from minicloud.node.node import Node
from minicloud.node.watches import Watch
from minicloud.web.limits import MAX_POLL_PARTS
from minicloud.web.request import KvRequest
from minicloud.web.site import Site

CHECK_INTERVAL_S = 0.1
"""How often blocked queries learn of changed sessions and of a lost leader. One timer serves them all."""

MAX_QUIET = 4096
"""For how many keys and prefixes the last wait without a change is remembered. Each takes 1 kB at most."""

Respond: TypeAlias = Callable[[int], "Response | Deferred[Response]"]
"""Reads the store at once. It gets the client's index if nothing has changed since then, and otherwise 0."""


class Reads:
    """The reads of a node. Those that wait are long polls: they end when it stops, and may be dropped at its connection limit."""

    def __init__(self, site: Site) -> None:
        self._site = site
        self._node = site.node
        self._timer: IDelayedCall | None = None
        self._need_leader: set[Deferred[bool]] = set()
        self._for_sessions: set[Deferred[bool]] = set()
        self._leases: Leases | None = None
        self._leases_since = 0
        """The revision at which ``_leases`` was first seen. A snapshot does not say when the leases changed."""
        self._sessions_seen = 0
        self._history: WatchBuffer | None = None
        self._quiet: dict[WatchedKeys, tuple[int, int]] = {}
        """Two revisions between which the keys did not change. On a busy node, the history is shorter than one wait."""

    def read(self, request: KvRequest, stale: bool, respond: Respond) -> Result:
        """Respond as soon as the store is consistent enough. Until a restarted node has caught up, it has shown newer data before."""
        if stale and self._node.has_caught_up:
            return respond(0)
        return self._node.begin_read(DEFAULT_TIMEOUT_S, partial(request.resume, _finish, respond))

    def wait(self, request: KvRequest[ReadQuery], keys: WatchedKeys | None, respond: Respond) -> Result:
        """Respond when the keys have changed, or when the time is up. None stands for the sessions."""
        request.route = request.route.partition("?")[0] + "?wait"  # a label of its own, because of the latency
        return Deferred.fromCoroutine(self._wait(request.options, keys, respond))

    async def _wait(self, query: ReadQuery, keys: WatchedKeys | None, respond: Respond) -> Response:
        node, until_s = self._node, self._site.now() + query.wait_s
        has_changed = None
        while has_changed is None:
            # A node that is behind the client must catch up, or the index would go back.
            if not (query.stale and node.has_caught_up) or query.index > node.store.revision:
                await _confirmed(node)
            if query.index > node.store.revision:
                has_changed = True  # the index comes from another cluster
            elif keys is None:
                has_changed = await self._wait_for_sessions(query, until_s)
            else:
                has_changed = await self._wait_for_keys(query, keys, until_s)
        response = respond(0 if has_changed else query.index)
        return await response if isinstance(response, Deferred) else response

    # Each of these returns whether there was a change, or None if this node has lost its leader. It would then miss changes, and
    # the holder of a lock would not learn that it has lost it.

    async def _wait_for_keys(self, query: ReadQuery, keys: WatchedKeys, until_s: float) -> bool | None:
        node = self._node
        record = None if keys.is_prefix else node.store.get(keys.name)
        if record is not None and record.revision > query.index:
            return True
        after = None if record is not None else Position(self._quiet_through(keys, query.index))
        watch = node.watch(keys, lambda: None, after)
        try:
            while not await self._finds_change(watch):
                if record is None:
                    self._remember_quiet(keys, query.index)
                if self._site.now() >= until_s:
                    return False
                woken: Deferred[bool] = Deferred()
                watch.on_changes = partial(_wake, woken, True)
                if not await self._sleep(woken, until_s, query.stale):
                    return None
            return True
        finally:
            watch.stop()

    async def _finds_change(self, watch: Watch) -> bool:
        """Search all that a watch has to offer, a part in each reactor turn."""
        while True:
            for _ in range(MAX_POLL_PARTS):
                try:
                    if watch.take():
                        return True
                except HistoryCompacted:
                    return True
                if not watch.has_more:
                    return False
            await self._sleep(Deferred(), self._site.now(), stale=True)

    def _quiet_through(self, keys: WatchedKeys, index: int) -> int:
        if self._history is not self._node.watch_buffer:
            self._history, self._quiet = self._node.watch_buffer, {}
        since, through = self._quiet.get(keys, (index, index))
        return through if since <= index <= through else index

    def _remember_quiet(self, keys: WatchedKeys, index: int) -> None:
        since, through = self._quiet.pop(keys, (index, index))
        self._quiet[keys] = since if since <= index <= through else index, self._node.store.revision
        if len(self._quiet) > MAX_QUIET:
            del self._quiet[next(iter(self._quiet))]

    async def _wait_for_sessions(self, query: ReadQuery, until_s: float) -> bool | None:
        while self.sessions_changed_at() <= query.index:
            if self._site.now() >= until_s:
                return False
            woken: Deferred[bool] = Deferred()
            self._for_sessions.add(woken)
            if not await self._sleep(woken, until_s, query.stale):
                return None
        return True

    def sessions_changed_at(self) -> int:
        """Return a revision after which no session has begun or ended."""
        store = self._node.store
        if self._leases is not store.leases:
            self._leases, self._leases_since = store.leases, store.revision
        return max(store.leases.changed_at, self._leases_since)

    async def _sleep(self, woken: Deferred[bool], until_s: float, stale: bool) -> bool:
        """Wait until ``woken`` fires, at most until that time. Return False if the leader was lost."""
        site = self._site
        timeout = site.reactor.callLater(max(0.0, until_s - site.now()), _wake, woken, True)
        site.polls[woken] = None
        if not stale:
            self._need_leader.add(woken)
        if self._timer is None:
            self._timer = site.reactor.callLater(CHECK_INTERVAL_S, self._check)
        try:
            if site.is_stopping:
                raise NodeStopping
            return await woken
        finally:
            if timeout.active():
                timeout.cancel()
            del site.polls[woken]
            self._need_leader.discard(woken)
            self._for_sessions.discard(woken)
            if self._timer is not None and not site.polls:
                self._timer.cancel()
                self._timer = None

    def _check(self) -> None:
        is_needed = self._need_leader or self._for_sessions
        self._timer = self._site.reactor.callLater(CHECK_INTERVAL_S, self._check) if is_needed else None
        if self._node.leader is None:
            for woken in list(self._need_leader):
                _wake(woken, False)
        if self._for_sessions and (changed_at := self.sessions_changed_at()) != self._sessions_seen:
            self._sessions_seen = changed_at
            for woken in list(self._for_sessions):
                _wake(woken, True)


def _wake(woken: Deferred[bool], has_leader: bool) -> None:
    if not woken.called:
        woken.callback(has_leader)


def _confirmed(node: Node) -> Deferred[Any]:
    """Fire when the store is current enough for a linearizable read."""
    confirmed: Deferred[Any] = Deferred(lambda _: pending.cancel())
    pending = node.begin_read(DEFAULT_TIMEOUT_S, partial(fire, confirmed))
    return confirmed


def _finish(respond: Respond, error: Exception | None) -> Result:
    return respond(0) if error is None else Failure(error)
