"""The commands that change the store, their outcomes, and the changes that they cause.

Each log entry has a *revision*: its index plus ``Store.revision_offset``. The offset is 0 until a backup of another cluster is restored.
"""

from __future__ import annotations

import re
from typing import Literal, TypeAlias

from msgspec import Struct

from minicloud.kv.ttl_clock import Checkpoint

MAX_KEY_BYTES = 1024
"""Longest key, in bytes of UTF-8. Keys must be short because every listing contains them."""

MAX_DELETED_KEYS = 10_000
"""Limit on the keys that one DeletePrefix deletes. Deleting that many blocks a node for about 15 ms."""

MAX_OPERATIONS = 1024
"""Limit on a transaction's conditions, and on the operations in each branch."""

OPERATION_OVERHEAD_BYTES = 64
"""Approximate size of an operation or an imported key in a log entry, without its key and value, in bytes."""

REVISION_BYTES = 20
"""Longest revision in a log entry, in bytes: 19 digits and a comma."""

_CONTROL_CHARACTER = re.compile(r"[\x00-\x1f\x7f-\x9f]")


class Precondition(Struct, frozen=True, gc=False, omit_defaults=True, forbid_unknown_fields=True):
    """Compare-and-set: a condition that the key must meet when the command is applied (RFC 9110, section 13.1)."""

    exists: bool | None = None
    """True for ``If-Match: *``, False for ``If-None-Match: *``, None for no such condition."""
    revisions: tuple[int, ...] | None = None
    """For ``If-Match: "5", "7"``: the key must exist at one of these revisions. None for no such condition."""

    def __len__(self) -> int:
        """Return the approximate size in a log, in bytes. A long list of revisions can be much larger than the key."""
        return REVISION_BYTES * len(self.revisions or ())


ALWAYS = Precondition()


class Fence(Struct, frozen=True, gc=False, forbid_unknown_fields=True):
    """A lock that the client must still hold: ``key`` must exist with this ``create_revision``."""

    key: str
    create_revision: int

    def __len__(self) -> int:
        """Return the approximate size in a log, in bytes."""
        return len(self.key) + REVISION_BYTES


class _Command(Struct, frozen=True, gc=False, tag_field="type", omit_defaults=True, forbid_unknown_fields=True):
    """Base class of the commands. Each is encoded as its fields plus a ``type`` tag."""


# Commands for a single key


class Put(_Command, frozen=True, tag="put"):
    """Set ``key`` to ``value``."""

    key: str
    value: bytes
    precondition: Precondition = ALWAYS
    ttl_ms: int = 0
    """Time after which the key expires, in milliseconds; 0 for a permanent key."""
    fence: Fence | None = None

    def __len__(self) -> int:
        """Return the approximate size in a log, in bytes."""
        size = len(self.key) + len(self.value)
        if self.precondition is ALWAYS and self.fence is None:
            return size  # nearly always
        return size + len(self.precondition) + len(self.fence or ())


class Delete(_Command, frozen=True, tag="delete"):
    """Remove ``key`` if it exists."""

    key: str
    precondition: Precondition = ALWAYS
    fence: Fence | None = None

    def __len__(self) -> int:
        """Return the approximate size in a log, in bytes."""
        return len(self.key) + len(self.precondition) + len(self.fence or ())


class Add(_Command, frozen=True, tag="add"):
    """Add ``by`` to the decimal integer in ``key``. A missing key is treated as 0. An existing key keeps its expiry."""

    key: str
    by: int
    ttl_ms: int = 0
    """See ``Put.ttl_ms``. Ignored if the key already exists."""
    fence: Fence | None = None

    def __len__(self) -> int:
        """Return the approximate size in a log, in bytes."""
        return len(self.key) + len(self.fence or ())


# Commands for many keys. Each is one log entry, so it is applied atomically.


class DeletePrefix(_Command, frozen=True, tag="delete_prefix"):
    """Remove the first MAX_DELETED_KEYS keys with that prefix."""

    prefix: str
    fence: Fence | None = None

    def __len__(self) -> int:
        """Return the approximate size in a log, in bytes."""
        return len(self.prefix)


