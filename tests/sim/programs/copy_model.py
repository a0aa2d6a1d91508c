"""What a copy or a move must do, given the states of the store. It shares no code with the planner."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Literal

from attrs import frozen

from minicloud.kv.records import Record, extras_of
from tests.sim.history_model import is_kept
from tests.sim.programs.log import Applied, State
from tests.sim.programs.undoing import Edits

Action = Literal["write", "keep", "refuse"]
"""What happens to one target key."""


@frozen
class CopyModel:
    """One copy or move, of a key or of a folder."""

    source: str
    target: str
    mode: str | None
    is_move: bool
    names: tuple[str, ...] | None = None
    """The chosen keys of the source folder."""
    excluded: tuple[str, ...] = ()
    """The keys and subfolders that stay as they are, relative to both folders."""

    def originals(self, state: State) -> dict[str, Record]:
        """Return the records to copy, by their new names."""
        return {key: record for key, record in self._with_excluded(state).items() if not self._is_excluded(key)}

    def _is_excluded(self, key: str) -> bool:
        return any(_is_in(key, folder + name) for folder in (self.source, self.target) for name in self.excluded)

    def _with_excluded(self, state: State) -> dict[str, Record]:
        """Folder markers alone count as nothing."""
        records = _permanent(state, self.source)
        if self.names is not None:
            if not self._named_keys <= records.keys():
                return {}
            records = {key: records[key] for key in self._named_keys}
        elif all(key.endswith("/") and not record.value for key, record in records.items()):
            return {}
        return {self.target + key.removeprefix(self.source): record for key, record in records.items()}

    def keys_in_use(self, state: State) -> set[str]:
        """Return the locks and expiring keys that the response must list as skipped."""
        if self._named_keys:
            return set()
        in_use = {key for key, record in state.items() if _is_in(key, self.source) and not is_kept(record)}
        return {key for key in in_use if not self._is_excluded(key)}

    def concerns(self, key: str) -> bool:
        """Return whether a key belongs to the source or to the target."""
        return _is_in(key, self.source) or _is_in(key, self.target)

    def is_missing(self, state: State) -> bool:
        """Return whether the right response is 404."""
        if self._named_keys:
            return not self._named_keys <= state.keys()
        return not self._with_excluded(state) or (bool(self.excluded) and not any(map(self._is_excluded, state)))

    def has_conflict(self, state: State) -> bool:
        """Return whether a key is in the way."""
        return self._is_named_key_in_use(state) or "refuse" in self._actions(state)

    def count_edits(self, state: State) -> int:
        """Return how many keys would be written or deleted."""
        return self._actions(state).count("write") + len(self._deletes(state, state))

    def allows_plan(self, edits: Edits, states: Sequence[State]) -> bool:
        """Return whether a search that has run during ``states`` may have found these edits."""
        return any(self._allows(edits, source, states) for source in states)

    def allows_entry(self, entry: Applied, states: Sequence[State]) -> bool:
        """Return whether an entry is right. ``states`` are those from the call's start to the entry.

        A copy may have read its source in any one of them. A move must take the source as the entry
        finds it, or it would lose a write. All target keys count as the entry finds them.
        """
        sources = [entry.before] if self.is_move else states
        return any(
            self._allows(entry.changes, source, [entry.before]) and self._has_true_copies(entry, source)
            for source in sources
        )

    def is_done_in(self, target: State, sources: Sequence[State]) -> bool:
        """Return whether the target needs no edit, for one of these states of the source."""
        return any(self._allows({}, source, [target]) for source in sources)

    def _allows(self, edits: Edits, source: State, targets: Sequence[State]) -> bool:
        """Compare the edits with one state of the source.

        Each edited key must need its edit in one of the ``targets``. Each other target key must
        need none in one of them.
        """
        originals = self.originals(source)
        deleted = {key for key, value in edits.items() if value is None}
        if not self._with_excluded(source) or not edits.keys() - deleted <= originals.keys():
            return False
        for key, original in originals.items():
            if key in edits:
                actions = {self._action(original, state.get(key)) for state in targets}
                may_write = "write" in actions or (self._mirrors_folder and "keep" in actions)
                is_right = may_write and edits[key] == original.value
            else:
                is_right = any(self._action(original, state.get(key)) == "keep" for state in targets)
            if not is_right:
                return False
        return any(deleted == self._deletes(source, state) for state in targets)

    def _has_true_copies(self, entry: Applied, source: State) -> bool:
        return all(
            is_kept(entry.after[key]) and _is_equal(entry.after[key], original)
            for key, original in self.originals(source).items()
            if key in entry.changes
        )

    def _actions(self, state: State) -> list[Action]:
        return [self._action(original, state.get(key)) for key, original in self.originals(state).items()]

    def _action(self, original: Record, existing: Record | None) -> Action:
        if existing is None:
            return "write"
        if self.mode == "only_new":
            return "keep"
        if not is_kept(existing):
            return "refuse"
        if _is_equal(existing, original):
            return "write" if self.is_move else "keep"
        return "refuse" if self.mode is None else "write"

    def _deletes(self, source: State, target: State) -> set[str]:
        if self.is_move:
            return set(_permanent(source, self.source))
        if self._mirrors_folder:
            others = _permanent(target, self.target).keys() - self.originals(source).keys()
            return {key for key in others if not self._is_excluded(key)}
        return set()

    @property
    def _mirrors_folder(self) -> bool:
        return self.mode == "exact" and self.source.endswith("/")

    @property
    def _named_keys(self) -> set[str]:
        """The single source key, or the chosen keys. Each must exist, and be permanent."""
        if not self.source.endswith("/"):
            return {self.source}
        return {self.source + name for name in self.names or ()}

    def _is_named_key_in_use(self, state: State) -> bool:
        return any(key in state and not is_kept(state[key]) for key in self._named_keys)


def _is_in(key: str, name: str) -> bool:
    return key.startswith(name) if name.endswith("/") else key == name


def _permanent(state: State, name: str) -> dict[str, Record]:
    return {key: record for key, record in state.items() if _is_in(key, name) and is_kept(record)}


def _is_equal(first: Record, second: Record) -> bool:
    return first.value == second.value and extras_of(first).flags == extras_of(second).flags
