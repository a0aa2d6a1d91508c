"""Commands as JSON: the ``data`` of a log entry. Values are base64.

``type`` names the command. A later version may add types or fields. This version rejects them, because a member must not guess
what a committed command means.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable
from itertools import chain
from typing import Any

from minicloud.kv.commands import (
    ALWAYS,
    MAX_KEY_BYTES,
    MAX_OPERATIONS,
    Abandon,
    Add,
    Command,
    Condition,
    Delete,
    DeletePrefix,
    Expire,
    Fence,
    Get,
    Keyed,
    Precondition,
    Put,
    PutMany,
    Restore,
    Stage,
    Transaction,
    key_problem,
    prefix_problem,
)
from minicloud.kv.ttl_clock import Checkpoint
from minicloud.limits import MAX_VALUE_BYTES_LIMIT
from minicloud.wire.errors import WireError
from minicloud.wire.fields import ENCODER, is_id
from minicloud.wire.handshake import CHECKPOINT_FORMAT, COMMANDS_FORMAT, FIRST_FORMAT, OFFSET_FORMAT
from minicloud.wire.limits import (
    MAX_FINGERPRINT_BYTES,
    MAX_INT,
    MAX_MANY_BYTES,
    MAX_REQUEST_ID_CHARACTERS,
    MAX_REVISIONS,
)


def check_command(command: Command) -> None:
    """Raise WireError if the command is invalid. Members run the same check when they decode an entry."""
    if type(command) is not Put:
        _CHECKS[type(command)](command)
        return
    check_key(command.key)
    if len(command.value) > MAX_VALUE_BYTES_LIMIT:
        check_value(command.value)
    if command.precondition is not ALWAYS:
        _check_precondition(command.precondition)
    if command.ttl_ms:
        _check_numbers((command.ttl_ms,))
    if command.fence is not None:
        _check_fence(command.fence)


def check_size(command: Command) -> None:
    """Raise WireError if a multi-key command is too large for one log entry. Costly, because it encodes the command."""
    inner = command.command if isinstance(command, Keyed) else command
    if isinstance(inner, PutMany | Transaction | Stage) and len(ENCODER.encode(inner)) > MAX_MANY_BYTES:
        raise WireError(f"the encoded command has more than {MAX_MANY_BYTES} bytes")


def format_of(command: Command) -> int:
    """Return the oldest format that supports the command, see ``minicloud.wire.handshake.FORMAT``."""
    if isinstance(command, Put) and not command.ttl_ms and command.fence is None:
        return FIRST_FORMAT
    if isinstance(command, Restore) and command.min_revision:
        return OFFSET_FORMAT
    if isinstance(command, Expire) and command.checkpoint is not None:
        return CHECKPOINT_FORMAT
    return FIRST_FORMAT if isinstance(command, Delete) and command.fence is None else COMMANDS_FORMAT


def check_key(key: str) -> None:
    """Raise WireError if the key is invalid."""
    if key.isascii() and key.isprintable() and 0 < len(key) <= MAX_KEY_BYTES:
        return  # a shortcut that covers nearly all keys
    problem = key_problem(key.encode("utf-8"))
    if problem is not None:
        raise WireError(problem)


def check_value(value: bytes) -> None:
    """Raise WireError if the value exceeds the highest size limit that a node can be configured with."""
    if len(value) > MAX_VALUE_BYTES_LIMIT:
        raise WireError(f"a value has at most {MAX_VALUE_BYTES_LIMIT} bytes, this one has {len(value)}")


def _check_delete(command: Delete) -> None:
    check_key(command.key)
    if command.precondition is not ALWAYS:
        _check_precondition(command.precondition)
    _check_fence(command.fence)


def _check_add(command: Add) -> None:
    check_key(command.key)
    _check_numbers((command.ttl_ms,))
    if not -MAX_INT - 1 <= command.by <= MAX_INT:
        raise WireError("the number to add must fit in a signed 64-bit integer")
    _check_fence(command.fence)


def _check_get(command: Get) -> None:
    check_key(command.key)


def _check_delete_prefix(command: DeletePrefix) -> None:
    problem = prefix_problem("a prefix", command.prefix)
    if problem is not None:
        raise WireError(problem)
    _check_fence(command.fence)


def _check_put_many(command: PutMany) -> None:
    _check_puts(command.puts)
    _check_fence(command.fence)


def _check_puts(puts: Iterable[tuple[str, bytes, int]]) -> None:
    for key, value, ttl_ms in puts:
        check_key(key)
        check_value(value)
        _check_numbers((ttl_ms,))


def _check_transaction(command: Transaction) -> None:
    for part in (command.conditions, command.then, command.otherwise):
        if len(part) > MAX_OPERATIONS:
            raise WireError(f"each list in a transaction has at most {MAX_OPERATIONS} items, this one has {len(part)}")
    for condition in command.conditions:
        _check_condition(condition)
    for operation in (*command.then, *command.otherwise):
        _CHECKS[type(operation)](operation)
    _check_fence(command.fence)


def _check_condition(condition: Condition) -> None:
    check_key(condition.key)
    check_value(condition.value or b"")
    _check_numbers((condition.revision or 0, condition.create_revision or 0))


def _check_keyed(command: Keyed) -> None:
    if not 0 < len(command.id) <= MAX_REQUEST_ID_CHARACTERS:
        raise WireError(f"the id of a request has 1 to {MAX_REQUEST_ID_CHARACTERS} characters, not {len(command.id)}")
    if len(command.fingerprint) > MAX_FINGERPRINT_BYTES:
        raise WireError(f"a fingerprint has at most {MAX_FINGERPRINT_BYTES} bytes, not {len(command.fingerprint)}")
    check_command(command.command)


def _check_expire(command: Expire) -> None:
    for key, _ttl_revision in command.keys:
        check_key(key)
    _check_numbers([command.outcomes_through, *(ttl_revision for _key, ttl_revision in command.keys)])
    if command.checkpoint is not None:
        check_checkpoint(command.checkpoint)


def check_checkpoint(checkpoint: Checkpoint) -> None:
    """Raise WireError if a number in the checkpoint is out of range."""
    _check_numbers(chain((checkpoint.revision, checkpoint.now_ms), *checkpoint.starts))


def _check_stage(command: Stage) -> None:
    _check_restore_id(command)
    _check_numbers((command.begin,))
    _check_puts(command.puts)


def _check_restore(command: Restore) -> None:
    _check_restore_id(command)
    _check_numbers((command.count,))
    if not 0 <= command.min_revision <= MAX_INT // 2:  # later revisions must fit, too
        raise WireError(f"a restore raises the revision to at most {MAX_INT // 2}")


def _check_restore_id(command: Stage | Restore | Abandon) -> None:
    if not is_id(command.restore_id):
        raise WireError("the id of a restore has 1 to 64 letters, digits, dots, underscores and hyphens")


def _check_fence(fence: Fence | None) -> None:
    if fence is not None:
        check_key(fence.key)
        _check_numbers((fence.create_revision,))


def _check_precondition(precondition: Precondition) -> None:
    revisions = precondition.revisions or ()
    if len(revisions) > MAX_REVISIONS:
        raise WireError(f"a precondition has at most {MAX_REVISIONS} revisions, this one has {len(revisions)}")
    _check_numbers(revisions)


def _check_numbers(numbers: Iterable[int]) -> None:
    if not all(0 <= number <= MAX_INT for number in numbers):
        raise WireError(f"revisions and times in a command are numbers from 0 to {MAX_INT}")


_CHECKS: dict[type, Callable[[Any], None]] = {
    Put: check_command,
    Delete: _check_delete,
    Add: _check_add,
    Get: _check_get,
    DeletePrefix: _check_delete_prefix,
    PutMany: _check_put_many,
    Transaction: _check_transaction,
    Keyed: _check_keyed,
    Expire: _check_expire,
    Stage: _check_stage,
    Restore: _check_restore,
    Abandon: _check_restore_id,
}
