"""What an undo should do, worked out from all versions that there ever were, and the comparison of a plan with that.

A store has fewer versions than the model. So it may say that it does not know, wherever the rules do not promise the answer. But it must
never write a wrong value, take back a write that was not asked for, or leave a key out without saying so. And a key that only others
have changed must never be in the way of an undo by author.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping
from itertools import pairwise
from random import Random
from typing import TYPE_CHECKING, NamedTuple

from attrs import define, field

from minicloud.kv import commands
from minicloud.kv.history import undo
from minicloud.kv.history.plans import EditPlan
from minicloud.kv.history.revision_keys import keys_of_revisions, keys_under_prefix
from minicloud.kv.history.versions import Version
from minicloud.kv.store import Store
from tests.sim.violation import Violation
from tests.support.stores import finish

if TYPE_CHECKING:
    from tests.sim.history_model import HistoryState
    from tests.sim.model import Model

TRUE_UNDO = "an undo restores the keys"


class Content(NamedTuple):
    """The permanent state of a key."""

    value: bytes | None
    """None if it has no permanent value."""
    flags: int = 0


@define
class TrueUndo:
    """What an undo should do to the store after one entry."""

    wanted: dict[str, Content] = field(factory=dict)
    """The keys that must change."""
    targets: dict[str, Content] = field(factory=dict)
    """For an undo by revision or author: the old state of each key, even if it needs no change."""
    conflicts: set[str] = field(factory=set)
    """The keys that must be left out, because others have changed them since, or because they expire or are held."""
    back_already: set[str] = field(factory=set)
    """Those of them that have their old value again. An undo of several steps counts them as done: it may have written them itself."""
    skipped: set[str] = field(factory=set)
    """The keys that the undo of a prefix skips, because they expire or are held."""
    uncertain: set[str] = field(factory=set)
    """The keys of which a store need not know enough."""
    of_others: set[str] = field(factory=set)
    """For an undo by author: the keys that only other authors have changed."""
    may_be_unchecked: set[str] = field(factory=set)
    """For an undo by author: the uncertain keys for which a remark is enough."""
    may_be_incomplete: bool = False
    """Whether a store need not know which keys there were."""
    is_of_one_key: bool = False
    at: int | None = None
    """The revision to which the undo of a key or of a prefix goes back."""
    selected_keys: int = 0
    """How many keys the author or the revisions have changed. That decides whether the undo has several steps."""
    moves: set[int] = field(factory=set)
    """For the undo of a key without a moment: the revisions that a store may take for a move to that key.

    For the undo of revisions under a prefix: those that it may take for a move into the prefix."""
    is_move_known: bool = False
    """Whether a store must still have the versions that show one of these moves."""


def true_undo(
    model: Model,
    index: int,
    *,
    key: str | None = None,
    prefix: str = "",
    at: int | None = None,
    revisions: Collection[int] = (),
    by: str | None = None,
    since: int = 0,
) -> TrueUndo:
    """Return what an undo should do after the entry ``index``. The other arguments are those of ``Client.undo``, with revisions only."""
    state = model.history.states[index]
    is_of_last_change = key is not None and at is None
    if key is not None:
        keys = [key]
        if at is None:
            at = _before_current_value(state.versions.get(key, ()))
    else:
        keys = sorted(name for name in {*state.versions, *model.states[index]} if name.startswith(prefix))
    if at is not None or revisions:
        since = min(revisions) - 1 if at is None else at

    true = TrueUndo(may_be_incomplete=since < state.complete_since, is_of_one_key=key is not None, at=at)
    has_unknown_revision = not all(_is_promised_whole(state, revision) for revision in revisions)
    for name in keys:
        versions = state.versions.get(name, ())
        promised = {each.revision for each in state.promised.get(name, ())}
        later = [each for each in versions if each.revision > since]
        may_lack_a_write = at is None and any(each.revision not in promised for each in later)
        may_suspect_a_repeat = has_unknown_revision and _goes_on_repeating(versions, promised, since)
        if true.may_be_incomplete or may_lack_a_write or may_suspect_a_repeat:
            true.uncertain.add(name)
        is_in_use = _is_in_use(model, index, name)
        if at is None:
            selected = [each for each in later if (each.revision in revisions if revisions else each.by == by)]
            _take_back(true, name, versions, selected, is_in_use)
            _weigh_lost_writes(true, name, later, promised, by=by, prefix=prefix)
        elif not is_in_use:
            _want(true, name, versions, at)
        elif key is not None:
            true.conflicts.add(name)
        elif _content_at(versions, at).value is not None:
            true.skipped.add(name)
    _note_moves(true, state, since, revisions, prefix, key if is_of_last_change else None)
    return true


def _note_moves(
    true: TrueUndo, state: HistoryState, since: int, revisions: Collection[int], prefix: str, key: str | None
) -> None:
    """``key`` is set for the undo of a key's last change."""
    if key is None and not (revisions and prefix):
        return

    def suspects_in(versions: Mapping[str, tuple[Version, ...]]) -> set[int]:
        if key is not None:
            return _suspected_moves(versions, [key], since)
        return _suspected_moves(versions, true.wanted, since, from_outside=prefix) & set(revisions)

    suspects = suspects_in(state.versions)
    moves = {each for each in suspects if _deletes_as_many_as_it_writes(state, each)}
    true.moves = moves | {each for each in suspects if not _is_promised_whole(state, each)}
    true.is_move_known = bool(moves and moves & suspects_in(state.promised))


