"""Ends a token at a time of the clock, even if the cluster was off in between.

The store measures a token's ttl only while the cluster has a leader. So the secret of a token with
a ttl also ends with its *deadline*, a Unix time in milliseconds: ``mc_5f…e1_1767225600000``. The
secret's hash covers the deadline, so its holder cannot change it.

The store has only that hash. A node learns a deadline when it sees the secret. It then refuses the
token by its own clock, but removes nothing, because that clock may be wrong.

After a rotation, an earlier secret also has the deadline of its grace, which is in the store.
"""

from __future__ import annotations

from math import ceil, inf

from minicloud.kv.commands import EarlierSecret
from minicloud.kv.tokens import MAX_VALID_SECRETS, Token
from minicloud.node.node import Node


def with_deadline(secret: str, deadline_s: float) -> str:
    return f"{secret}_{ceil(deadline_s * 1000)}"


class TokenDeadlines:
    """The deadlines that this node has seen."""

    def __init__(self, node: Node) -> None:
        self._node = node
        self._deadlines_s: dict[bytes, float] = {}  # Maps the hash of a secret to its deadline.
        self._checked_s = 0.0  # The Unix time of the last call of ``has_any_just_passed``.

    def learn(self, digest: bytes, secret: bytes) -> None:
        match secret.split(b"_"):
            case [_mark, _random, deadline_ms] if deadline_ms.isdigit():
                if len(self._deadlines_s) >= 2 * MAX_VALID_SECRETS:
                    self._forget_removed_tokens()
                self._deadlines_s[digest] = int(deadline_ms) / 1000

    def _forget_removed_tokens(self) -> None:
        tokens = self._node.store.tokens
        self._deadlines_s = {digest: at_s for digest, at_s in self._deadlines_s.items() if tokens.find(digest)}

    def has_passed(self, token: Token) -> bool:
        """Return whether this node's clock has reached a known deadline of ``token.digest``."""
        deadline_s = self._deadlines_s.get(token.digest, inf)
        # An open request holds the token as it was before any later rotation.
        current = self._node.store.tokens.find(token.digest)
        if current is not None and current.earlier and (grace := current.grace) is not None:
            deadline_s = min(deadline_s, grace.deadline_ms / 1000)
        return deadline_s <= self._node.wall_s()

    def has_any_just_passed(self) -> bool:
        """Return whether a deadline has passed since the last call."""
        graces_s = [secret.deadline_ms / 1000 for token in self._node.store.tokens for secret in token.earlier]
        since_s, self._checked_s = self._checked_s, self._node.wall_s()
        return any(since_s < at_s <= self._checked_s for at_s in (*self._deadlines_s.values(), *graces_s))

    def graces_left(self, token: Token) -> list[float]:
        return [left_s for secret in token.earlier if (left_s := self._grace_left(token, secret)) > 0]

    def _grace_left(self, token: Token, secret: EarlierSecret) -> float:
        deadline_s = min(secret.deadline_ms / 1000, self._deadlines_s.get(secret.digest, inf))
        token_s = self._node.ends_in(token)
        left_s = min(self._node.grace_ends_in(token, secret), deadline_s - self._node.wall_s())
        return left_s if token_s is None else min(left_s, token_s)

    def ends_in(self, token: Token) -> float | None:
        """Return how many seconds a token has left at most. None if it never expires."""
        left_s = self._node.ends_in(token)
        deadline_s = self._deadlines_s.get(token.digest)
        if left_s is None or deadline_s is None:
            return left_s
        return max(0.0, min(left_s, deadline_s - self._node.wall_s()))
