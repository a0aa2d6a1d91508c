"""A second implementation of the history, and the comparison of a store with it.

The model never drops a version. Next to all of them, it has those that the rules promise. A store works in steps, so it may have more
than these for a while. Whatever it answers must be true, and it must answer whatever is promised.

From format 7 on, a key that has had more versions than its rule keeps is promised none of its earlier repeats. In return, repeats do not
count against the rule, so it is promised the same different values as if they had never been written.
"""

from __future__ import annotations

from collections.abc import Iterable
from itertools import pairwise
from math import inf
from random import Random
from typing import TYPE_CHECKING

from attrs import frozen
from msgspec.structs import replace

from minicloud.kv.commands import REPEATS_FORMAT, Forget, HistoryCommand, RemoveRule, SetRule, Stamped
from minicloud.kv.history import listing, recording
from minicloud.kv.history import reads as history_reads
from minicloud.kv.history.reads import NotKept
from minicloud.kv.history.revision_keys import keys_of_revisions
from minicloud.kv.history.versions import Forgetting, RetentionRule, Version
from minicloud.kv.outcomes import Conflict, HistoryDone, Outcome
from minicloud.kv.ranges import KeyRange
from minicloud.kv.records import Author, Record, extras_of
from minicloud.kv.store import Store
from tests.sim.undo_model import check_some_undo
from tests.sim.violation import Violation
from tests.support.stores import finish

if TYPE_CHECKING:
    from tests.sim.model import Model

AMPLE_BYTES = 1024 * 1024
"""With a lower limit, the model promises only the present. Unit tests check who loses what."""

Versions = dict[str, tuple[Version, ...]]


def is_kept(record: Record | None) -> bool:
    """Return whether the history covers a record."""
    return record is not None and record.ttl_ms == 0 == extras_of(record).lease


@frozen
class HistoryState:
    """The history after one entry."""

    rules: dict[str, RetentionRule]
    versions: Versions
    """All versions since the last restore, the oldest first."""
    promised: Versions
    begins: int
    """The revision of the last restore."""
    complete_since: int
    """From this revision on, nothing may be unknown."""
    forgettings: tuple[Forgetting, ...]
    drops_repeats: bool = False

    def rule_of(self, key: str) -> RetentionRule:
        """Return the rule with the longest prefix."""
        matching = [rule for prefix, rule in self.rules.items() if key.startswith(prefix)]
        return max(matching, key=lambda rule: len(rule.prefix), default=RetentionRule("", 0, 0))

    def forgotten_through(self, key: str) -> int:
        """Return the revision of the newest Forget of a key, or 0."""
        return max([0, *(each.revision for each in self.forgettings if covers(each, key))])


def repeats_in(versions: tuple[Version, ...]) -> set[int]:
    """Return the revisions of the versions that have the same value and flags as the one before."""
    return {
        version.revision
        for before, version in pairwise(versions)
        if version.value is not None and (version.value, version.flags) == (before.value, before.flags)
    }


def covers(forget: Forget | Forgetting, key: str) -> bool:
    """Return whether a Forget concerns a key."""
    return key[: len(forget.name) if forget.is_prefix else None] == forget.name


