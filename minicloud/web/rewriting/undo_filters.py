"""Functions that narrow down the plan of an undo, that is, its list of edits.

Some of these functions remove edits that are no longer safe, and the rest correct the list of keys
that are left out. A plan can be large, so each function is a generator that yields regularly to let
the node do other work. No function changes its arguments.
"""

from __future__ import annotations

from collections.abc import Callable
from operator import attrgetter
from typing import TypeVar

from attrs import evolve

from minicloud.common.revision_lists import format_revisions
from minicloud.kv.commands import Edit
from minicloud.kv.history import plans
from minicloud.kv.history.plans import EditPlan, LeftOut
from minicloud.kv.history.reads import MAX_SEARCHED, Steps, versions_of
from minicloud.kv.history.revision_keys import RevisionKeys
from minicloud.kv.store import Store
from minicloud.kv.tokens import Token
from minicloud.web.rewriting.shown_plans import ShownPlan, count_author_keys
from minicloud.web.rights import forbidden

T = TypeVar("T")


def permitted_keys(token: Token, found: RevisionKeys, *, is_dry_run: bool) -> Steps[RevisionKeys]:
    """Return ``found`` without the ``doubtful`` keys that the token may not read.

    Raises Problem (403) unless the token may access every key that the revisions certainly changed.
    The error names no key, because the token must not learn the names of keys that it may not read.
    """
    has_right = token.may_read if is_dry_run else token.may_write
    for count, key in enumerate(found.keys, start=1):
        if not has_right(key):
            what = f"undo the revision {format_revisions(found.revisions)}"
            why = "that the token may only read" if token.may_read(key) else "beyond the token's prefixes"
            raise forbidden(token, "write", what, f"it has changed keys {why}")
        if count % MAX_SEARCHED == 0:
            yield
    readable = yield from _filtered(found.doubtful, token.may_read)
    return evolve(found, doubtful=readable)


def unblock_own_writes(store: Store, plan: EditPlan, own_revisions: list[int]) -> Steps[EditPlan]:
    """A large undo writes its edits in several revisions, ``own_revisions``.

    The keys written there have been reverted, and that write must not count as a conflicting change
    in ``left_out``.
    """
    left_out = yield from _filtered(plan.left_out, lambda each: not _is_written_in(store, each.key, own_revisions))
    return evolve(plan, left_out=left_out)


def without_later_changes(store: Store, plan: EditPlan, seen_revision: int) -> Steps[EditPlan]:
    return _leaving_out(store, plan, lambda edit: _change_after(store, edit.key, seen_revision))


def without_keys_in_use_at_dry_run(store: Store, plan: EditPlan, shown: ShownPlan) -> Steps[EditPlan]:
    """A key that was in use at the dry run may have expired or been released since.

    The undo would now create it, although the dry run did not show that edit. Keys that have
    changed since the dry run are left out, too.
    """
    lists_each_key = shown.outline is not None and shown.outline.in_use is not None

    def obstacle(edit: Edit) -> LeftOut | None:
        if (changed := _change_after(store, edit.key, shown.revision)) is not None:
            return changed
        # A key that was in use can appear in the plan only if it has disappeared since. Its edit
        # then creates the key, and has the revision 0. So an edit with another revision is safe.
        if edit.revision or not shown.may_have_been_in_use(edit.key):
            return None
        return LeftOut(edit.key, "changed" if lists_each_key else "unknown")

    return _leaving_out(store, plan, obstacle)


def with_unknown_keys(store: Store, plan: EditPlan, shown: ShownPlan) -> Steps[EditPlan]:
    """For an undo of one author's writes.

    If the history has dropped one of them since the dry run, we cannot tell which key it changed.
    So list every candidate as unknown. A deleted key may be missing from that list, because the
    history may not even have its name any more.
    """
    if shown.outline is None or count_author_keys(plan, shown.revision) >= shown.outline.author_key_count:
        return plan
    candidates = yield from _filtered(plan.unchecked, lambda key: _change_after(store, key, shown.revision) is not None)
    left_out = plan.left_out + [LeftOut(key, "unknown") for key in candidates]
    left_out.sort(key=attrgetter("key"))
    return evolve(plan, left_out=left_out, incomplete=plan.incomplete or plan.has_unchecked_deletes)


def left_out_by_finished_undo(store: Store, plan: EditPlan, own_revisions: list[int]) -> Steps[EditPlan]:
    """The finished partial undo has left out each key that still needs an edit.

    The exception is a key that it has written.
    """
    unwritten = yield from _filtered(plan.edits, lambda edit: not _is_written_in(store, edit.key, own_revisions))
    return (yield from without_later_changes(store, evolve(plan, edits=unwritten), plan.at))


def _leaving_out(store: Store, plan: EditPlan, obstacle: Callable[[Edit], LeftOut | None]) -> Steps[EditPlan]:
    narrower = evolve(plan.without_edits(), left_out=list(plan.left_out))
    for count, edit in enumerate(plan.edits, start=1):
        if (left_out := obstacle(edit)) is not None:
            narrower.left_out.append(left_out)
        else:
            narrower.want(edit.key, store.get(edit.key), edit.value, edit.flags)
        if count % plans.STEP_KEYS == 0:
            yield
    narrower.left_out.sort(key=attrgetter("key"))
    return narrower


def _change_after(store: Store, key: str, revision: int) -> LeftOut | None:
    versions = versions_of(store, key)
    if not versions or versions[0].revision <= revision:
        return None
    return LeftOut(key, "changed", versions[0].revision, versions[0].by)


def _is_written_in(store: Store, key: str, revisions: list[int]) -> bool:
    return any(version.revision in revisions for version in versions_of(store, key))


def _filtered(items: list[T], is_kept: Callable[[T], bool]) -> Steps[list[T]]:
    kept = []
    for start in range(0, len(items), plans.STEP_KEYS):
        kept += [item for item in items[start : start + plans.STEP_KEYS] if is_kept(item)]
        yield
    return kept
