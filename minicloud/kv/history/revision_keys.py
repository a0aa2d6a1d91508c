"""Finds the keys that some revisions have changed, and tells where the history may lack some.

The history has no index by revision, so a search reads every key, or every key under a prefix.
"""

from __future__ import annotations

from bisect import bisect_left, bisect_right
from collections import Counter
from collections.abc import Iterable, Iterator
from operator import attrgetter
from typing import NamedTuple

from attrs import define

from minicloud.kv.history.reads import KnownKey, Steps, complete_since, key_slices
from minicloud.kv.ranges import KeyRange
from minicloud.kv.store import Store


@define
class RevisionKeys:
    revisions: frozenset[int]
    keys: list[str]  # The keys that are known to have been changed, in order.
    unknown_revisions: list[int]  # The revisions for which the history lacks changes, or may lack some.
    empty_revisions: list[int]  # The revisions that certainly changed no permanent key.
    # The revisions in ``unknown_revisions``, plus those that only this node knows to be empty. The
    # latter count as empty only because of this node's ``StoreHistory.empty_revisions``, which is
    # not replicated. This list decides which keys are left out, because it is the same on every
    # node. Otherwise, the leader could write a key that a dry run on another node has left out.
    unproven_revisions: list[int]
    # The keys that the missing changes may have affected, in order. Each has dropped versions, so
    # its history cannot tell whether it was affected.
    doubtful: list[str]


def keys_of_revisions(store: Store, revisions: Iterable[int]) -> Steps[RevisionKeys]:
    """Each version records how many keys its revision changed.

    So we notice if a version is missing. If we find no version at all for a revision, there are two
    cases. If some key may have dropped a version with that revision, the revision is unknown.
    Otherwise, it changed no permanent key.
    """
    wanted = frozenset(revisions)
    keys, expected_counts, found_counts, never_lost = yield from _search(store, wanted)
    lost_deletes_through = complete_since(store, "", is_prefix=True).revision
    empty = {each for each in never_lost if each > lost_deletes_through and each not in expected_counts}
    unproven = sorted(each for each in wanted - empty if found_counts[each] != expected_counts.get(each))
    empty |= wanted.intersection(store.history.empty_revisions)
    unknown = [each for each in unproven if each not in empty]
    missing_counts = {each: expected_counts[each] - found_counts[each] for each in unknown if expected_counts.get(each)}
    doubtful = (yield from _doubtful_keys(store, keys, missing_counts)) if missing_counts else []
    return RevisionKeys(
        wanted,
        keys,
        unknown_revisions=unknown,
        empty_revisions=sorted(empty),
        unproven_revisions=unproven,
        doubtful=doubtful,
    )


def keys_under_prefix(store: Store, revisions: Iterable[int], prefix: str) -> Steps[RevisionKeys]:
    """Like :func:`keys_of_revisions`, but only for what the revisions did under a prefix.

    If the history cannot have lost any change of a revision under the prefix, the revision counts
    as known, whatever is missing elsewhere. Only the other revisions need a search of all keys.
    """
    wanted = frozenset(revisions)
    inside = yield from _search(store, wanted, prefix)
    lost_deletes_through = complete_since(store, prefix, is_prefix=True).revision
    intact = {each for each in inside.never_lost if each > lost_deletes_through}
    # The versions of a restore do not count their keys, and are missing from ``inside.keys``.
    intact -= {each for each, count in inside.expected_counts.items() if count == 0}
    empty = wanted - inside.expected_counts.keys()
    if intact == wanted:
        return RevisionKeys(
            wanted, inside.keys, unknown_revisions=[], empty_revisions=sorted(empty), unproven_revisions=[], doubtful=[]
        )
    others = yield from keys_of_revisions(store, wanted - intact)
    unknown = others.unknown_revisions
    return RevisionKeys(
        wanted,
        inside.keys,
        unknown_revisions=unknown,
        empty_revisions=sorted(empty.difference(unknown)),
        unproven_revisions=others.unproven_revisions,
        doubtful=(yield from _keys_that_may_have_lost(store, prefix, unknown)) if others.doubtful else [],
    )