class HistoryModel:
    """The history after each entry."""

    def __init__(self) -> None:
        self.states = [HistoryState({}, {}, {}, 0, 0, ())]
        self.is_on = False
        self.format = 0
        self.time_ms = 0
        self.author: Author | None = None
        """For the records of the current entry."""
        self.rules: dict[str, RetentionRule] = {}
        self.highest_time_ms = 0
        self.have_times_fallen = False
        """Whether any entry has an earlier time than an entry before it."""
        self._stamp = Stamped(None, 0)
        self._limit_bytes = recording.MAX_HISTORY_BYTES
        self._clock_ms = 0
        self._written_ms: dict[int, int] = {}
        """For each revision, the first reading of the clock at or after it."""
        self._unread: list[int] = []
        self._versions: Versions = {}
        self._promised: Versions = {}
        self._begins = self._complete_since = 0
        self._forgettings: tuple[Forgetting, ...] = ()
        self._is_compacted = False

    def enable(self) -> None:
        """Begin as a new cluster."""
        self.is_on, self.rules = True, {"": RetentionRule("", 10, 30 * 86_400_000)}

    def begin_entry(self, revision: int, stamped: Stamped | None) -> None:
        """Call this before the entry's command is applied."""
        self._unread.append(revision)
        if stamped is not None:
            self._stamp = stamped
            self.have_times_fallen |= stamped.time_ms < self.highest_time_ms
            self.highest_time_ms = max(self.highest_time_ms, stamped.time_ms)
            self._limit_bytes = stamped.limit_bytes or self._limit_bytes
            self.format = max(self.format, stamped.format)
            if stamped.elapsed_ms and self.is_on:
                self._clock_ms += stamped.elapsed_ms
                self._written_ms |= dict.fromkeys(self._unread, self._clock_ms)
                self._unread = []
        if self.is_on:
            self.time_ms, self.author = self._stamp.time_ms, Author(self._stamp.by)

    def apply(self, revision: int, command: HistoryCommand) -> bool:
        """Apply a command, and return ``HistoryDone.changed``."""
        self._is_compacted, before = True, self.rules
        match command:
            case SetRule(prefix, versions, age_ms):
                self.is_on, self.rules = True, before | {prefix: RetentionRule(prefix, versions, age_ms)}
            case RemoveRule(prefix):
                self.rules = {name: rule for name, rule in before.items() if name != prefix}
            case Forget(name, is_prefix):
                self._forgettings += (Forgetting(name, is_prefix, revision, self._stamp.time_ms, self._stamp.by),)
                for key in [key for key in self._promised if covers(command, key)]:
                    self._promise(key, [replace(each, note="") for each in self._promised[key][-1:]], is_lost=True)
        return self.rules != before or not isinstance(command, SetRule | RemoveRule)

    def restore(self, revision: int, records: dict[str, Record]) -> None:
        """Begin anew with these keys."""
        self._versions = {key: (_version(record),) for key, record in records.items() if is_kept(record)}
        self._promised, self._begins, self._complete_since = dict(self._versions), revision, revision
        self._unread.append(revision)

    def end_entry(self, revision: int, changes: Iterable[tuple[str, Record | None, Record | None]]) -> None:
        """Record the keys that the entry has changed, with their old and new records."""
        changes = [(key, old, new) for key, old, new in changes if is_kept(old) or is_kept(new)]
        stamp, was_on = self._stamp, self.author is not None
        if was_on and changes:
            self.author.keys = len(changes)
        for key, _old, new in changes:
            note = stamp.note if was_on else ""
            if was_on and is_kept(new):
                new.author.keys = len(changes)
                note = note if new.author.name == stamp.by else ""
            kind = "delete" if new is None else "expiring"
            gone = Version(revision, self.time_ms, None, 0, 0, stamp.by, len(changes), stamp.note, 0, kind)
            version = _version(new, note) if is_kept(new) else gone
            self._versions[key] = (*self._versions.get(key, ()), version)
            self._promised[key] = (*self._promised.get(key, ()), version)
        if not was_on:
            self._complete_since = revision
        state = HistoryState(self.rules, {}, {}, 0, 0, ())
        for key, versions in self._promised.items():
            rule = state.rule_of(key)
            if not rule.versions or not was_on or self._limit_bytes < AMPLE_BYTES:
                self._promise(key, [replace(each, note="") for each in versions[-1:] if each.value is not None], True)
            else:
                self._limit_versions(key, rule)
                if self._is_compacted:
                    self._age(key, rule)
        self._is_compacted = False
        self.states.append(
            HistoryState(
                self.rules,
                dict(self._versions),
                dict(self._promised),
                self._begins,
                self._complete_since,
                self._forgettings,
                drops_repeats=self.format >= REPEATS_FORMAT,
            )
        )

    def author_of_released(self, held: Record) -> Author | None:
        """Return the author of a key that outlasts its session."""
        if self.author is None or self.format < REPEATS_FORMAT:
            return self.author
        return Author(held.author and held.author.name)

    def _limit_versions(self, key: str, rule: RetentionRule) -> None:
        true = self._versions[key]
        versions = self._promised[key]
        most = rule.versions + 1
        if len(true) <= most or not versions:
            return
        if self.format >= REPEATS_FORMAT:
            repeats = repeats_in(true)
            versions = (*(each for each in versions[:-1] if each.revision not in repeats), versions[-1])
            if versions[-1].revision in repeats:
                most += 1
        # The store may still have had versions that were no longer promised, and drop them now.
        is_full = true[0].revision < versions[0].revision and len(versions) > rule.versions
        self._promise(key, versions[-most:], is_full)

    def is_old(self, version: Version, rule: RetentionRule) -> bool:
        """Return whether the log says that a version has reached the age of a rule."""
        written_ms = self._written_ms.get(version.revision)
        return written_ms is not None and written_ms + rule.age_ms <= self._clock_ms

    def _age(self, key: str, rule: RetentionRule) -> None:
        versions = self._promised[key]
        if versions and (old := [each for each in self._versions[key] if self.is_old(each, rule)]):
            rest = [each for each in versions if each.revision >= old[-1].revision]
            is_deleted_long_ago = rest[-1].revision == old[-1].revision and rest[-1].value is None
            self._promise(key, () if is_deleted_long_ago else rest)
            self._complete_since = max(self._complete_since, old[-1].revision)

    def _promise(self, key: str, versions: Iterable[Version], is_lost: bool = False) -> None:
        before, versions = self._promised[key], tuple(versions)
        self._promised[key] = versions
        if before and (is_lost or not versions or versions[0].revision > before[0].revision):
            self._complete_since = max(self._complete_since, (versions or before[-1:])[0].revision)


