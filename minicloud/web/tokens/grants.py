"""Turns the rights that the administrator asks for into those that a Token stores.

Its functions raise Problem. In a stored token, empty ``prefixes`` mean all keys, so no request may
lead to an empty list by accident.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from itertools import product

from attrs import frozen

from minicloud.common.keys import prefix_problem
from minicloud.common.prefixes import folder_of, is_open_ended
from minicloud.http.problems import Code
from minicloud.kv.tokens import Token
from minicloud.wire.limits import MAX_PREFIXES


@frozen
class Grant:
    read_only: bool
    prefixes: tuple[str, ...]
    read_prefixes: tuple[str, ...]
    paused: tuple[int, ...]


def check_prefixes(field: str, prefixes: Iterable[str]) -> None:
    for prefix in prefixes:
        # An empty prefix usually comes from an unset variable, and would grant access to all keys.
        problem = prefix_problem("a prefix", prefix) if prefix else "a prefix is empty, so it matches all keys"
        if problem:
            raise Code.BAD_BODY(f"{field}: {problem}")


def check_new_prefixes(prefixes: Sequence[str], *, raw_prefix: bool, auth_reads: bool | None) -> None:
    """Refuse the prefixes that would limit a token less than they seem to."""
    for prefix in prefixes:
        if is_open_ended(prefix) and not raw_prefix:
            raise Code.BAD_PARAMETER(
                f"The prefix {prefix!r} ends in a letter or a digit, so it also matches keys such as {prefix + '2'!r}. "
                "If the token is for the one key or lock of that name, and such keys do not matter, add --raw-prefix "
                f"(raw_prefix in Python and over HTTP). For the keys in the folder, write {folder_of(prefix)!r}."
            )
    if prefixes and auth_reads is None:
        raise Code.OPEN_READS(
            "Anybody may read all keys of this cluster without a token, so prefixes would hide nothing. "
            "Give all readers a token, set auth_reads: true (MINICLOUD_AUTH_READS=true) on every node, and restart "
            "the nodes. If the prefixes are meant to limit only writes, set auth_reads: false instead."
        )


def new_grant(prefixes: Sequence[str], read_prefixes: Sequence[str], *, read_only: bool) -> Grant:
    if read_only:
        return _grant((), [*prefixes, *read_prefixes], paused=[each for each in prefixes if each not in read_prefixes])
    return _grant(prefixes, read_prefixes, paused=()) if prefixes or read_prefixes else _all_keys(read_only=False)


def edited_grant(
    token: Token, *, added: Sequence[str], added_to_read: Sequence[str], removed: Sequence[str], read_only: bool | None
) -> Grant:
    """Return a token's rights after an edit. ``read_only`` is None unless the edit switches."""
    _check_editable(token, removed)
    held = token.prefixes + token.read_prefixes
    if not held:
        return _edited_for_all_keys(token, has_additions=bool(added or added_to_read), read_only=read_only)
    if added and token.read_only and read_only is None:
        raise Code.BAD_BODY(
            f"The token {token.name!r} is read-only, so nothing was changed. Say whether it stays so: add --read-only "
            "or --read-write (read_only in Python and over HTTP)."
        )
    kept = [prefix for prefix in held if prefix not in removed]
    writable = [prefix for prefix in kept if prefix in token.prefixes and not token.read_only] + [*added]
    paused = [held[position] for position in token.paused]
    paused = [prefix for prefix in paused if prefix in kept and prefix not in (*added, *added_to_read)]
    if not (kept or added or added_to_read):
        raise Code.BAD_BODY(
            f"Without a prefix, the token {token.name!r} would reach all keys. Add another one, or revoke the token."
        )
    if read_only:
        paused = [prefix for prefix in paused + writable if prefix not in added_to_read]
        return _grant((), [*kept, *added, *added_to_read], paused)
    if read_only is False:
        writable += paused
        paused = []
        if not writable:
            raise Code.BAD_BODY(
                f"The token {token.name!r} has only prefixes to read. "
                "Also name those that it may write, with --add-prefix (add_prefixes in Python and over HTTP)."
            )
    return _grant(writable, [*(prefix for prefix in kept if prefix not in writable), *added_to_read], paused)


def _check_editable(token: Token, removed: Sequence[str]) -> None:
    if token.admin:
        raise Code.BAD_BODY(
            f"The token {token.name!r} is an administrator's, so it cannot be edited. "
            "Revoke it, and create a token with fewer rights."
        )
    held = token.prefixes + token.read_prefixes
    for prefix in removed:
        if prefix not in held:
            has = " and ".join(map(repr, held)) or "all keys"
            raise Code.BAD_BODY(f"The token {token.name!r} has no prefix {prefix!r}. It is for {has}.")


def _edited_for_all_keys(token: Token, *, has_additions: bool, read_only: bool | None) -> Grant:
    if has_additions:
        raise Code.BAD_BODY(
            f"The token {token.name!r} is for all keys, so a prefix would take the other keys away. "
            "Create a new token with the prefixes that it needs."
        )
    if token.backup and read_only is False:
        raise Code.BAD_BODY(f"The token {token.name!r} is for backups, and such a token cannot write.")
    return _all_keys(read_only=token.read_only if read_only is None else read_only)


def _all_keys(*, read_only: bool) -> Grant:
    return Grant(read_only, prefixes=(), read_prefixes=(), paused=())


def _grant(writable: Sequence[str], readable: Sequence[str], paused: Sequence[str]) -> Grant:
    """Without ``writable``, the token is read-only, and ``readable`` become its ``prefixes``."""
    writable, readable = tuple(dict.fromkeys(writable)), tuple(dict.fromkeys(readable))
    if (count := len({*writable, *readable})) > MAX_PREFIXES:
        raise Code.BAD_BODY(f"expected at most {MAX_PREFIXES} prefixes in both lists together, not {count}")
    for read_prefix, prefix in product(readable, writable):
        if read_prefix.startswith(prefix):
            raise Code.BAD_BODY(
                f"read_prefixes: the token could still write {read_prefix!r}, because the prefix {prefix!r} covers it. "
                "Give it only the prefixes that it must write"
            )
    positions = tuple(position for position, prefix in enumerate(writable + readable) if prefix in paused)
    if writable:
        return Grant(read_only=False, prefixes=writable, read_prefixes=readable, paused=positions)
    return Grant(read_only=True, prefixes=readable, read_prefixes=(), paused=positions)
