"""The results of the methods for the history, and for changes that can be undone."""

from __future__ import annotations

from collections.abc import Mapping
from datetime import datetime
from typing import Any, Literal

from attrs import field, frozen

from minicloud.client.deserializing import JSON_NAME, Sparse
from minicloud.client.results import LeftOutKey


@frozen
class KeyVersion:
    """One version of a key: the change that one revision made to it."""

    key: str
    revision: int
    time: datetime | None
    """The time of the change, by the leader's clock. None if it is unknown."""
    by: str | None
    """The author: a token's name, ``(admin)`` or ``(anonymous)``. None if it is unknown."""
    note: str
    kind: Literal["put", "delete", "expiring"]
    """The kind of change.

    ``expiring`` means that the key got a ttl or a lease. The history does not keep such values.
    """
    value: bytes | None
    """The new value. None unless ``kind`` is ``put``, and with ``keys_only``."""
    document: Mapping[str, Any] = field(factory=dict, eq=False, repr=False)
    """The JSON object from the response."""
    previous_kind: Literal["put", "absent", "unknown"] | None = None
    """The kind of state that this version replaced. None unless the call had ``previous=True``."""
    previous_value: bytes | None = None
    """The value that this version replaced. None unless ``previous_kind`` is ``put``."""
    keys_in_revision: int | None = field(default=None, eq=False)
    """How many keys this revision changed, not counting keys that expire. None if unknown."""


@frozen
class HistoryGap:
    """A key for which the history has dropped some versions."""

    key: str
    kind: Literal["older", "repeats"]
    """Which versions were dropped.

    ``older``: all versions before ``revision``. ``repeats``: only versions that did not change the
    key.
    """
    revision: int
    time: datetime | None
    """The time of ``revision``; None if it is unknown."""


@frozen
class HistoryPage(Sparse):
    """One page of the history, with the newest version first."""

    versions: tuple[KeyVersion, ...]
    forgotten: tuple[Mapping[str, Any], ...]
    """The calls of ``forget`` that affected these keys.

    Each has a ``key`` or a ``prefix``, and ``revision``, ``time`` and ``by``.
    """
    next_cursor: str
    """Cursor for the next page; empty on the last page."""
    complete_since: int = 0
    """Keys deleted at or before this revision may be missing from the history entirely."""
    keeps_history: bool = True
    """False if the cluster has no history rule. Only current values are listed then."""
    gaps: tuple[HistoryGap, ...] = ()
    """The first 100 keys for which the history has dropped versions in the requested range.

    Set only on the first page.
    """
    gap_count: int = 0
    """The total number of keys with such a gap. Set only on the first page."""
    authors: tuple[str, ...] | None = None
    """If the filter ``by`` matched no change, this lists the authors who did make changes.

    Otherwise None.
    """


@frozen
class KeyChange(Sparse):
    """What an undo, an apply, a copy or a move would do to one key.

    ``value`` is the new value, and ``previous_value`` the current one. Either is None if the key
    does not exist in that state, or if the response omits the values.
    """

    key: str
    action: str
    """The kind of change: ``add``, ``change`` or ``delete``."""
    value: bytes | None
    previous_value: bytes | None
    omitted: bool = False
    """Whether the response omits this key's values, because there are too many values to show."""


@frozen
class RewriteResult:
    """The result of an undo, an apply, a copy or a move, or of its dry run.

    It is falsy if no key changes.
    """

    written: int
    deleted: int
    revision: int
    changes: tuple[KeyChange, ...] = ()
    """The first 10,000 changes. Set only in a dry run."""
    plan: str = ""
    """Identifies the changes of a dry run. Pass it as ``if_plan`` to make exactly those changes."""
    skipped: tuple[str, ...] = ()
    """The first 10,000 keys that are left alone, because they expire or are locks."""
    document: Mapping[str, Any] = field(factory=dict, eq=False, repr=False)
    """The JSON object from the response."""
    left_out: tuple[LeftOutKey, ...] = ()
    """The first 1,000 keys that an undo with ``partial`` could not revert, and skipped."""
    left_out_count: int = 0
    """The total number of keys that the undo skipped."""
    unknown_revisions: tuple[int, ...] = ()
    """The revisions that an undo with ``partial`` could not fully revert.

    Some of their changes are missing from the history.
    """
    incomplete: bool = False
    """Whether an undo with ``partial`` may have missed keys that ``left_out`` does not list.

    The history no longer has the names of such keys.
    """
    revisions: tuple[int, ...] = field(default=(), eq=False)
    """The revisions that this call wrote. A large undo takes several revisions."""
    remark: str = ""
    """A message about an undo, to be shown to the user.

    For example, an undo by author may warn that the history has dropped some changes, which that
    author may have made.
    """
    first_revision: int | None = field(default=None, eq=False)
    """The oldest revision that the undo would revert.

    Set only in the dry run of an undo by author.
    """

    def __bool__(self) -> bool:
        """Return whether any key changes."""
        return bool(self.written or self.deleted)


@frozen
class SetAsideFolder:
    """A directory into which a node moved its damaged files before it fetched the data again."""

    node_id: str
    path: str
    """The directory's path on that node's machine."""


@frozen
class ForgetResult(Sparse):
    """What ``forget`` removed, and where the values may still exist.

    The counts of what was removed are None after a retry, which finds nothing left to count.
    """

    revision: int
    removed_versions: int | None
    removed_notes: int | None
    current_keys: int | None
    """How many of the keys still have a current value."""
    keys_below: int = 0
    """If the call named a single key: how many other keys begin with that name, up to 1,000.

    If there are any, the caller may have meant a prefix.
    """
    set_aside: tuple[SetAsideFolder, ...] = ()
    """The directories of damaged files that may still contain the values. Delete them by hand."""
    unreached: tuple[str, ...] = ()
    """The members that could not be reached.

    They may also have directories like the ones in ``set_aside``.
    """
    document: Mapping[str, Any] = field(factory=dict, eq=False, repr=False)
    """The JSON object from the response."""


@frozen
class HistoryRule:
    """A retention rule: how many earlier versions of a prefix's keys are kept, and how long."""

    prefix: str
    versions: int
    age_s: float


@frozen
class HistoryRules:
    """All retention rules, and the current and maximum size of the history in bytes."""

    rules: tuple[HistoryRule, ...]
    size_bytes: int = field(metadata={JSON_NAME: "history_bytes"})
    limit_bytes: int = field(metadata={JSON_NAME: "max_history_bytes"})
    document: Mapping[str, Any] = field(factory=dict, eq=False, repr=False)
    """The JSON object from the response."""