def _version(record: Record, note: str = "") -> Version:
    by, keys = (None, 0) if record.author is None else (record.author.name, record.author.keys)
    numbers = record.create_revision, record.version
    return Version(record.revision, record.time_ms, record.value, *numbers, by, keys, note, extras_of(record).flags)


# The comparison


def agrees(found: Outcome | None, expected: Outcome | None) -> bool:
    """Compare outcomes. The model knows neither how many steps a store needs, nor whether it can still name a deleted key."""
    if isinstance(found, HistoryDone):
        return replace(found, more=False) == expected
    if isinstance(found, Conflict) and isinstance(expected, Conflict) and found.key.startswith(expected.key):
        return found == expected or replace(found, key=expected.key) == expected == Conflict(
            expected.key, "changed", None
        )
    return found == expected


def listing_at(
    store: Store, prefix: str, revision: int, limit: int = 3
) -> dict[str, tuple[Version | None, Record | None]]:
    """Return all pages of ``keys_at``."""
    found, after = {}, None
    while True:
        page = history_reads.keys_at(store, KeyRange(prefix, after=after), revision, limit)
        found |= {key: (then, now) for key, then, now in page.items}
        if (after := page.after) is None:
            return found


def check_history(store: Store, model: Model, random: Random) -> None:
    """Raise Violation unless the history of a store agrees with the model. ``random`` draws the questions."""
    state = model.history.states[store.applied_index]
    _expect("rules", store.history.rules, [state.rules[prefix] for prefix in sorted(state.rules)])
    _expect("who forgot what", tuple(store.history.forgettings), state.forgettings)
    keys = sorted({*state.versions, *(key for key, _history in store.history.items(KeyRange()))})
    kept = {key: history_reads.versions_of(store, key)[::-1] for key in keys}
    for key, versions in kept.items():
        _check_versions(key, versions, state, is_settled=not store.history.purges)
    index = max(0, store.applied_index - int(random.expovariate(random.choice((0.3, 0.03)))))
    name = random.choice([*keys, "never written"])
    prefix = name[: random.randint(0, len(name))]
    _check_state(store, model, kept, index, name, prefix)
    _check_changes(store, kept, prefix, model.revisions[index])
    _check_gaps(store, state, kept, prefix, model.revisions[index])
    _check_revision(store, state, kept, model.revisions[index])
    _check_time(store, model, random.choice(((name, False), (prefix, True))), random)
    check_some_undo(store, model, name, prefix, index)


