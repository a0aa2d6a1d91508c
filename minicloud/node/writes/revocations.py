"""Keeps the commands of a token from entering the log behind its revocation or expiry.

A route checks a token against the store, but the log may be ahead of the store. Above all, a new
leader may not yet have applied a revocation that its predecessor has acknowledged. So the leader
checks the token again just before it appends a command.

An unapplied removal is no reason to refuse a command: the entry may be lost, or be a late retry
that removes nothing. The token is *in doubt* until the entry is applied, and its commands wait.

The same holds for an edit, a rotation and the end of a grace. After an edit, the leader checks the
command against the new rights. A change of members is no command, so ``ConfigurationChanges`` makes
the same checks for the token of an administrator.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence

from minicloud.http.problems import Problem
from minicloud.kv.commands import (
    Command,
    EditToken,
    Expire,
    IdempotentRequest,
    LoggedCommand,
    RevokeToken,
    RotateToken,
    Stamped,
)
from minicloud.kv.history.versions import Attribution
from minicloud.kv.store import Store
from minicloud.kv.tokens import Token
from minicloud.node.errors import NodeError, RightLost, TokenGone
from minicloud.node.quotas.priority import unwrapped
from minicloud.raft.core import Raft


class ByToken(Attribution, frozen=True, gc=False, kw_only=True):
    """The attribution of a command that needs its token to be valid. The token is not logged."""

    token: Token
    check: Callable[[Store, Token, Command], None]  # raises Problem if the token lacks a right


def removed_names(command: LoggedCommand | None) -> Sequence[str]:
    inner = None if command is None else unwrapped(command)
    if type(inner) is Expire:
        return [name for name, _ttl_revision in inner.tokens]
    return (inner.name,) if type(inner) is RevokeToken else ()


def restricted_names(command: LoggedCommand | None) -> Sequence[str]:
    """Like :func:`removed_names`, but include the tokens that may lose a right or a secret."""
    while type(command) is IdempotentRequest or type(command) is Stamped:
        command = command.command
    if type(command) is RevokeToken or type(command) is EditToken or type(command) is RotateToken:
        return (command.name,)
    if type(command) is Expire:
        return [name for name, _ in (*command.tokens, *command.secrets)]
    return ()


class Revocations:
    def __init__(self, raft: Raft, store: Callable[[], Store]) -> None:
        self._raft = raft
        self._store = store
        # For the name of a token, the index of the last entry that may restrict that token.
        self._indexes: dict[str, int] = {}
        self._searched_term: int | None = None  # The term for which ``_indexes`` is complete.

    def expect_removal(self) -> None:
        """Note that a removal is about to be appended, so that the log is searched again."""
        self._searched_term = None

    def refusal(self, author: ByToken, command: Command) -> NodeError | None:
        store = self._store()
        token = store.tokens.find(author.token.digest)
        if token is None:
            return TokenGone(author.token.name)
        if token is not author.token:
            try:
                author.check(store, token, unwrapped(command))
            except Problem as problem:
                return RightLost(problem.detail, **problem.extra)
        return None

    def is_in_doubt(self, token: Token) -> bool:
        """Return whether an unapplied entry may restrict the token."""
        applied_index = self._store().applied_index
        if self._searched_term != self._raft.current_term:
            self._searched_term = self._raft.current_term
            unapplied = self._raft.log.between(applied_index + 1, self._raft.log.last_index)
            self._indexes = {name: entry.index for entry in unapplied for name in restricted_names(entry.data)}
        return self._indexes.get(token.name, 0) > applied_index
