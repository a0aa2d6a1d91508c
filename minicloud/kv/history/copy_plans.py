"""Plans the edits that copy or move a key or a folder. Nothing here changes the store.

A *folder* is a prefix that ends with ``/``. The search pauses regularly, so it reads a folder from
a frozen view, which shows all keys at the plan's revision.
"""

from __future__ import annotations

from collections.abc import Mapping
from itertools import chain
from typing import Literal, TypeAlias

from attrs import frozen

from minicloud.common.keys import MAX_KEY_BYTES
from minicloud.kv.commands import Guard
from minicloud.kv.history.plans import STEP_KEYS, EditPlan, Obstructed
from minicloud.kv.history.reads import Steps
from minicloud.kv.ranges import KeyRange
from minicloud.kv.records import Record, extras_of, is_permanent
from minicloud.kv.rewrites import holder_conflict
from minicloud.kv.store import Store
from minicloud.kv.views import FrozenView

STEP_BYTES = 1024 * 1024  # How many bytes of values one step of the search compares and hashes. That takes about 2 ms.

Mode: TypeAlias = Literal["only_new", "overwrite", "exact"]


@frozen
class Copy:
    """The names are two different keys, or two folders that do not overlap."""

    source: str
    target: str
    # What happens to a target key with another value. With None, the plan lists such keys in
    # ``kept``, and must not be carried out if there are any.
    mode: Mode | None
    is_move: bool
    # If not empty, only these keys of the source folder are copied. They include its name.
    chosen_keys: tuple[str, ...] = ()
    # The keys, and the subfolders with their final slash, that are neither copied nor deleted.
    # These names are relative to both folders.
    excluded: frozenset[str] = frozenset()

    @property
    def is_of_folder(self) -> bool:
        return self.source.endswith("/")

    @property
    def folders_to_read(self) -> list[str]:
        if self.chosen_keys or not self.is_of_folder:
            return []
        return [self.source, self.target] if self.mode == "exact" else [self.source]

    def target_of(self, key: str) -> str:
        return self.target + key.removeprefix(self.source)

    def is_excluded(self, name: str) -> bool:
        end = 0
        while end := name.find("/", end) + 1:
            if name[:end] in self.excluded:
                return True
        return name in self.excluded


class NoSource(Exception):
    """A source key is missing, or the source folder has nothing to copy."""

    def __init__(self, name: str) -> None:
        super().__init__(name)
        self.name = name


class NothingToExclude(Exception):
    """Neither folder has an excluded name. If it is mistyped, the meant key would be copied."""

    def __init__(self, name: str) -> None:
        super().__init__(name)
        self.name = name


class TooLarge(Exception):
    """The edits do not fit into one revision."""


class NameTooLong(Exception):
    """The new name of this source key would exceed MAX_KEY_BYTES."""

    def __init__(self, key: str) -> None:
        super().__init__(key)
        self.key = key


def plan_copy(store: Store, copy: Copy) -> Steps[EditPlan]:
    """Raises the exceptions of this module, and Obstructed."""
    plan = EditPlan(store.revision, accepts_any_value=copy.mode == "only_new")
    folders = yield from _read_folders(store, copy)
    plan.skipped = [key for folder in folders.values() for key in folder.in_use]
    if folders:
        sources = folders[copy.source].permanent
        found = chain(sources.items(), folders[copy.source].excluded.items())
        if all(_is_folder_marker(key, record) for key, record in found):
            raise NoSource(copy.source)
        yield from _check_excluded(store, copy)
    else:
        # Do not pause here, so that all keys are read at one revision.
        sources = {key: _read_key(store, key) for key in copy.chosen_keys or (copy.source,)}
    yield from _copy_keys(store, copy, sources, plan)

    # A Rewrite has only one guard. That is why a move cannot be exact.
    if copy.is_of_folder and copy.is_move:
        plan.guard = Guard(copy.source, plan.revision, len(sources))
    elif copy.is_of_folder and copy.mode == "exact":
        targets = folders[copy.target].permanent
        yield from _delete_other_keys(copy, sources, targets, plan)
        plan.guard = Guard(copy.target, plan.revision, len(targets) + len(folders[copy.target].excluded))
    return plan


def keys_in_use(store: Store, copy: Copy) -> Steps[list[str]]:
    folders = yield from _read_folders(store, copy)
    return [key for folder in folders.values() for key in folder.in_use]


@frozen
class _Folder:
    """The keys of a folder at one revision, in order. None is in two fields."""

    permanent: dict[str, Record]
    in_use: list[str]  # The locks and the expiring keys.
    excluded: dict[str, Record]  # The permanent keys among the excluded ones.


