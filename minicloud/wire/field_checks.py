"""Derives the checks of a struct's fields from their types, such as ``kv.commands.Key``.

Each check raises WireError.
"""

from __future__ import annotations

import re
from collections.abc import Callable
from itertools import cycle
from types import NoneType, UnionType
from typing import Any, TypeAlias, Union, get_args, get_origin, get_type_hints

from msgspec import Struct, structs

from minicloud.common.json_lines import MAX_INT
from minicloud.common.keys import MAX_KEY_BYTES, key_problem, prefix_problem
from minicloud.common.limits import MAX_FLAGS, MAX_VALUE_BYTES_LIMIT, TOKEN_NAME_CHARACTER
from minicloud.kv.commands import Claim, Digest, Flags, Id, Key, Prefix, Signed, TokenName
from minicloud.wire.errors import WireError
from minicloud.wire.fields import is_id
from minicloud.wire.limits import MAX_FINGERPRINT_BYTES

Check: TypeAlias = Callable[[Any], None]


def check_key(key: str) -> None:
    if key.isascii() and key.isprintable() and 0 < len(key) <= MAX_KEY_BYTES:
        return  # a shortcut that covers nearly all keys
    problem = key_problem(key.encode("utf-8"))
    if problem is not None:
        raise WireError(problem)


def check_prefix(prefix: str) -> None:
    problem = prefix_problem("a prefix", prefix)
    if problem is not None:
        raise WireError(problem)


def check_value(value: bytes) -> None:
    """Refuse a value that exceeds the highest size limit that a node can be given."""
    if len(value) > MAX_VALUE_BYTES_LIMIT:
        raise WireError(f"a value has at most {MAX_VALUE_BYTES_LIMIT} bytes, this one has {len(value)}")


def check_flags(flags: int) -> None:
    if not 0 <= flags <= MAX_FLAGS:
        raise WireError(f"flags are a number from 0 to {MAX_FLAGS}")


def check_number(number: int) -> None:
    if not 0 <= number <= MAX_INT:
        raise WireError(f"revisions and times in a command are numbers from 0 to {MAX_INT}")


def _check_signed(number: int) -> None:
    if not -MAX_INT - 1 <= number <= MAX_INT:
        raise WireError("the number to add must fit in a signed 64-bit integer")


def _check_id(text: str) -> None:
    if not is_id(text):
        raise WireError("a name or an id has 1 to 64 letters, digits, dots, underscores and hyphens")


def _check_token_name(text: str) -> None:
    if not re.fullmatch(TOKEN_NAME_CHARACTER + "{1,64}", text):
        raise WireError("a token's name has 1 to 64 letters, digits, dots, underscores, hyphens, @ and +")


def _check_claim(text: str) -> None:
    """The rules for a prefix also suit a claim: it is short, and has no control characters."""
    if problem := prefix_problem("an issuer or a subject", text):
        raise WireError(problem)


def _check_digest(digest: bytes) -> None:
    if len(digest) != MAX_FINGERPRINT_BYTES:
        raise WireError(f"the hash of a token has {MAX_FINGERPRINT_BYTES} bytes")


_CHECKS: dict[object, Check] = {
    int: check_number,
    bytes: check_value,
    Key: check_key,
    Prefix: check_prefix,
    Id: _check_id,
    TokenName: _check_token_name,
    Claim: _check_claim,
    Digest: _check_digest,
    Flags: check_flags,
    Signed: _check_signed,
}


def check_of_fields(kind: type[Struct], check_struct: Check) -> Check:
    """Return the check of all fields of a struct. It passes nested structs to ``check_struct``."""
    checks = [
        (field.name, field.default, check)
        for field in structs.fields(kind)
        if (check := _check_of(field.type, check_struct))
    ]

    def check_fields(struct: Struct) -> None:
        for name, default, check in checks:
            value = getattr(struct, name)
            if value is not default and value is not None:
                check(value)

    return check_fields


def _check_of(hint: Any, check_struct: Check) -> Check | None:
    """Return None if all values of the type are valid."""
    if hint in _CHECKS:
        return _CHECKS[hint]
    parts = [part for part in get_args(hint) if part not in (NoneType, ...)]
    if get_origin(hint) in (Union, UnionType):
        (check,) = {_check_of(part, check_struct) for part in parts}
        return check
    if get_origin(hint) is tuple:
        return _check_of_items([_check_of(part, check_struct) for part in parts])
    if isinstance(hint, type) and issubclass(hint, tuple):
        return _check_of_items([_check_of(part, check_struct) for part in get_type_hints(hint).values()])
    return check_struct if isinstance(hint, type) and issubclass(hint, Struct) else None


def _check_of_items(checks: list[Check | None]) -> Check:
    """Take one check for each position, or one for all items of a ``tuple[X, ...]``."""

    def check_items(items: tuple[object, ...]) -> None:
        for item, check in zip(items, cycle(checks)):
            if check is not None:
                check(item)

    return check_items