def _expect(what: str, found: object, expected: object, invariant: str = "the history is true") -> None:
    if found != expected:
        raise Violation(invariant, f"{what}: {found}, not {expected}")


def _check_versions(key: str, found: list[Version], state: HistoryState, is_settled: bool) -> None:
    true = state.versions.get(key, ())
    revisions = {each.revision for each in found}
    may_be_missing = repeats_in(true[:-1]) - revisions if state.drops_repeats else set()
    first = min(revisions, default=inf)
    expected = [each for each in true if each.revision >= first and each.revision not in may_be_missing]
    with_note = {each.revision for each in found if each.note}
    expected = [each if each.revision in with_note else replace(each, note="") for each in expected]
    _expect(f"versions of {key}", found, expected)
    promised = state.promised.get(key, ())
    if any(each.revision not in revisions or (each.note and each.revision not in with_note) for each in promised):
        raise Violation("the history keeps its promise", f"{key} has {found}, not {promised}")
    if not is_settled:
        return
    forgotten = [each for each in found if each.revision <= state.forgotten_through(key)]
    if len(forgotten) > 1 or any(each.note for each in forgotten):
        raise Violation("forgotten versions are gone", f"{key} has {forgotten}")
    rule = state.rule_of(key)
    has_extra = state.drops_repeats and rule.versions > 0 and repeats_in(tuple(found)) == {max(revisions, default=0)}
    if len(found) > rule.versions + 1 + has_extra or (
        not rule.versions and any(each.note or each.value is None for each in found)
    ):
        raise Violation("the history is bounded", f"{key} has {found} under {rule}")


def _value(found: Record | Version | None) -> object:
    """Return what a record and its version have in common."""
    if isinstance(found, Version):
        found = found.record
    return (
        (found.value, found.revision, found.create_revision, found.version, extras_of(found).flags)
        if is_kept(found)
        else None
    )


def _content(record: Record) -> object:
    return record.value, extras_of(record).flags


def _as_shown(record: Record | None, kept: list[Version]) -> object:
    """Like :func:`_value`. But a repeat that was dropped is shown as the version that it repeated."""
    if is_kept(record):
        earlier = [each for each in kept if each.revision <= record.revision]
        if earlier and earlier[-1].value is not None and _content(earlier[-1].record) == _content(record):
            return _value(earlier[-1])
    return _value(record)


def _check_state(store: Store, model: Model, kept: dict[str, list[Version]], index: int, key: str, prefix: str) -> None:
    state, revision, then = model.history.states[store.applied_index], model.revisions[index], model.states[index]
    promised = state.promised.get(key)
    try:
        _expect(
            f"{key} at {revision}",
            _value(history_reads.key_at(store, key, revision)),
            _as_shown(then.get(key), kept.get(key, [])),
        )
        _expect("a read before a restore", revision < state.begins, False)
    except NotKept:
        if revision >= state.complete_since or (promised and promised[0].revision <= revision):
            raise Violation("the history keeps its promise", f"{key} at {revision} is unknown") from None
    now = model.states[store.applied_index]
    names = sorted(
        name for name in {*then, *now} if name.startswith(prefix) and (is_kept(then.get(name)) or name in now)
    )
    try:
        found = [(name, _value(old), new) for name, (old, new) in listing_at(store, prefix, revision).items()]
        _expect(
            f"{prefix!r} at {revision}",
            found,
            [(name, _as_shown(then.get(name), kept.get(name, [])), now.get(name)) for name in names],
        )
        _expect("a listing before a restore", revision < state.begins, False)
    except NotKept:
        if revision >= state.complete_since:
            raise Violation("the history keeps its promise", f"{prefix!r} at {revision} is unknown") from None


