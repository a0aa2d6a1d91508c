"""A cluster in memory, with just the methods that the instances and ``cloudctl rollout`` call.

Each process has a clock of its own, which stands still while the process stalls.
"""

from __future__ import annotations

from collections.abc import Callable
from math import inf
from types import SimpleNamespace

from attrs import define, field
from twisted.internet.defer import Deferred
from twisted.internet.task import Clock

from minicloud.client import Item, NotFound, NotKept, Page, PreconditionFailed, PutResult, Unavailable
from minicloud.client.errors import ProblemDetails
from minicloud.client.services.prefix_reader import PrefixReader, PrefixState

PREFIX = "shop/"
KEY = "shop/pool"
TIMEOUT_S = 5

_PROBLEM = ProblemDetails(0, "", "", "", False, "")


@define
class Entry:
    value: bytes
    revision: int
    expires_at: float


@define
class SimulatedStore:
    now: int = 0
    revision: int = 0
    keys: dict[str, Entry] = field(factory=dict)
    history: list[Entry] = field(factory=list)
    """The versions of the one setting."""
    keeps_history: bool = True
    is_full: bool = False
    queue: dict[str, float] = field(factory=dict)
    """When the place of each process in the lock's queue expires. The first one holds the lock."""

    @property
    def holder(self) -> str | None:
        return next(iter(self.queue), None)

    def advance(self) -> None:
        self.now += 1
        self.queue = {name: until for name, until in self.queue.items() if until > self.now}
        for key in [key for key, entry in self.keys.items() if entry.expires_at <= self.now]:
            self.delete(key)

    def put(self, key: str, value: bytes, ttl: float = inf) -> None:
        self.revision += 1
        self.keys[key] = Entry(value, self.revision, self.now + ttl)
        if key == KEY:
            self.history.append(self.keys[key])

    def delete(self, key: str) -> bool:
        self.revision += 1
        return self.keys.pop(key, None) is not None

    def items(self, prefix: str) -> list[Item]:
        return [self.item(key, self.keys[key]) for key in sorted(self.keys) if key.startswith(prefix)]

    def item(self, key: str, entry: Entry) -> Item:
        left_s = None if entry.expires_at == inf else entry.expires_at - self.now
        return Item(key, entry.value, entry.revision, 0, 0, len(entry.value), left_s)


class CloudctlProcess(Clock):
    """The reactor of one ``cloudctl``, and its link to the store."""

    def __init__(self, store: SimulatedStore, is_cut_off: Callable[[], bool], is_slow: Callable[[], bool]) -> None:
        super().__init__()
        self.rightNow = store.now
        self.store = store
        self.is_cut_off = is_cut_off
        self.is_slow = is_slow
        self.is_dead = False
        self.log: list[str] = []
        self.lock: Lock | None = None
        self._waiting: list[tuple[Callable[[], bool], Deferred]] = []

    def callFromThread(self, function, *arguments) -> None:
        function(*arguments)

    def catch_up(self) -> None:
        """Run what has become due."""
        if self.lock is not None:
            self.rightNow = self.store.now
            self.lock.renew()
        self.advance(self.store.now - self.seconds())
        waiting, self._waiting = self._waiting, []
        for is_over, deferred in waiting:
            if deferred.called:
                continue
            if is_over():
                deferred.callback(None)
            else:
                self._waiting.append((is_over, deferred))

    def die(self) -> None:
        self.is_dead = True
        for _, deferred in self._waiting:
            deferred.cancel()

    async def until(self, is_over: Callable[[], bool]) -> None:
        if not is_over():
            self._waiting.append((is_over, Deferred()))
            await self._waiting[-1][1]

    async def travel(self) -> None:
        """Carry a request or its response. So a write may also take effect although it fails."""
        began_at = self.store.now
        if self.is_slow():
            await self.until(lambda: self.store.now > began_at)
        if self.is_cut_off():
            await self.until(lambda: self.store.now >= began_at + TIMEOUT_S)
            raise Unavailable((), timed_out=True)


