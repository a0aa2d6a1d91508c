"""The past of the keys: their earlier values, and who wrote them when and why.

The past covers only permanent values. A key that expires or is held counts as absent. Like the rest of the store, it follows from the
log alone: the leader logs the time, the author, the limit and the passing of time, see ``commands.Stamped``.

What is dropped is never guessed. Each key keeps its newest versions without a gap (:mod:`minicloud.kv.history.key_histories`).
When the last trace of a deleted key goes, its group records that it is complete only from there on
(:mod:`minicloud.kv.history.groups`).
:mod:`minicloud.kv.history.reads` answers questions from these two facts.
"""

from __future__ import annotations

from collections.abc import Iterator
from itertools import islice
from operator import attrgetter

from attrs import frozen
from msgspec.structs import replace

from minicloud.kv.commands import MAX_DELETED_KEYS, CompactHistory, Forget, HistoryCommand, RemoveRule, SetRule, Stamped
from minicloud.kv.history.age_clock import AgeClock
from minicloud.kv.history.groups import MAX_RULES, RetentionGroups
from minicloud.kv.history.key_histories import VERSION_OVERHEAD_BYTES, KeyHistories, KeyHistory, bytes_of, is_ageing
from minicloud.kv.history.versions import (
    DEFAULT_RULE,
    Forgetting,
    HistoryHead,
    PendingPurge,
    RetentionRule,
    RevisionTime,
    Version,
    VersionKind,
)
from minicloud.kv.outcomes import HistoryDone, TooMany
from minicloud.kv.ranges import KeyRange
from minicloud.kv.records import Author, Record, author_of, is_permanent
from minicloud.kv.views import FrozenHistory

MAX_HISTORY_BYTES = 256 * 1024 * 1024
"""Highest limit on the size of the past. Each snapshot contains the past, and a restart loads it."""

SLACK_SHARE = 4096
"""The largest group loses 1/SLACK_SHARE of the limit at a time, so that not each write has to look for that group."""

MAX_STEP_VERSIONS = 2500
"""Limit on the versions that one CompactHistory handles. That takes about 20 ms."""

MIN_STEP_VERSIONS = 200
"""A write may drop this many versions to make room, plus one for each key that it changes. A CompactHistory does the rest."""

MAX_SWEEPS = 100
"""Limit on the changes of rules and the Forgets that are unfinished."""

MAX_FORGETTINGS = 1000
"""How many of the newest Forgets stay on record."""

_bytes_used = attrgetter("bytes_used")


@frozen
class Usage:
    """What a group of keys has of the past."""

    prefix: str | None
    """See ``Group.prefix``."""
    keys: int
    bytes_used: int
    complete_since: RevisionTime