def _check_changes(store: Store, kept: dict[str, list[Version]], prefix: str, since: int) -> None:
    expected = [(key, each) for key in kept for each in kept[key] if key.startswith(prefix) and each.revision > since]
    found: list[tuple[str, Version]] = []
    while len(found) < 9:
        before = (found[-1][1].revision, found[-1][0]) if found else None
        if not (page := finish(listing.changes(store, prefix, 3, since, before))):
            break
        found += page
    _expect(f"changes of {prefix!r}", found, sorted(expected, key=lambda item: -item[1].revision)[: max(9, len(found))])


def _check_gaps(store: Store, state: HistoryState, kept: dict[str, list[Version]], prefix: str, since: int) -> None:
    """Each key that has lost a version after a revision is named, unless the history says that it is incomplete there."""
    named = {gap.key for gap in finish(listing.gaps(store, prefix, True, since, 0, len(kept))).first}
    is_complete = history_reads.complete_since(store, prefix, is_prefix=True).revision <= since
    for key in (key for key in kept if key.startswith(prefix)):
        true = state.versions.get(key, ())
        lost = {each.revision for each in true} - {each.revision for each in kept[key]}
        if is_complete and max(lost, default=0) > since:
            _expect(f"whether {key} has lost versions since {since}", key in named, True)
        if not lost and since >= state.complete_since:
            _expect(f"whether {key} has lost versions", key in named, False)


def _check_revision(store: Store, state: HistoryState, kept: dict[str, list[Version]], revision: int) -> None:
    true = sorted(
        key for key, versions in state.versions.items() if any(each.revision == revision for each in versions)
    )
    left = [key for key in kept for each in kept[key] if each.revision == revision and each.keys]
    found = finish(keys_of_revisions(store, [revision]))
    _expect(f"keys of {revision}", found.keys, left)
    if true:
        _expect(
            f"whether {revision} is whole", (not found.unknown_revisions, found.empty_revisions), (left == true, [])
        )
    elif revision > state.complete_since and _has_lost_nothing(state, kept):
        _expect(f"whether {revision} is empty", (found.unknown_revisions, found.empty_revisions), ([], [revision]))


def _has_lost_nothing(state: HistoryState, kept: dict[str, list[Version]]) -> bool:
    return all(len(kept[key]) == len(versions) for key, versions in state.versions.items())


def _check_time(store: Store, model: Model, keys: tuple[str, bool], random: Random) -> None:
    """While the times are in order, a time stands for the newest revision up to it."""
    state = model.history.states[store.applied_index]
    times = sorted(
        {(each.revision, each.time_ms) for versions in state.versions.values() for each in versions if each.time_ms}
    )
    if not times or [time_ms for _, time_ms in times] != sorted(time_ms for _, time_ms in times):
        return
    time_ms = random.choice(times)[1]
    true = max(revision for revision, each in times if each <= time_ms)
    then, (name, is_prefix) = model.states[model.index_of(true)], keys
    expected = {key: _content(record) for key, record in then.items() if covers(Forget(*keys), key) and is_kept(record)}
    try:
        revision = finish(history_reads.revision_at(store, name, is_prefix, time_ms))
        old = (
            {key: pair[0] for key, pair in listing_at(store, name, revision).items()}
            if is_prefix
            else {name: history_reads.key_at(store, name, revision)}
        )
    except NotKept:
        return
    _expect(f"{keys} at {time_ms} ms", {key: _content(each.record) for key, each in old.items() if each}, expected)
