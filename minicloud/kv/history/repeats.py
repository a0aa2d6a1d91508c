"""Handles *repeats*: versions that have the same value and flags as the version before them.

From format 7 on, repeats are dropped first. Otherwise, a job that writes the same value every
minute would push every other value out of its key's history. For example, a rule keeps two earlier
versions, and a key is written six times::

    revision   1      2      3      4      5      6
    value      good   bad    bad    bad    bad    bad
    by         ann    cron   cron   bob    cron   cron
    kept       yes    yes    no     no     no     yes

The oldest repeat is dropped first, so the dropped repeats always come directly after the first
version with their value. That version represents them: a read at revision 4 finds revision 2, which
has the right value.

The authors of dropped repeats still matter, because undoing cron's writes would also undo bob's
write. So one DroppedRepeats summarizes them: ``after=2, revision=5, by="cron", others_through=4``.
It says that cron wrote at revision 5, and that somebody else wrote at revision 4. Who wrote between
revisions 2 and 4 is no longer known.

The current version is never dropped. If it is the only repeat, it does not count against the rule,
so the key has one extra version. A key therefore keeps the same distinct values as if the repeats
had never been written.
"""

from __future__ import annotations

from msgspec import Struct

from minicloud.kv.history.versions import DroppedRepeats, Version


class Repeats(Struct, frozen=True, gc=False):
    dropped: tuple[DroppedRepeats, ...]  # The summaries of the dropped repeats, the oldest first.
    # The position of the first kept repeat, if dropping it needs no update of ``dropped``.
    # Otherwise, this is 0. No update is needed if all versions from that position on are repeats
    # without a note, and have the same author as the newest dropped repeat. This field could be
    # calculated from the versions. It is stored only so that ``KeyHistories.append`` need not scan
    # them.
    steady_from: int = 0


# The shared value for any key history that has repeats, but has not dropped any.
ONLY_KEPT_REPEATS = Repeats(dropped=())


def repeats_of(versions: tuple[Version, ...], dropped: tuple[DroppedRepeats, ...]) -> Repeats | None:
    """Return None if no version is a repeat, and no repeat was dropped between the versions."""
    if dropped and dropped[0].after < versions[0].revision:
        dropped = tuple(each for each in dropped if each.after >= versions[0].revision)
    first = first_repeat(versions)
    if not dropped:
        return ONLY_KEPT_REPEATS if first else None
    if not first or dropped[-1].after != versions[first - 1].revision:
        return Repeats(dropped)
    original = versions[first - 1]
    author = dropped[-1].by
    is_steady = all(each.by == author and not each.note and each.repeats(original) for each in versions[first:])
    return Repeats(dropped, steady_from=first if is_steady else 0)


def first_repeat(versions: tuple[Version, ...]) -> int:
    """Return the position of the oldest repeat, or 0: the first version cannot be a repeat."""
    for position in range(1, len(versions)):
        if versions[position].repeats(versions[position - 1]):
            return position
    return 0


def drop_repeats(
    versions: tuple[Version, ...], dropped: tuple[DroppedRepeats, ...], count: int
) -> tuple[tuple[Version, ...], tuple[DroppedRepeats, ...]]:
    """Drop up to ``count`` repeats, the oldest first, but never the current version.

    Return the new ``versions`` and the new ``dropped``.
    """
    kept = [versions[0]]
    by_original = {each.after: each for each in dropped}
    position = 1
    while count > 0 and position < len(versions) - 1:
        version = versions[position]
        original = kept[-1]
        if version.repeats(original):
            by_original[original.revision] = _remember(by_original.get(original.revision), original, version)
            count -= 1
        else:
            kept.append(version)
        position += 1
    return (*kept, *versions[position:]), tuple(by_original.values())


def _remember(earlier: DroppedRepeats | None, original: Version, repeat: Version) -> DroppedRepeats:
    """Return the summary of the dropped repeats of ``original``, with ``repeat`` added."""
    if earlier is None:
        others_through = 0
    elif earlier.by == repeat.by:
        others_through = earlier.others_through
    else:
        others_through = earlier.revision
    return DroppedRepeats(original.revision, repeat.revision, repeat.time_ms, repeat.by, others_through)