def _weigh_lost_writes(
    true: TrueUndo, key: str, later: list[Version], promised: set[int], *, by: str | None, prefix: str
) -> None:
    """Note what an undo by author may say of a key that has these versions since its moment."""
    if by is None or not later or not later[-1].keys:  # Without a count, the last author is unknown.
        return
    selected = [each for each in later if each.by == by]
    if not selected:
        true.of_others.add(key)
    if key in true.uncertain and not any(each.revision in promised for each in selected):
        may_be_lost_delete = later[-1].value is None and not prefix
        if later[-1] not in selected or may_be_lost_delete:
            true.may_be_unchecked.add(key)


def _is_promised_whole(state: HistoryState, revision: int) -> bool:
    """Return whether a revision has changed permanent keys, and a store must still have all of these changes."""
    changed = [key for key, versions in state.versions.items() if any(each.revision == revision for each in versions)]
    return bool(changed) and all(any(each.revision == revision for each in state.promised[key]) for key in changed)


def _goes_on_repeating(versions: tuple[Version, ...], promised: set[int], revision: int) -> bool:
    """Return whether one author wrote the same value just before and just after a revision, and the first may be dropped.

    A store does not remember when such a repeat was written. So it cannot rule out that it came after the revision.
    """
    for before, after in pairwise(versions):
        if before.revision <= revision < after.revision:
            is_same = (before.value, before.flags, before.by) == (after.value, after.flags, after.by)
            return is_same and before.revision not in promised
    return False


def _content_at(versions: tuple[Version, ...], revision: int) -> Content:
    earlier = [each for each in versions if each.revision <= revision]
    return Content(earlier[-1].value, earlier[-1].flags) if earlier else Content(None)


def _before_current_value(versions: tuple[Version, ...]) -> int:
    """Return the last revision at which a key was different from now."""
    for version in reversed(versions):
        if _content_at(versions, version.revision - 1) != Content(version.value, version.flags):
            return version.revision - 1
    return 0


def _deletes_as_many_as_it_writes(state: HistoryState, revision: int) -> bool:
    kinds = [each.kind for versions in state.versions.values() for each in versions if each.revision == revision]
    return 2 * kinds.count("delete") >= len(kinds)


def _suspected_moves(
    versions: Mapping[str, tuple[Version, ...]], keys: Collection[str], at: int, from_outside: str | None = None
) -> set[int]:
    """Return the revisions after ``at`` that gave one of the keys the value of a key that they deleted."""
    deleted = {
        (later.revision, earlier.value)
        for name, each in versions.items()
        if from_outside is None or not name.startswith(from_outside)
        for earlier, later in pairwise(each)
        if later.kind == "delete" and earlier.value is not None
    }
    return {
        each.revision
        for key in keys
        for each in versions.get(key, ())
        if each.revision > at and (each.revision, each.value) in deleted
    }


def _is_in_use(model: Model, index: int, key: str) -> bool:
    if (record := model.states[index].get(key)) is not None:
        versions = model.history.states[index].versions.get(key, ())
        return not versions or versions[-1].revision != record.revision or versions[-1].value is None
    _leases, delayed, waiters, _tokens = model.others[index]
    return key in delayed or key in dict(waiters)


def _want(true: TrueUndo, key: str, versions: tuple[Version, ...], revision: int) -> None:
    then = _content_at(versions, revision)
    if versions and then != Content(versions[-1].value, versions[-1].flags):
        true.wanted[key] = then


def _take_back(
    true: TrueUndo, key: str, versions: tuple[Version, ...], selected: list[Version], is_in_use: bool
) -> None:
    if not selected:
        return
    true.selected_keys += 1
    true.targets[key] = _content_at(versions, selected[0].revision - 1)
    since_first = [each for each in versions if each.revision >= selected[0].revision]
    if is_in_use or since_first != selected:
        true.conflicts.add(key)
        is_back = true.targets[key] == _content_at(versions, versions[-1].revision)
        if is_back and not is_in_use:
            true.back_already.add(key)
    else:
        _want(true, key, versions, selected[0].revision - 1)