class Lock:
    def __init__(self, process: CloudctlProcess, name: str, ttl: float) -> None:
        self.lost = Deferred()
        self._process = process
        self._store = process.store
        self._name = name
        self._ttl = ttl
        self._is_held = False
        self._held_until = inf

    @property
    def is_lost(self) -> bool:
        return self.lost.called or self._process.seconds() >= self._held_until

    async def __aenter__(self) -> Lock:
        await self._process.travel()
        self._process.lock = self
        self.renew()
        try:
            await self._process.until(lambda: self._store.holder == self._name and not self._process.is_cut_off())
        except BaseException:
            await self.__aexit__()
            raise
        self._is_held = True
        self.renew()
        return self

    async def __aexit__(self, *reason) -> None:
        self._process.lock = None
        if not self._process.is_dead and not self._process.is_cut_off():
            self._store.queue.pop(self._name, None)

    def renew(self) -> None:
        is_linked = not self._process.is_cut_off()
        if self._is_held and (self.is_lost or (is_linked and self._store.holder != self._name)):
            self.lost.callback(None)
        elif is_linked:
            self._store.queue[self._name] = self._store.now + self._ttl
            self._held_until = self._store.now + self._ttl if self._is_held else inf


class SimulatedClient:
    def __init__(self, process: CloudctlProcess) -> None:
        self._session = SimpleNamespace(transport=None)
        self._process = process
        self._store = process.store

    def with_timeout(self, timeout_s: float) -> SimulatedClient:
        return self

    def lock(self, name: str, ttl: float, *, value: str) -> Lock:
        return Lock(self._process, value, ttl)

    async def put(self, key, value, *, ttl, if_revision=None, if_absent=False, fence=None) -> PutResult:
        await self._process.travel()
        if self._store.is_full:
            raise Unavailable((), timed_out=False)
        self._check(key, if_revision, if_absent)
        is_new = key not in self._store.keys
        self._store.put(key, value.encode() if isinstance(value, str) else value, ttl)
        result = PutResult(key, self._store.revision, is_new)
        await self._process.travel()
        return result

    async def delete(self, key, *, if_revision=None) -> SimpleNamespace:
        await self._process.travel()
        self._check(key, if_revision, if_absent=False)
        deleted = self._store.delete(key)
        await self._process.travel()
        return SimpleNamespace(deleted=deleted)

    async def item(self, key) -> Item:
        items = [item async for item in self.list(key) if item.key == key]
        if not items:
            raise NotFound("", _PROBLEM)
        return items[0]

    async def pages(self, prefix, *, at=None):
        await self._process.travel()
        store = self._store
        if at is None:
            items = store.items(prefix)
        elif store.keeps_history:
            items = [store.item(KEY, entry) for entry in store.history if entry.revision <= at][-1:]
        else:
            raise NotKept("", _PROBLEM)
        page = Page(tuple(items), store.revision, "")
        await self._process.travel()
        yield page

    async def list(self, prefix):
        async for page in self.pages(prefix):
            for item in page.items:
                yield item

    def _check(self, key, if_revision, if_absent) -> None:
        entry = self._store.keys.get(key)
        if (if_absent and entry) or (if_revision and (entry is None or entry.revision != if_revision)):
            raise PreconditionFailed("", _PROBLEM)


class SimulatedPrefixReader(PrefixReader):
    """Only the watch is replaced. ``lags``: whether that watch silently brings no news."""

    def __init__(self, process: CloudctlProcess, lags: Callable[[], bool]) -> None:
        super().__init__(SimulatedClient(process), [PREFIX])
        self._process = process
        self._lags = lags

    async def wait_for_change(self, state: PrefixState, *, quiet_s: float, longest_s: float, is_news: object) -> int:
        history = self._process.store.history

        def has_news() -> bool:
            is_changed = history[-1].revision > state.revision
            return is_changed and not self._lags() and not self._process.is_cut_off()

        await self._process.until(has_news)
        return history[-1].revision