def _read_folders(store: Store, copy: Copy) -> Steps[dict[str, _Folder]]:
    # Freeze all folders before the first pause, so that they show the same revision.
    views = {name: store.freeze_range(KeyRange(name)) for name in copy.folders_to_read}
    folders = {}
    for name, view in views.items():
        folders[name] = yield from _read_folder(copy, name, view)
    return folders


def _read_folder(copy: Copy, name: str, view: FrozenView) -> Steps[_Folder]:
    folder = _Folder(permanent={}, in_use=[], excluded={})
    step_keys = 0
    while records := view.next_records():
        for key, record in records.items():
            if not key.startswith(name):
                continue  # A view has whole blocks, which can include the folder's neighbours.
            is_excluded = bool(copy.excluded) and copy.is_excluded(key.removeprefix(name))
            if is_permanent(record):
                (folder.excluded if is_excluded else folder.permanent)[key] = record
            elif not is_excluded:
                folder.in_use.append(key)
        step_keys += len(records)
        if step_keys >= STEP_KEYS:
            step_keys = 0
            yield
    return folder


def _check_excluded(store: Store, copy: Copy) -> Steps[None]:
    def exists(name: str) -> bool:
        return store.count(KeyRange(name)) > 0 if name.endswith("/") else store.get(name) is not None

    for count, name in enumerate(sorted(copy.excluded), start=1):
        if not (exists(copy.source + name) or exists(copy.target + name)):
            raise NothingToExclude(name)
        if count % STEP_KEYS == 0:
            yield


def _read_key(store: Store, key: str) -> Record:
    record = store.get(key)
    if record is None:
        raise NoSource(key)
    if (conflict := holder_conflict(store, key, record)) is not None:
        raise Obstructed(conflict)
    return record


def _is_folder_marker(key: str, record: Record) -> bool:
    """Return whether a key only stands for a folder, as those that Consul's tools create."""
    return key.endswith("/") and not record.value


def _copy_keys(store: Store, copy: Copy, sources: Mapping[str, Record], plan: EditPlan) -> Steps[None]:
    step_bytes = 0
    for count, (key, record) in enumerate(sources.items(), start=1):
        _copy_key(store, copy, key, record, plan)
        if not plan.is_one_step:
            raise TooLarge
        step_bytes += len(record.value)
        if count % STEP_KEYS == 0 or step_bytes >= STEP_BYTES:
            step_bytes = 0
            yield


def _copy_key(store: Store, copy: Copy, key: str, record: Record, plan: EditPlan) -> None:
    target = copy.target_of(key)
    if len(target.encode("utf-8")) > MAX_KEY_BYTES:
        raise NameTooLong(key)
    existing = store.get(target)
    if (conflict := holder_conflict(store, target, existing)) is not None:
        if existing is None or copy.mode != "only_new":
            raise Obstructed(conflict)
        plan.skipped.append(target)
        plan.unedited[target] = existing
        return

    flags = extras_of(record).flags
    if existing is not None:
        is_equal = existing.value == record.value and extras_of(existing).flags == flags
        if not is_equal and copy.mode in (None, "only_new"):
            plan.kept.append(target)
            plan.unedited[target] = existing
            return
        plan.depend_on(target, existing.revision)
    plan.depend_on(key, record.revision)

    if copy.is_move:
        # Write even an equal target, so that the store checks that the target still exists.
        # Otherwise, two opposite moves would consist only of deletes, and would erase both keys.
        plan.add_edit(target, existing, record.value, flags)
        plan.add_edit(key, record, value=None, flags=0)
    elif copy.mode == "exact" and existing is not None and existing.revision > plan.revision:
        # The target was written during the search. If it is new, and is deleted again before the
        # copy, the guard notices nothing. So this key needs an edit, even if it is equal.
        plan.add_edit(target, existing, record.value, flags)
    elif not plan.want(target, existing, record.value, flags):
        plan.unedited[target] = existing


def _delete_other_keys(
    copy: Copy, sources: Mapping[str, Record], targets: Mapping[str, Record], plan: EditPlan
) -> Steps[None]:
    for count, (key, record) in enumerate(targets.items(), start=1):
        if copy.source + key.removeprefix(copy.target) not in sources:
            plan.depend_on(key, record.revision)
            plan.add_edit(key, record, value=None, flags=0)
            if not plan.is_one_step:
                raise TooLarge
        if count % STEP_KEYS == 0:
            yield