class _Found(NamedTuple):
    """What the kept versions say about some revisions."""

    keys: list[str]  # The keys that have a version at one of the revisions, in order.
    expected_counts: dict[int, int]  # How many keys each revision has changed, according to its versions.
    found_counts: Counter[int]  # How many versions of each revision were found.
    never_lost: list[int]  # The revisions at which none of the searched keys can have dropped a version, in order.


def _search(store: Store, wanted: frozenset[int], prefix: str = "") -> Steps[_Found]:
    """Read the versions under a prefix, or until all changes of the revisions are found."""
    keys: list[str] = []
    expected_counts: dict[int, int] = {}
    found_counts = Counter[int]()
    never_lost = sorted(wanted)
    for found in key_slices(store, KeyRange(prefix)):
        for known in found:
            versions = [version for version in known.versions if version.revision in wanted]
            for version in versions:
                expected_counts[version.revision] = version.keys
                found_counts[version.revision] += 1
            # Skip versions that do not record how many keys their revision changed. They may come
            # from a restore of millions of keys.
            if any(version.keys for version in versions):
                keys.append(known.key)
            if never_lost:
                for span in _lost_spans(known):
                    del never_lost[_within(span, never_lost)]
        if len(expected_counts) == len(wanted) and all(found_counts[each] >= expected_counts[each] for each in wanted):
            break
        yield
    return _Found(keys, expected_counts, found_counts, never_lost)


def _doubtful_keys(store: Store, keys: list[str], missing_counts: dict[int, int]) -> Steps[list[str]]:
    """Return the keys whose history cannot tell whether one of these revisions changed them.

    ``missing_counts`` says how many changes of each revision are missing. On a busy cluster, many
    unrelated keys have dropped versions. So we first search only the folder that ``keys`` have in
    common. If that folder has enough candidates to explain the missing changes, we return only
    those candidates.
    """
    folder = _common_folder(keys[0], keys[-1])
    revisions = sorted(missing_counts)
    doubtful: list[str] = []
    for prefix in dict.fromkeys((folder, "")):
        doubtful = yield from _keys_that_may_have_lost(store, prefix, revisions)
        if len(doubtful) >= max(missing_counts.values()):
            break
    return doubtful


def _keys_that_may_have_lost(store: Store, prefix: str, revisions: list[int]) -> Steps[list[str]]:
    keys = []
    for found in key_slices(store, KeyRange(prefix)):
        keys += [known.key for known in found if _may_have_lost(known, revisions)]
        yield
    return keys


def _common_folder(first: str, last: str) -> str:
    end = first.rfind("/") + 1
    while not last.startswith(first[:end]):
        end = first.rfind("/", 0, end - 1) + 1
    return first[:end]


def _may_have_lost(known: KnownKey, revisions: list[int]) -> bool:
    return any(revisions[_within(span, revisions)] for span in _lost_spans(known))


def _lost_spans(known: KnownKey) -> Iterator[range]:
    """Yield the ranges of revisions in which a key may have had versions that were dropped."""
    if (oldest := known.first_after_loss) is not None:
        yield range(oldest.revision)
    for dropped in known.dropped_repeats:
        position = bisect_right(known.versions, dropped.after, key=attrgetter("revision"))
        original = known.versions[position - 1]
        following = known.versions[position]
        last_possible = following.revision - 1 if dropped.may_reach_up_to(following, original) else dropped.revision
        yield range(dropped.after + 1, last_possible + 1)


def _within(span: range, revisions: list[int]) -> slice:
    return slice(bisect_left(revisions, span.start), bisect_left(revisions, span.stop))


def may_be_in(store: Store, known: KnownKey, unknown_revisions: list[int]) -> bool:
    """Return whether one of these revisions may have changed the key in a dropped version.

    That includes a version from an earlier life of the key, before it was deleted and created
    again.
    """
    if not unknown_revisions:
        return False
    first = unknown_revisions[0]
    is_before_all_versions = first < known.versions[0].revision
    may_have_lived_before = is_before_all_versions and first <= known.known_since(store).revision
    return may_have_lived_before or _may_have_lost(known, unknown_revisions)