class PutMany(_Command, frozen=True, tag="put_many"):
    """Set many keys: a batch of an import."""

    puts: tuple[tuple[str, bytes, int], ...]
    """Tuples ``(key, value, ttl_ms)``. If a key occurs twice, the last tuple wins."""
    fence: Fence | None = None

    def __len__(self) -> int:
        """Return the approximate size in a log, in bytes."""
        return sum([len(key) + len(value) + OPERATION_OVERHEAD_BYTES for key, value, _ttl_ms in self.puts])


class Get(_Command, frozen=True, tag="get"):
    """Read ``key``. Only transactions use Get. Other reads need no log entry."""

    key: str

    def __len__(self) -> int:
        """Return the approximate size in a log, in bytes."""
        return len(self.key)


Operation: TypeAlias = Put | Delete | Add | Get


class Condition(Struct, frozen=True, gc=False, omit_defaults=True, forbid_unknown_fields=True):
    """A condition of a transaction. Each field that is not None must match the key's current state."""

    key: str
    exists: bool | None = None
    revision: int | None = None
    create_revision: int | None = None
    value: bytes | None = None

    def __len__(self) -> int:
        """Return the approximate size in a log, in bytes."""
        return len(self.key) + len(self.value or b"")


class Transaction(_Command, frozen=True, tag="transaction"):
    """Run ``then`` if all conditions hold, else run ``otherwise``. Each operation sees the effects of earlier ones."""

    conditions: tuple[Condition, ...] = ()
    then: tuple[Operation, ...] = ()
    otherwise: tuple[Operation, ...] = ()
    fence: Fence | None = None

    def __len__(self) -> int:
        """Return the approximate size in a log, in bytes."""
        parts = (*self.conditions, *self.then, *self.otherwise)
        return sum(map(len, parts)) + OPERATION_OVERHEAD_BYTES * len(parts)


Write: TypeAlias = Put | Delete | Add | DeletePrefix | PutMany | Transaction
"""The writes that clients request."""


# Idempotent requests, and expiry


class Keyed(_Command, frozen=True, tag="keyed"):
    """A request with an ``Idempotency-Key``. ``command`` is applied only once, and retries return the first outcome."""

    id: str
    """The ``Idempotency-Key``."""
    fingerprint: bytes
    """A hash of the request. If a later request has the same id but another fingerprint, its outcome is KeyReused."""
    command: Put | Delete | Add | DeletePrefix | Transaction

    def __len__(self) -> int:
        """Return the approximate size in a log, in bytes."""
        return len(self.id) + len(self.fingerprint) + len(self.command)


class Expire(_Command, frozen=True, tag="expire"):
    """Remove expired keys and old outcomes. The store has no clock, so the leader decides what has expired."""

    keys: tuple[tuple[str, int], ...] = ()
    """Pairs ``(key, ttl_revision)``. If a client has renewed the key in the meantime, ``ttl_revision`` differs and the key is kept."""
    outcomes_through: int = 0
    """Forget the remembered outcomes of log entries up to this revision, see Keyed."""
    checkpoint: Checkpoint | None = None

    def __len__(self) -> int:
        """Return the approximate size in a log, in bytes."""
        starts_bytes = 0 if self.checkpoint is None else 2 * REVISION_BYTES * (1 + len(self.checkpoint.starts))
        return starts_bytes + sum([len(key) + OPERATION_OVERHEAD_BYTES for key, _ttl_revision in self.keys])


# Restoring a backup: Stage commands, then one Restore


class Stage(_Command, frozen=True, tag="stage"):
    """Add keys of a backup to a restore in progress. These "staged" keys are kept apart from the store's keys until the Restore."""

    restore_id: str
    begin: int
    """Number of keys that earlier Stage commands of this restore have added. If 0, a new restore begins and replaces any unfinished one."""
    puts: tuple[tuple[str, bytes, int], ...]
    """Tuples ``(key, value, ttl_ms)`` in key order. The keys must sort after those already staged."""

    def __len__(self) -> int:
        """Return the approximate size in a log, in bytes."""
        return sum([len(key) + len(value) + OPERATION_OVERHEAD_BYTES for key, value, _ttl_ms in self.puts])