class StoreHistory:
    """The past of a store."""

    def __init__(self) -> None:
        self.author: Author | None = None
        """For the records that are written now. None until the past is switched on: until then, records have no author."""
        self.time_ms = 0
        """Like ``author``."""
        self._stamp: tuple[int, str | None, str] = (0, None, "")
        """The time, the author and the note of the newest Stamped."""
        self._note = ""
        self.limit_bytes = MAX_HISTORY_BYTES
        self.trails = KeyHistories(RetentionGroups(RevisionTime(0, 0)))
        self._clock = AgeClock()
        self.sweeps: list[PendingPurge] = []
        self.forgettings: list[Forgetting] = []
        """The oldest first."""
        self.forgotten_index = 0
        """Index of the entry that completed the newest Forget. Snapshots before it, and the log up to it, have what was forgotten."""
        self._is_ageing = False
        """Whether the last CompactHistory has left old versions. Only a hint for the leader: snapshots do not have it."""

    @property
    def is_on(self) -> bool:
        """Whether the store has ever had a rule."""
        return self.author is not None

    @property
    def is_stamped(self) -> bool:
        """Whether the store has ever applied a Stamped. If so, all members understand format 6."""
        return self._stamp[0] > 0

    @property
    def bytes_used(self) -> int:
        """The memory that the past needs, in bytes."""
        return self.trails.bytes_used

    @property
    def rules(self) -> list[RetentionRule]:
        """The rules, in the order of their prefixes."""
        return sorted(self.trails.groups.rules.values(), key=attrgetter("prefix"))

    def usage(self) -> list[Usage]:
        """Return the groups that have versions, the largest first."""
        groups = sorted(filter(_bytes_used, self.trails.groups.by_name.values()), key=_bytes_used, reverse=True)
        return [Usage(group.prefix, group.queue.count, group.bytes_used, group.since) for group in groups]

    @property
    def has_work(self) -> bool:
        """Whether a CompactHistory is needed now."""
        return bool(self.sweeps) or self._is_ageing or self.trails.bytes_used > self.limit_bytes

    @property
    def shortest_age_ms(self) -> int | None:
        """The shortest ``Rule.age_ms`` that applies to any version; None if no version ages."""
        return min((group.age_ms for group in self.trails.groups.by_name.values() if is_ageing(group)), default=None)

    # Called by the store

    def found(self) -> None:
        """Keep the past of a new cluster."""
        self._begin(RevisionTime(0, 0), [DEFAULT_RULE])

    def begin_anew(self, index: int, revision: int) -> Iterator[None]:
        """Keep only the rules, because all keys were replaced at that revision. Return the steps that free the old versions."""
        old = self.trails
        if any(sweep.forgets_at for sweep in self.sweeps):
            self.forgotten_index = index
        self.sweeps = []
        self._begin(RevisionTime(revision, self._stamp[0]), self.rules)
        return old.free_in_steps()

    def recover(self, revision: int, time_ms: int) -> None:
        """Like :meth:`begin_anew`, for ``cloudctl recover``. It replaces all files, so there is nothing to clear."""
        self._stamp = time_ms, None, ""
        if self.is_on:
            self.begin_anew(0, revision)
        self.forgotten_index = 0

    def _begin(self, base: RevisionTime, rules: list[RetentionRule]) -> None:
        self.trails = KeyHistories(RetentionGroups(base))
        for rule in rules:
            self.trails.groups.set_rule(rule)
        self._sign()

    def stamp(self, revision: int, stamped: Stamped) -> None:
        """Take the time, the author and the note for this entry and the next ones."""
        self._stamp = stamped.time_ms, stamped.by, stamped.note
        self.limit_bytes = stamped.limit_bytes or self.limit_bytes
        if self.author is not None:
            self._sign()
            if stamped.elapsed_ms:
                self._clock.advance(revision, stamped.elapsed_ms)

    def _sign(self) -> None:
        self.time_ms, by, self._note = self._stamp
        self.author = author_of(by)

    def change(self, revision: int, key: str, old: Record | None, new: Record | None) -> None:
        """Record the only change of a log entry. The past must be on."""
        self._change(revision, key, self.trails.by_key.seek(key), old, new)
        self._shrink(MIN_STEP_VERSIONS)

    def put(self, revision: int, key: str, old: Record | None, new: Record) -> None:
        """Like :meth:`change`, but faster. Neither record may have a ttl or extras."""
        trails = self.trails
        if old is None:
            if self._note or trails.by_key.get(key) is not None:  # otherwise the record tells it all
                self.change(revision, key, old, new)
            return
        block = trails.by_key.block_of(key)
        if (trail := block.get(key)) is None or self._note or self.sweeps or (count := len(trail.versions)) < 2:
            self._change(revision, key, trail, old, new)
        else:  # The common case, for speed: a plain value follows others. The trail keeps its group and its place.
            versions, group, growth = trail.versions, trail.group, len(old.value)
            if count <= group.versions:
                growth, is_whole = growth + VERSION_OVERHEAD_BYTES, trail.is_whole
            else:
                oldest, versions, is_whole = versions[0], versions[1:], False
                growth -= bytes_of(oldest) - VERSION_OVERHEAD_BYTES if oldest.note else len(oldest.value or b"")
            versions += (Version(revision, new.time_ms, new.value, new.create_revision, new.version, self._stamp[1]),)
            block[key] = KeyHistory(versions, group, trail.queued_at, is_whole, trail.size_bytes + growth)
            if not growth:
                return
            group.bytes_used += growth
            trails.bytes_used += growth
        if trails.bytes_used > self.limit_bytes:
            self._shrink(MIN_STEP_VERSIONS)

    def change_together(self, revision: int, changes: list[tuple[str, Record | None, Record | None]]) -> None:
        """Record all changes of a log entry: keys with their old and new records. The entry must have an ``author`` of its own."""
        assert self.author is not None, "the past is on"
        changes = [each for each in changes if (is_permanent(each[1]) or is_permanent(each[2])) and each[1] != each[2]]
        self.author.keys = len(changes) or 1
        deleted, seek = self._gone(revision, "delete"), self.trails.by_key.seek
        for key, old, new in changes:
            if new is None:  # All deleted keys share one version.
                self.trails.add(key, seek(key), old, deleted)
            else:
                self._change(revision, key, seek(key), old, new)
        self._sign()
        self._shrink(min(MIN_STEP_VERSIONS + len(changes), MAX_DELETED_KEYS))

    def _change(
        self, revision: int, key: str, trail: KeyHistory | None, old: Record | None, new: Record | None
    ) -> None:
        if old is not None and not is_permanent(old):
            old = None
        if new is not None and is_permanent(new):
            if trail is None and new.create_revision != revision and not self.trails.groups.of(key).versions:
                return  # the record tells that the time before it is unknown
            if trail is None and new.create_revision == revision and old is None and not self._note:
                return  # the record tells it all
            self.trails.add(key, trail, old, Version.of(new, self._note))
        elif old is not None:
            self.trails.add(key, trail, old, self._gone(revision, "delete" if new is None else "expiring"))

    def _gone(self, revision: int, kind: VersionKind) -> Version:
        assert self.author is not None, "the past is on"
        return Version(revision, self.time_ms, None, 0, 0, self.author.name, self.author.keys, self._note, 0, kind)

    def _shrink(self, budget: int) -> None:
        """While the past is too large, the largest group loses its oldest versions."""
        trails = self.trails
        while budget > 0 and trails.bytes_used > self.limit_bytes:
            largest = max(trails.groups.by_name.values(), key=_bytes_used)
            budget = trails.shrink(largest, max(0, largest.bytes_used - 1 - self.limit_bytes // SLACK_SHARE), budget)

    # Commands

    def apply(self, index: int, revision: int, command: HistoryCommand) -> HistoryDone | TooMany:
        """Apply a command, and do the first step of its work."""
        rules, changed = self.trails.groups.rules, True
        if len(self.sweeps) >= MAX_SWEEPS and not isinstance(command, CompactHistory):
            return TooMany("unfinished changes of the history", MAX_SWEEPS)
        if isinstance(command, SetRule):
            if len(rules) >= MAX_RULES and command.prefix not in rules:
                return TooMany("history rules", MAX_RULES)
            changed = self._set_rule(revision, RetentionRule(command.prefix, command.versions, command.age_ms))
        elif isinstance(command, RemoveRule):
            if changed := command.prefix in rules:
                self.trails.groups.remove_rule(command.prefix)
                self.sweeps.append(PendingPurge(command.prefix))
        elif isinstance(command, Forget):
            self._forget(index, revision, command)
        self._tidy(index)
        return HistoryDone(revision, changed, more=bool(self.sweeps))

    def _set_rule(self, revision: int, rule: RetentionRule) -> bool:
        if not self.is_on:
            self._begin(RevisionTime(revision, self._stamp[0]), [])
        if self.trails.groups.rules.get(rule.prefix) == rule:
            return False
        self.trails.groups.set_rule(rule)
        self.sweeps.append(PendingPurge(rule.prefix))
        return True

    def _forget(self, index: int, revision: int, command: Forget) -> None:
        self.forgettings.append(Forgetting(command.name, command.is_prefix, revision, *self._stamp[:2]))
        del self.forgettings[:-MAX_FORGETTINGS]
        if command.is_prefix:
            self.sweeps.append(PendingPurge(command.name, revision))
            return
        if (trail := self.trails.by_key.get(command.name)) is not None:
            self._sweep_key(command.name, trail, revision)
        self.forgotten_index = index

    def _tidy(self, index: int) -> None:
        budget = MAX_STEP_VERSIONS
        while self.sweeps and budget > 0:
            budget = self._sweep(index, budget)
        if self.sweeps:
            return  # some keys may still be in the group of another rule
        self.trails.groups.retire()
        for group in list(self.trails.groups.by_name.values()):
            if group.bytes_used:
                budget = self.trails.age(group, self._clock.aged(group.age_ms), budget)
        self._is_ageing = budget <= 0
        self._shrink(budget)

    def _sweep(self, index: int, budget: int) -> int:
        """Go on with the oldest sweep, and return what is left of the budget."""
        sweep = self.sweeps[0]
        for key, trail in list(islice(self.trails.by_key.items(KeyRange(sweep.prefix, after=sweep.after)), budget)):
            self._sweep_key(key, trail, sweep.forgets_at)
            budget -= len(trail.versions)
            if budget <= 0:
                self.sweeps[0] = replace(sweep, after=key)
                return 0
        del self.sweeps[0]
        if sweep.forgets_at:
            self.forgotten_index = index
        return budget

    def _sweep_key(self, key: str, trail: KeyHistory, forgets_at: int) -> None:
        """Apply a key's rule. Of the versions up to ``forgets_at``, keep only the last, without its note."""
        versions, is_whole = trail.versions, trail.is_whole
        if count := sum(version.revision <= forgets_at for version in versions):
            versions, is_whole = (replace(versions[count - 1], note=""), *versions[count:]), is_whole and count == 1
        self.trails.set(key, trail, versions, is_whole)

    # Snapshots

    def freeze(self) -> FrozenHistory | None:
        """Return the past as it is now. Return None if there is nothing to say: older formats cannot hold even an empty past."""
        if not (self.is_on or self._stamp[0] or self.forgettings):
            return None
        groups = self.trails.groups
        head = HistoryHead(
            *self._stamp,
            self.limit_bytes,
            tuple(self.rules),
            groups.base if self.is_on else None,
            tuple((group.name, group.since) for group in groups.by_name.values()),
            tuple(self._clock.marks),
            tuple(self.sweeps),
            tuple(self.forgettings),
            self.forgotten_index,
        )
        return FrozenHistory(head, self.trails.by_key.count, self.trails.by_key.freeze()[::-1])

    def load(self, head: HistoryHead) -> None:
        """Take the head of a snapshot."""
        self._stamp, self.limit_bytes = (head.time_ms, head.by, head.note), head.limit_bytes
        self._clock, self.sweeps = AgeClock(head.marks), list(head.sweeps)
        self.forgettings, self.forgotten_index = list(head.forgettings), head.forgotten_index
        if head.base is not None:
            self.trails = KeyHistories(RetentionGroups(head.base, head.rules, head.groups))
            self._sign()
