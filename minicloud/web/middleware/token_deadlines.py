"""Ends a token at a time of the clock, even if the cluster was off in between.

The store measures a token's ttl only while the cluster has a leader. So the secret of a token with
a ttl also ends with its *deadline*, a Unix time in milliseconds: ``mc_5f…e1_1767225600000``. The
secret's hash covers the deadline, so its holder cannot change it.

The store has only that hash. A node learns a deadline when it sees the secret. It then refuses the
token by its own clock, but removes nothing, because that clock may be wrong.
"""

from __future__ import annotations

from math import ceil

from minicloud.kv.tokens import MAX_TOKENS, Token
from minicloud.node.node import Node


def with_deadline(secret: str, deadline_s: float) -> str:
    """Return a secret that is refused from the Unix time ``deadline_s`` on."""
    return f"{secret}_{ceil(deadline_s * 1000)}"


class TokenDeadlines:
    """The deadlines that this node has seen."""

    def __init__(self, node: Node) -> None:
        self._node = node
        self._deadlines_s: dict[bytes, float] = {}
        """Maps the hash of a secret to its deadline."""
        self._checked_s = 0.0
        """The Unix time of the last call of ``has_any_just_passed``."""

    def learn(self, digest: bytes, secret: bytes) -> None:
        """Remember the deadline in a valid secret, if it has one."""
        match secret.split(b"_"):
            case [_mark, _random, deadline_ms] if deadline_ms.isdigit():
                if len(self._deadlines_s) >= 2 * MAX_TOKENS:
                    self._forget_removed_tokens()
                self._deadlines_s[digest] = int(deadline_ms) / 1000

    def _forget_removed_tokens(self) -> None:
        tokens = self._node.store.tokens
        self._deadlines_s = {digest: at_s for digest, at_s in self._deadlines_s.items() if tokens.find(digest)}

    def has_passed(self, token: Token) -> bool:
        """Return whether the token has a known deadline, and this node's clock has reached it."""
        deadline_s = self._deadlines_s.get(token.digest)
        return deadline_s is not None and deadline_s <= self._node.wall_s()

    def has_any_just_passed(self) -> bool:
        """Return whether a deadline has passed since the last call."""
        if not self._deadlines_s:
            return False
        since_s, self._checked_s = self._checked_s, self._node.wall_s()
        return any(since_s < at_s <= self._checked_s for at_s in self._deadlines_s.values())

    def ends_in(self, token: Token) -> float | None:
        """Return how many seconds a token has left at most. None if it never expires."""
        left_s = self._node.ends_in(token)
        deadline_s = self._deadlines_s.get(token.digest)
        if left_s is None or deadline_s is None:
            return left_s
        return max(0.0, min(left_s, deadline_s - self._node.wall_s()))