class Restore(_Command, frozen=True, tag="restore"):
    """Replace all keys by the staged ones. Each gets the revision of this log entry."""

    restore_id: str
    count: int
    """Number of keys in the backup. All of them must be staged."""
    min_revision: int = 0
    """If the revision of this entry would be lower, it is raised to this one. Later entries count on from there."""

    def __len__(self) -> int:
        """Return the approximate size in a log, in bytes."""
        return OPERATION_OVERHEAD_BYTES


class Abandon(_Command, frozen=True, tag="abandon"):
    """Drop the staged keys of a restore."""

    restore_id: str

    def __len__(self) -> int:
        """Return the approximate size in a log, in bytes."""
        return OPERATION_OVERHEAD_BYTES


Command: TypeAlias = (
    Put | Delete | Add | DeletePrefix | PutMany | Transaction | Keyed | Expire | Stage | Restore | Abandon
)


class Record(Struct, frozen=True, gc=False, omit_defaults=True, forbid_unknown_fields=True):
    """The value of a key, with its revisions."""

    value: bytes
    revision: int
    """Revision of the log entry that wrote this value."""
    create_revision: int
    """Revision of the log entry that created the key. Writing a deleted key creates it again."""
    version: int
    """Number of writes to the key, including the one that created it."""
    ttl_ms: int = 0
    """Time after which the key expires, in milliseconds; 0 if it is permanent."""
    ttl_revision: int = 0
    """Revision of the log entry that started the ttl; 0 if the key is permanent. An Add does not restart the ttl."""


# Outcomes. Snapshots store the outcomes of Keyed commands, so each outcome needs a ``type`` tag for decoding.


class _Outcome(Struct, frozen=True, gc=False, tag_field="type", omit_defaults=True, forbid_unknown_fields=True):
    """Base class of the outcomes."""


class PutDone(_Outcome, frozen=True, tag="put"):
    """A Put was applied."""

    revision: int
    """The key's new revision: that of the log entry with the Put."""
    created: bool
    """Whether the key did not exist before."""


class DeleteDone(_Outcome, frozen=True, tag="delete"):
    """A Delete was applied."""

    revision: int
    """Revision of the log entry with the Delete."""
    deleted: bool
    """Whether the key existed."""


class AddDone(_Outcome, frozen=True, tag="add"):
    """An Add was applied."""

    revision: int
    """The key's new revision."""
    value: int
    """The new number."""
    created: bool
    """Whether the key did not exist before."""


class DeletePrefixDone(_Outcome, frozen=True, tag="delete_prefix"):
    """A DeletePrefix was applied."""

    revision: int
    """Revision of its log entry."""
    deleted: int
    """Number of keys that were deleted."""
    more: bool
    """Whether keys with the prefix remain. If so, propose the command again."""


class PutManyDone(_Outcome, frozen=True, tag="put_many"):
    """A PutMany was applied."""

    revision: int
    """Revision of its log entry, and the new revision of its keys."""
    written: int
    """Number of puts."""


class GetDone(_Outcome, frozen=True, tag="get"):
    """The result of a Get."""

    record: Record | None
    """None if the key does not exist."""


class PreconditionNotMet(_Outcome, frozen=True, tag="precondition_not_met"):
    """The precondition did not hold; nothing was changed."""

    current_revision: int | None
    """Current revision of the key, or None if it does not exist."""


class FenceLost(_Outcome, frozen=True, tag="fence_lost"):
    """The lock in the command's Fence no longer exists, or has another holder. Nothing was changed."""

    key: str
    """Key of the lock."""
    create_revision: int | None
    """Its current create_revision, or None if it does not exist."""


class NotANumber(_Outcome, frozen=True, tag="not_a_number"):
    """An Add failed: the value is not a decimal integer, or the sum overflows 64 bits. Nothing was changed."""

    current_revision: int
    """Current revision of the key."""
    overflows: bool
    """True if the sum overflows; False if the value is not a number."""


class TransactionDone(_Outcome, frozen=True, tag="transaction"):
    """A Transaction was applied."""

    revision: int
    """Revision of its log entry."""
    succeeded: bool
    """Whether the conditions held, and ``then`` was carried out."""
    results: tuple[PutDone | DeleteDone | AddDone | GetDone, ...]
    """The outcome of each operation, in order."""