def disagreement(
    true: TrueUndo,
    edits: Mapping[str, bytes | None],
    left_out: Mapping[str, str],
    *,
    admits_unnamed: bool,
    has_remark: bool,
) -> str | None:
    """Return how an undo differs from the truth, or None if it is right.

    Args:
        true: the truth.
        edits: the new value of each key that the undo changes; None for a delete.
        left_out: the reason for each key that it leaves out.
        admits_unnamed: whether it says that it is incomplete, or that a revision is unknown.
        has_remark: whether it says that the author may have made changes that are lost.
    """
    for key, value in edits.items():
        if key not in true.wanted or true.wanted[key].value != value:
            return f"it makes {key} {value}, but {true} is right"
    for key, reason in left_out.items():
        is_true_conflict = key in true.conflicts and reason != "unknown"
        # The retry of an undo of many keys searches again for those that stay. If the history has dropped the undo's own
        # change of a key by then, it cannot tell whether it has written that key.
        may_be_dropped = key in edits and reason == "unknown" and not true.is_of_one_key
        if key in true.of_others or not (is_true_conflict or may_be_dropped or key in true.uncertain):
            return f"it leaves out {key} as {reason}, but {true} is right"
    done = true.back_already if true.selected_keys > commands.MAX_EDITS else ()
    for key in {*true.wanted, *true.conflicts} - {*edits, *left_out, *done}:
        if not (admits_unnamed and key in true.uncertain) and not (has_remark and key in true.may_be_unchecked):
            return f"it says nothing of {key}, but {true} is right"
    return None


def check_some_undo(store: Store, model: Model, key: str, prefix: str, earlier_index: int) -> None:
    """Plan one kind of undo that goes back to an earlier entry, and raise Violation if the plan is wrong."""
    index = store.applied_index
    state = model.history.states[index]
    revision = model.revisions[earlier_index]
    if revision < state.begins or not store.history.is_on:
        return  # The model has no versions from before a restore, and no authors from before the first rule.
    random = Random(index)
    author = random.choice([each.by for each in state.versions.get(key, ())[-3:]] or [None])
    kind = random.choice(("key", "prefix", "revisions", "by", "by"))
    plan: EditPlan | None
    if kind == "by" and author is not None:
        asked = {"by": author, "prefix": prefix, "since": revision}
        plan = finish(undo.undo_by(store, author, prefix, revision))
    elif kind == "revisions":
        asked = {"revisions": {revision + 1, revision + random.randint(1, 3)}}
        plan = finish(undo.undo_revisions(store, finish(keys_of_revisions(store, asked["revisions"]))))
        if prefix:
            _check_revisions_under(store, model, asked["revisions"], prefix)
    elif kind == "key":
        asked = {"key": key}
        plan = undo.undo_key(store, key, None)
    else:
        asked = {"prefix": prefix, "at": revision}
        plan = finish(undo.undo_prefix(store, prefix, revision))
    if plan is not None:
        true = true_undo(model, index, **asked)
        _check_plan(plan, true, asked)
        if kind == "key" and plan.edits:
            found = finish(undo.move_after(store, key, plan.at))
            if found not in true.moves and (found is not None or true.is_move_known):
                raise Violation(TRUE_UNDO, f"the undo of {asked} finds a move at {found}, but {true} is right")


def _check_revisions_under(store: Store, model: Model, revisions: set[int], prefix: str) -> None:
    asked = {"revisions": revisions, "prefix": prefix}
    found = finish(keys_under_prefix(store, revisions, prefix))
    plan = finish(undo.undo_revisions(store, found))
    true = true_undo(model, store.applied_index, **asked)
    _check_plan(plan, true, asked)
    move = finish(undo.move_into(store, prefix, plan, revisions))
    misses_a_move = move is None and true.is_move_known and len(plan.edits) == len(true.wanted)
    if misses_a_move or (move is not None and move[1] not in true.moves):
        raise Violation(TRUE_UNDO, f"the undo of {asked} finds the move {move}, but {true} is right")


def _check_plan(plan: EditPlan, true: TrueUndo, asked: object) -> None:
    edits = {edit.key: edit.value for edit in plan.edits}
    left_out = {each.key: each.reason for each in plan.left_out}
    admits_unnamed = plan.incomplete or bool(plan.unknown_revisions)
    problem = disagreement(true, edits, left_out, admits_unnamed=admits_unnamed, has_remark=plan.has_unchecked)
    if problem is None and any(true.wanted[edit.key].flags != edit.flags for edit in plan.edits):
        problem = f"it writes {plan.edits}, but {true} is right"
    if problem is None and set(plan.skipped) - true.uncertain != true.skipped - true.uncertain:
        problem = f"it skips {plan.skipped}, but {true} is right"
    if problem is None and (plan.incomplete or plan.has_unchecked_deletes) and not true.may_be_incomplete:
        problem = "it calls itself incomplete"
    if problem is None and not true.may_be_unchecked.issuperset(plan.unchecked):
        problem = f"it has not checked {plan.unchecked}, but {true} is right"
    if problem is not None:
        raise Violation(TRUE_UNDO, f"the undo of {asked}: {problem}")
