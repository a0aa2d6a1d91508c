"""The versions of each key, with their size, and the order in which they are dropped."""

from __future__ import annotations

from collections.abc import Iterator
from itertools import islice

from msgspec import Struct

from minicloud.kv.history.groups import RetentionGroup, RetentionGroups
from minicloud.kv.history.versions import RevisionTime, Version
from minicloud.kv.ordered import OrderedRecords
from minicloud.kv.ranges import KeyRange
from minicloud.kv.records import Record

VERSION_OVERHEAD_BYTES = 200
"""Memory that a version needs besides its value and its note, in bytes."""

TRAIL_OVERHEAD_BYTES = 320
"""Memory that a trail needs besides its versions and two copies of its key, in bytes."""

_PAIR_BYTES = TRAIL_OVERHEAD_BYTES + 2 * VERSION_OVERHEAD_BYTES

_AGEING, _RESTING = "a", "n"
"""The two parts of ``Group.queue``. A trail rests if it has only the current value, for its note. That does not age."""

_DIGITS = 16

_BATCH = 32
"""How many trails are taken from a queue at once. Finding the head of a queue costs as much as dropping a version."""


class KeyHistory(Struct, frozen=True, gc=False):
    """The newest versions of a key, without a gap. A key has a trail only if that tells more than its record."""

    versions: tuple[Version, ...]
    """The oldest first. The last one is the present state."""
    group: RetentionGroup
    queued_at: int
    """Its place in ``Group.queue``. Writes do not update it, so ``_due`` may be later."""
    is_whole: bool
    """Whether the key was absent before the first version, as far back as ``Group.since``. If not, that time is unknown."""
    size_bytes: int