class TransactionFailed(_Outcome, frozen=True, tag="transaction_failed"):
    """An operation of a Transaction failed; nothing was changed."""

    operation: int
    """Position of the failed operation in its branch, from 0."""
    succeeded: bool
    """Whether the conditions held. If so, the failed operation is in ``then``; if not, it is in ``otherwise``."""
    reason: PreconditionNotMet | FenceLost | NotANumber | ResultsTooLarge


class ResultsTooLarge(_Outcome, frozen=True, tag="results_too_large"):
    """The values that a Transaction reads are too large for one response."""

    limit_bytes: int


class KeyReused(_Outcome, frozen=True, tag="key_reused"):
    """A different request used the same ``Keyed.id``; nothing was changed."""

    revision: int
    """Revision of the log entry with the other request."""


class ExpireDone(_Outcome, frozen=True, tag="expire"):
    """An Expire was applied."""

    revision: int
    """Revision of its log entry."""
    expired: int
    """Number of keys that were removed."""
    forgotten: int
    """Number of outcomes that were forgotten."""


class StageDone(_Outcome, frozen=True, tag="stage"):
    """A Stage or an Abandon was applied."""

    revision: int
    """Revision of its log entry."""
    staged: int
    """Number of keys that are staged now."""


class RestoreDone(_Outcome, frozen=True, tag="restore"):
    """A Restore was applied."""

    revision: int
    """Revision of its log entry, and the new revision of all keys."""
    restored: int
    """Number of keys."""


class RestoreLost(_Outcome, frozen=True, tag="restore_lost"):
    """A Stage or Restore was rejected because it does not match the staged keys. For example, a newer restore has begun."""


WriteOutcome: TypeAlias = (
    PutDone
    | DeleteDone
    | AddDone
    | DeletePrefixDone
    | PutManyDone
    | PreconditionNotMet
    | FenceLost
    | NotANumber
    | TransactionDone
    | TransactionFailed
)
"""The possible outcomes of a Write."""

Outcome: TypeAlias = WriteOutcome | KeyReused | ExpireDone | StageDone | RestoreDone | RestoreLost


ChangeKind: TypeAlias = Literal["put", "delete", "expire"]


class Change(Struct, frozen=True, gc=False):
    """What a log entry changed about one key."""

    revision: int
    """Revision of the log entry."""
    number: int
    """Position of this change among the entry's changes, from 1; 0 if the entry changed only this key."""
    key: str
    kind: ChangeKind
    record: Record | None
    """The new record; None if the key does not exist any longer."""
    previous_revision: int | None
    """The key's previous revision; None if it did not exist."""


def key_problem(key: bytes) -> str | None:
    """Return what is wrong with a key from an HTTP request (percent-decoded), or None if it is valid.

    A key is 1 to MAX_KEY_BYTES bytes of UTF-8 without control characters (U+0000 to U+001F, U+007F to U+009F).
    """
    if not 1 <= len(key) <= MAX_KEY_BYTES:
        return f"a key has 1 to {MAX_KEY_BYTES} bytes, this one has {len(key)}"
    try:
        text = key.decode("utf-8")
    except UnicodeDecodeError as error:
        return f"a key must be UTF-8 text, but byte {error.start} of this one is invalid"
    return _control_problem("a key", text)


def prefix_problem(name: str, text: str) -> str | None:
    """Return what is wrong with a key prefix, or with a start position in a listing; None if it is valid.

    The rules are the same as for keys, except that ``text`` may be empty. ``name`` is the label to use in the message.
    """
    length = len(text.encode("utf-8"))
    if length > MAX_KEY_BYTES:
        return f"{name} has at most {MAX_KEY_BYTES} bytes, this one has {length}"
    return _control_problem(name, text)


def _control_problem(name: str, text: str) -> str | None:
    control = _CONTROL_CHARACTER.search(text)
    if control is None:
        return None
    return f"{name} must not have control characters, but has U+{ord(control[0]):04X} at character {control.start()}"
