"""After a change, checks whether the history has kept what the undo needs, and warns if not.

A change *overflows* the history if it pushes out its own earlier values. No response reports that,
because the history goes on shrinking after the write. So the check waits until the history is
within its limit, and then makes a dry run of the undo. A full history alone is normal.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import NamedTuple

import minicloud
from minicloud.cli.checks.history_rules import keeps_all_keys, readable_rules, wants_warnings
from minicloud.cli.checks.optional_requests import OptionalRequests
from minicloud.cli.display.output import named_keys, write_message
from minicloud.cli.display.undo_remarks import write_how_to_undo
from minicloud.cli.invocation import Invocation
from minicloud.cli.reactor_thread import sleep
from minicloud.common.revision_lists import MAX_REVISIONS
from minicloud.common.text import size

POLL_S = 0.1  # The pause between two looks at a history that is still shrinking.


class _Usage(NamedTuple):
    used_bytes: int
    limit_bytes: int
    overflow_revision: int

    @property
    def is_shrinking(self) -> bool:
        return self.used_bytes > self.limit_bytes

    def has_overflowed_since(self, revision: int) -> bool:
        return self.is_shrinking or self.overflow_revision >= revision


def explain_undo(ctl: Invocation, revisions: Sequence[int], *, has_warned_of_rules: bool = False) -> None:
    """Check the undo of a change that had no preview, and print its command, even after Ctrl+C."""
    try:
        warn_unless_undoable(ctl, revisions, has_warned_of_rules=has_warned_of_rules)
    finally:
        write_how_to_undo(revisions)


def warn_unless_undoable(ctl: Invocation, revisions: Sequence[int], *, has_warned_of_rules: bool = False) -> None:
    """A script is checked only if its change took several revisions.

    It is then told how to take "all of them" back. With ``has_warned_of_rules``, the caller has
    already named the keys that keep no history.
    """
    are_several = len(revisions) > 1
    if not revisions or not (are_several or wants_warnings()):
        return
    usage = _settled_usage(ctl, max(revisions))
    may_have_overflowed = usage is not None and (usage.is_shrinking or usage.overflow_revision != 0)
    suspects_rules = are_several and not has_warned_of_rules and _may_keep_nothing(ctl)
    if not may_have_overflowed and not suspects_rules:
        return

    # While the history shrinks, a dry run would count on versions that are about to be dropped.
    undo = None if usage is not None and usage.is_shrinking else _dry_run(ctl, revisions)
    if undo is None:
        if usage is not None and usage.has_overflowed_since(min(revisions)):
            _warn_of_overflow(usage, is_certain=False)
        if suspects_rules:
            write_message("Note: undo cannot bring back the values of keys that keep no history.")
    elif _lacks_values(undo):
        is_explained = has_warned_of_rules or _warn_of_rules(undo)
        if usage is not None and undo.document.get("history_overflowed"):
            _warn_of_overflow(usage, is_certain=True)
        elif not is_explained:
            write_message(
                "Warning: undo cannot revert all of this. Some earlier values are gone, "
                "for example because the history keeps nothing for their keys."
            )


def _may_keep_nothing(ctl: Invocation) -> bool:
    found = readable_rules(ctl)
    return found is None or not keeps_all_keys(found.rules)


def _settled_usage(ctl: Invocation, revision: int) -> _Usage | None:
    """Wait until the history has ``revision``, and is within its limit.

    Return the size that was last seen, or None. This reads a node's status, because a limited token
    may not read the rules.
    """
    from minicloud.client.api.cluster import node_status

    requests = OptionalRequests(ctl)
    usage = None
    while status := requests.result(node_status(ctl.session.router, ctl.options.timeout_s)):
        if not status.get("max_history_bytes"):
            return None
        usage = _Usage(status["history_bytes"], status["max_history_bytes"], status["history_overflow_revision"])
        if status["revision"] >= revision and not usage.is_shrinking:
            break
        sleep(POLL_S)
    return usage


def _dry_run(ctl: Invocation, revisions: Sequence[int]) -> minicloud.RewriteResult | None:
    """Plan the undo, or return None. If several undos are needed, prefer one that lacks values."""
    requests = OptionalRequests(ctl)
    for start in range(0, len(revisions), MAX_REVISIONS):
        part = revisions[start : start + MAX_REVISIONS]
        undo = requests.result(ctl.client.undo(revisions=part, partial=True, dry_run=True))
        if undo is None or _lacks_values(undo):
            break
    return undo


def _lacks_values(undo: minicloud.RewriteResult) -> bool:
    """A lost delete leaves no name behind, so it shows only in ``unknown_revisions``."""
    return bool(undo.unknown_revisions) or any(each.reason == "unknown" for each in undo.left_out)


def _warn_of_rules(undo: minicloud.RewriteResult) -> bool:
    """Name the overwritten keys that keep no history, and return whether there are any."""
    # With unknown revisions, a dry run also names keys that the change has not touched.
    lost = [] if undo.unknown_revisions else undo.document.get("keys_without_history", [])
    if lost:
        at_least = "at least " if undo.left_out_count > len(undo.left_out) else ""
        keys = at_least + named_keys(lost)
        write_message(f"Warning: the history keeps nothing for {keys}, so undo cannot bring those values back.")
    return bool(lost)


def _warn_of_overflow(usage: _Usage, *, is_certain: bool) -> None:
    cannot = "cannot" if is_certain else "may not be able to"
    write_message(
        f"Warning: the history is full at {size(usage.limit_bytes)}, so undo {cannot} revert all of this. "
        "Earlier versions of other keys may be lost, too."
    )