class KeyHistories:
    """The trails of all keys."""

    def __init__(self, groups: RetentionGroups) -> None:
        self.groups = groups
        self.by_key: OrderedRecords[KeyHistory] = OrderedRecords()
        self.bytes_used = 0

    def add(self, key: str, trail: KeyHistory | None, old: Record | None, version: Version) -> None:
        """Add the next version of a key. ``old`` is the permanent record that it replaces."""
        if trail is not None:
            self.set(key, trail, (*trail.versions, version), trail.is_whole)
        elif old is None:
            self.set(key, None, (version,), True)
        elif not (group := self.groups.of(key)).versions:
            _lose(group, version, is_whole=False)
        else:  # ``set`` and ``link`` are inlined for speed: one entry may delete MAX_DELETED_KEYS keys
            size = _PAIR_BYTES + 2 * _text_bytes(key) + len(old.value) + _text_bytes(version.note)
            revision, is_whole = version.revision, old.create_revision == old.revision
            self.by_key.put(key, KeyHistory((Version.of(old), version), group, revision, is_whole, size))
            group.queue.put(f"{_AGEING}{revision:016x}{key}", key)
            group.bytes_used += size
            self.bytes_used += size

    def set(self, key: str, old: KeyHistory | None, versions: tuple[Version, ...], is_whole: bool) -> None:
        """Replace the trail of a key by as many of these versions as its rule keeps."""
        group = self.groups.of(key)
        if len(versions) > group.versions + 1:
            versions, is_whole = versions[-group.versions - 1 :], False
        last = versions[-1]
        is_plain = len(versions) == 1 and last.value is not None and not last.note and is_whole == last.is_creation
        if is_plain or not group.versions:
            self._remove(key, old, last, is_whole)
            return
        if old is not None:
            self._unlink(key, old)
        self.link(key, group, versions, _due(versions), is_whole)

    def link(
        self, key: str, group: RetentionGroup, versions: tuple[Version, ...], queued_at: int, is_whole: bool
    ) -> None:
        """Add a trail as it is."""
        size = TRAIL_OVERHEAD_BYTES + 2 * _text_bytes(key) - len(versions[-1].value or b"")  # the store counts that
        for version in versions:
            size += bytes_of(version)
        trail = KeyHistory(versions, group, queued_at, is_whole, size)
        self.by_key.put(key, trail)
        group.queue.put(_place(key, trail), key)
        group.bytes_used += size
        self.bytes_used += size

    def _unlink(self, key: str, trail: KeyHistory) -> None:
        trail.group.queue.remove(_place(key, trail))
        trail.group.bytes_used -= trail.size_bytes
        self.bytes_used -= trail.size_bytes

    def _remove(self, key: str, trail: KeyHistory | None, last: Version, is_whole: bool) -> None:
        if trail is not None:
            self._unlink(key, trail)
            self.by_key.remove(key)
        _lose(self.groups.of(key), last, is_whole)

    def age(self, group: RetentionGroup, through: int, budget: int) -> int:
        """Drop the versions that were replaced up to that revision. Drop at most ``budget``, and return what is left of that."""
        while budget > 0 and (heads := _heads(group, _AGEING)) and heads[0][0] <= through:
            budget = self._drop_oldest(group, [head for head in heads if head[0] <= through], 0, budget)
        return budget

    def shrink(self, group: RetentionGroup, size_bytes: int, budget: int) -> int:
        """Like :meth:`age`, but drop the oldest versions and notes until the group has that size."""
        while budget > 0 and group.bytes_used > size_bytes:
            heads = sorted(_heads(group, _AGEING) + _heads(group, _RESTING))[:_BATCH]
            budget = self._drop_oldest(group, heads, size_bytes, budget)
        return budget

    def _drop_oldest(self, group: RetentionGroup, heads: list[tuple[int, str]], size_bytes: int, budget: int) -> int:
        """Drop a version from each of these trails. Stop early if one of them is due again before the next."""
        again = heads[-1]
        for head in heads:
            if head > again or budget <= 0 or group.bytes_used <= size_bytes:
                break
            queued_at, key = head
            trail = self.by_key.seek(key)
            assert trail is not None, "each key in a queue has a trail"
            versions, is_whole = trail.versions, trail.is_whole
            budget -= 1 + len(versions) // _BATCH  # the others are copied
            if len(versions) == 1 or (versions[-1].revision == queued_at and versions[-1].value is None):
                self._remove(key, trail, versions[-1], is_whole and len(versions) == 1)
                continue
            if _due(versions) == queued_at:
                versions, is_whole = versions[1:], False
            self.set(key, trail, versions, is_whole)
            if self.by_key.get(key) is not None:
                again = min(again, (_due(versions), key))
        return budget

    def free_in_steps(self) -> Iterator[None]:
        """Free the memory, a little at each step. Readers must be done with this object."""
        yield from self.by_key.free_in_steps()
        for group in self.groups.by_name.values():
            yield from group.queue.free_in_steps()


def _lose(group: RetentionGroup, last: Version, is_whole: bool) -> None:
    """A key is left without a trail. If it then seems never to have existed before, its group is no longer complete."""
    if last.revision > group.since.revision and (last.value is None or (last.is_creation and not is_whole)):
        group.since = RevisionTime(last.revision, last.time_ms)


def is_ageing(group: RetentionGroup) -> bool:
    """Return whether a group has anything that time will drop."""
    return bool(group.queue.count) and next(group.queue.items(KeyRange(_AGEING)), None) is not None


def bytes_of(version: Version) -> int:
    """Return the memory that an earlier version needs, in bytes."""
    return VERSION_OVERHEAD_BYTES + len(version.value or b"") + _text_bytes(version.note)


def _text_bytes(text: str) -> int:
    return len(text) if text.isascii() else 4 * len(text)


def _due(versions: tuple[Version, ...]) -> int:
    """Return the revision from which the oldest version ages: the one that has replaced it, or its own if none has."""
    return versions[len(versions) > 1].revision


def _place(key: str, trail: KeyHistory) -> str:
    first = trail.versions[0]
    rests = first.note and first.value is not None and len(trail.versions) == 1
    return f"{_RESTING if rests else _AGEING}{trail.queued_at:016x}{key}"


def _heads(group: RetentionGroup, part: str) -> list[tuple[int, str]]:
    """Return ``queued_at`` and the key of the first trails in one part of a queue."""
    return [(int(place[1 : 1 + _DIGITS], 16), key) for place, key in islice(group.queue.items(KeyRange(part)), _BATCH)]
