"""Reads the permanent keys of several prefixes at one revision, for ``run`` and ``settings``.

A key is *permanent* if it does not expire, has no lease, and is not a lock. A key is *lapsed* if
the program has read it as a permanent key, and it has since got a TTL or a lease. The keys in the
program's cache count as read. A lapse ends when the key is gone, even if another key of its name
follows. A lock, or a key that a Consul session holds, is never lapsed.

Each page of a listing shows one revision, but on a busy cluster, the next page shows a later
revision. To get a consistent state, the reader uses a watch to *replay* the changes that each
prefix has had between its own first page and the very last page. This works even if the cluster
keeps no history, and if the token may read only these prefixes. For example:

========  ===========================  ============================================
revision  what happens                 what the reader does
========  ===========================  ============================================
10                                     lists ``a/``, and gets the old ``a/x``
11        one write changes both keys
12                                     lists ``b/``, and gets the new ``b/x``
later                                  replays 11 and 12 for ``a/``: both are new
========  ===========================  ============================================

A simpler method would be to list the keys repeatedly until two listings agree. But that would never
finish while a key keeps changing, and it could miss a key that moves from one prefix to another and
back.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Collection, Mapping, Sequence
from contextlib import aclosing, suppress
from math import inf
from typing import NamedTuple

from attrs import define, evolve, field, frozen

from minicloud.client.api.keys import KeyMethods
from minicloud.client.errors import ClientError, Compacted, FailedAttempt, NotFound, Unavailable
from minicloud.client.results import Item, WatchEvent
from minicloud.client.session import session_of
from minicloud.client.streams.resuming import ResumingWatch, events_of
from minicloud.client.transports.interface import Signal

# The limit on the keys and values of one prefix together. They are meant to become environment
# variables, for which operating systems allow less than this.
MAX_PREFIX_BYTES = 8 * 1024 * 1024

MAX_ATTEMPTS = 3  # How many times a read is attempted. The loss of a node or a restore can interrupt its replay.

LAPSED_FAULT = "this setting now expires. Put it without a TTL or a lease, or delete it"

# Gets a key that has had an event, and its value if it now expires and is no lock, or else None.
NewsTest = Callable[[str, bytes | None], bool]


class SettingsId(NamedTuple):
    """The parts of a ``PrefixState.id``."""

    written_at: int
    key_count: int

    @classmethod
    def parse(cls, text: str) -> SettingsId | None:
        """Return None if the id is empty or malformed, as one from a stored key can be."""
        match = re.fullmatch(r"([0-9]{1,20}):([0-9]{1,20})", text)
        return cls(int(match[1]), int(match[2])) if match else None

    def __str__(self) -> str:
        return f"{self.written_at}:{self.key_count}"


@frozen
class PrefixState:
    """The permanent keys of some prefixes, as they were at ``revision``."""

    # Maps each prefix to its keys and values. The keys include the prefix.
    values: Mapping[str, Mapping[str, bytes]] = field(repr=False)
    revision: int
    written_at: int  # The highest revision at which one of these keys was written.
    # The keys that were left out because they are not permanent. A cache does not keep them.
    temporary_keys: frozenset[str] = field(default=frozenset(), eq=False, repr=False)
    # Those of them that are no locks. A value is empty unless the reader has ``keeps_expiring``.
    expiring: Mapping[str, bytes] = field(factory=dict, eq=False, repr=False)
    # Those of them that are lapsed, each with the last permanent value that the program has read.
    lapsed: Mapping[str, bytes] = field(factory=dict, eq=False, repr=False)

    @property
    def id(self) -> str:
        """An id that reveals nothing about the values.

        It is ``written_at`` and the number of keys, as in ``14:3``. If two states of the same
        prefixes have the same id, they have the same keys and values. That is because a write
        raises ``written_at``, and a delete lowers the number of keys. Equal states can still have
        different ids, because an undo writes the old values at a new revision.
        """
        return str(SettingsId(self.written_at, sum(map(len, self.values.values()))))

    def has_keys_of(self, other: PrefixState) -> bool:
        """Return whether both states have the same permanent values, and the same lapsed keys."""
        return self.values == other.values and self.lapsed.keys() == other.lapsed.keys()

    def permanent_or_lapsed(self) -> dict[str, bytes]:
        return {**self.lapsed, **{key: value for values in self.values.values() for key, value in values.items()}}

    def values_with_lapsed(self, keys: Collection[str]) -> dict[str, dict[str, bytes]]:
        """Return ``values`` as if these lapsed keys had stayed permanent."""
        return {
            prefix: {**values, **{key: self.lapsed[key] for key in keys if key.startswith(prefix)}}
            for prefix, values in self.values.items()
        }


def revision_of_change(state: PrefixState, before: PrefixState | None) -> int:
    """A listing does not show when a key was deleted.

    So after a delete, return the revision at which the keys were read.
    """
    if before is not None and not state.has_keys_of(before) and state.written_at <= before.revision:
        return state.revision
    return state.written_at or state.revision


@define
class PermanentKeys:
    """The keys of one prefix that neither expire nor are locks."""

    values: dict[str, bytes] = field(factory=dict)
    listed_at: int = 0  # The revision at which the first page of this prefix was listed.
    written_at: int = 0
    temporary_keys: set[str] = field(factory=set)
    expiring: dict[str, bytes] = field(factory=dict)
    keeps_expiring: bool = False
    created_at: dict[str, int] = field(factory=dict)  # Complete only after a listing by pages.
    leased_at: dict[str, int] = field(factory=dict)  # The revision of each key that has a lease.

    def take(self, news: Item | WatchEvent) -> bool:
        """Apply a listed key or a watch event to ``values``, and return whether they changed."""
        self._note_revisions(news)
        is_temporary = any(news.document.get(name) for name in ("expires_in", "lease", "lock"))
        if news.value is not None and is_temporary and not news.document.get("lock"):
            self.expiring[news.key] = news.value if self.keeps_expiring else b""
        else:
            self.expiring.pop(news.key, None)
        if news.value is not None and is_temporary:
            self.temporary_keys.add(news.key)
        else:
            self.temporary_keys.discard(news.key)
        if news.value is None or is_temporary:
            return self.values.pop(news.key, None) is not None
        is_changed = self.values.get(news.key) != news.value
        self.values[news.key] = news.value
        self.written_at = max(self.written_at, news.revision)
        return is_changed

    def _note_revisions(self, news: Item | WatchEvent) -> None:
        if news.value is None:
            self.created_at.pop(news.key, None)
        elif isinstance(news, Item):
            self.created_at[news.key] = news.create_revision
        elif news.previous_revision is None:
            self.created_at[news.key] = news.revision
        if news.value is not None and news.document.get("lease"):
            self.leased_at[news.key] = news.revision
        else:
            self.leased_at.pop(news.key, None)


@define
class _Burst:
    """Counts the changes that the watches report during one call of ``wait_for_change``."""

    count: int = 0
    revision: int = 0  # The revision of the newest change.
    needs_read: bool = False  # Whether the keys must be read again, even without a change.
    noted: Signal = field(factory=Signal)

    def note_change(self, revision: int) -> None:
        self.count += 1
        self.revision = max(self.revision, revision)
        self.noted.notify()

    def ask_for_read(self) -> None:
        self.needs_read = True
        self.noted.notify()

    def has_begun(self) -> bool:
        return self.count > 0 or self.needs_read


class PrefixReader:
    def __init__(self, keys: KeyMethods, prefixes: Sequence[str], *, keeps_expiring: bool = False) -> None:
        """``keeps_expiring``: also keep the values that expire. Their size has no limit."""
        self._keys = keys
        self._keeps_expiring = keeps_expiring
        self._transport = session_of(keys).transport
        self.prefixes = prefixes

    async def read(self, before: PrefixState | None = None) -> PrefixState:
        """``before`` is what the running program has last read. Without it, no key is lapsed.

        Raises ClientError.
        """
        for _ in range(MAX_ATTEMPTS - 1):
            with suppress(_ReadCutOff):
                return await self._read_once(before)
        try:
            return await self._read_once(before)
        except _ReadCutOff as error:
            raise Unavailable((error.attempt,), timed_out=False) from None

    async def read_first(self, cached: PrefixState | None, warn: Callable[[str], object]) -> PrefixState:
        """Read for a start, which counts the keys in its cache as read before. Raises ClientError.

        Finding the lapsed keys takes an extra read, whose failure must not prevent the start. In
        that case, no key is lapsed, and ``warn`` gets a sentence.
        """
        state = await self.read()
        if cached is None or not (suspects := state.expiring.keys() & cached.permanent_or_lapsed().keys()):
            return state
        try:
            return await self.read(before=cached)
        except ClientError as error:
            keys = ", ".join(map(repr, sorted(suspects)))
            warn(f"Starting without {keys}, because the check for cached settings that now expire failed: {error}")
            return state

    async def read_at(self, revision: int) -> PrefixState:
        """Return an earlier state from the history. Raises NotKept, or another ClientError."""
        found = {prefix: PermanentKeys() for prefix in self.prefixes}
        for prefix, keys in found.items():
            await self._list(prefix, keys, at=revision)
        return _state_of(found, revision)

    async def _read_once(self, before: PrefixState | None) -> PrefixState:
        found = {prefix: PermanentKeys(keeps_expiring=self._keeps_expiring) for prefix in self.prefixes}
        revision = max([await self._list(prefix, keys) for prefix, keys in found.items()])
        for prefix, keys in found.items():
            if keys.listed_at < revision:
                await self._replay(prefix, keys, until=revision)
        lapsed: dict[str, bytes] = {}
        if before is not None:
            for prefix, keys in found.items():
                lapsed |= await self._lapsed(prefix, keys, before)
        return evolve(_state_of(found, revision), lapsed=lapsed)

    async def _lapsed(self, prefix: str, keys: PermanentKeys, before: PrefixState) -> dict[str, bytes]:
        known = before.permanent_or_lapsed()
        lapsed = {key for key in keys.expiring.keys() & known.keys() if keys.created_at[key] <= before.revision}
        if not lapsed.isdisjoint(keys.leased_at):  # Only the list of locks tells a Consul session from another lease.
            lapsed -= {lock.key async for lock in self._keys.locks(prefix) if lock.lease is not None}
            for key in sorted((lapsed & keys.leased_at.keys()) - before.lapsed.keys()):
                await self._check_unchanged(key, keys.leased_at[key])
        return {key: known[key] for key in lapsed}

    async def _check_unchanged(self, key: str, revision: int) -> None:
        """A session may have released the key just before the list of locks. Raises _ReadCutOff."""
        with suppress(NotFound):
            if await self._keys.head(key) == revision:
                return
        raise _ReadCutOff(FailedAttempt("", f"{key!r} has a lease, and keeps changing"))

    async def _list(self, prefix: str, keys: PermanentKeys, *, at: int | None = None) -> int:
        """List the prefix into ``keys``, and return the revision of the last page."""
        revisions = []
        size_bytes = 0
        async with aclosing(self._keys.pages(prefix, at=at)) as pages:
            async for page in pages:
                revisions.append(page.revision)
                for item in page.items:
                    if keys.take(item):
                        size_bytes += len(item.key) + item.size_bytes
                    if size_bytes > MAX_PREFIX_BYTES:
                        limit = f"{MAX_PREFIX_BYTES // 2**20} MiB"
                        raise ClientError(f"With {item.key!r}, the settings under {prefix!r} have more than {limit}.")
        keys.listed_at = min(revisions)
        return max(revisions)

    async def _replay(self, prefix: str, keys: PermanentKeys, *, until: int) -> None:
        """Apply the changes up to the revision ``until`` to ``keys``. Raises _ReadCutOff."""
        watch = self._watch(prefix, after=keys.listed_at)
        watch.on_trouble = watch.close  # By itself, it would wait for the cluster without a limit.
        server = ""
        try:
            async with aclosing(watch.batches()) as batches:
                async for batch in batches:
                    server = batch.stream.server
                    for event in events_of(batch):
                        if event.revision > until:
                            return
                        keys.take(event)
                    # The watch sets ``current_at`` at its first heartbeat. By then, the node has
                    # sent all changes that were made before the watch started, so the replay is
                    # complete.
                    if watch.current_at > -inf:
                        return
        except Compacted as error:
            raise _ReadCutOff(FailedAttempt(error.server, str(error))) from None
        raise _ReadCutOff(FailedAttempt(server, watch.trouble.removeprefix(f"{server}: ")))

    async def wait_for_change(
        self, state: PrefixState, *, quiet_s: float, longest_s: float, is_news: NewsTest = lambda key, value: False
    ) -> int:
        """Wait until a key changes or a watch fails, and then for ``quiet_s`` without a change.

        If keys keep changing, stop after about ``longest_s``. Return the revision of the last
        change, or 0 if a watch has failed before any change arrived; the next ``read`` then reports
        the cause. The end of a lapsed key is a change. Any other event that changes no permanent
        key ends the wait only if ``is_news`` says so, and does not count as a change.
        """
        burst = _Burst()
        watches = {prefix: self._watch(prefix, after=state.revision) for prefix in state.values}
        cancels = [
            self._transport.start(_follow(watch, state.values[prefix], state.lapsed, burst, is_news))
            for prefix, watch in watches.items()
        ]
        try:
            await self._transport.wait(burst.noted, burst.has_begun, inf)
            deadline = self._transport.now() + longest_s
            while await self._goes_on(burst, quiet_s) and self._transport.now() < deadline:
                pass
        finally:
            for watch in watches.values():
                watch.close()
            for cancel in cancels:
                cancel()
        return burst.revision

    async def _goes_on(self, burst: _Burst, quiet_s: float) -> bool:
        count = burst.count
        return await self._transport.wait(burst.noted, lambda: burst.count > count, quiet_s)

    def _watch(self, prefix: str, *, after: int) -> ResumingWatch:
        return ResumingWatch(session_of(self._keys), {"prefix": prefix}, initial=False, after=after, is_timed=True)


@define(eq=False)
class _ReadCutOff(Exception):
    attempt: FailedAttempt


def _state_of(found: Mapping[str, PermanentKeys], revision: int) -> PrefixState:
    return PrefixState(
        values={prefix: keys.values for prefix, keys in found.items()},
        revision=revision,
        written_at=max(keys.written_at for keys in found.values()),
        temporary_keys=frozenset(key for keys in found.values() for key in keys.temporary_keys),
        expiring={key: value for keys in found.values() for key, value in keys.expiring.items()},
    )


async def _follow(
    watch: ResumingWatch, values: Mapping[str, bytes], lapsed: Collection[str], burst: _Burst, is_news: NewsTest
) -> None:
    """Record each change in ``burst``, until the watch closes or fails."""
    keys = PermanentKeys(dict(values))
    watch.on_trouble = burst.ask_for_read
    try:
        async with aclosing(watch.batches()) as batches:
            async for batch in batches:
                for event in events_of(batch):
                    if keys.take(event) or (event.key in lapsed and event.value is None):
                        burst.note_change(event.revision)
                    elif is_news(event.key, event.value if event.key in keys.expiring else None):
                        burst.ask_for_read()
    except Exception as error:
        burst.ask_for_read()
        if not isinstance(error, ClientError):
            raise
