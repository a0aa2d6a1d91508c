"""Drops the keys that a stalled restore has uploaded so far.

A restore stalls when its client disconnects or the leader changes.
"""

from __future__ import annotations

from collections.abc import Callable

from twisted.logger import Logger
from twisted.python.failure import Failure

from minicloud.common.durations import DEFAULT_TIMEOUT_S
from minicloud.kv.commands import Abandon
from minicloud.kv.store import Store
from minicloud.node.errors import NodeError, Propose
from minicloud.raft.core import Raft
from minicloud.raft.role import Role

SILENCE_S = 60.0  # A restore that goes this long without new keys is abandoned, to free memory on every node.

_log = Logger(namespace="minicloud.node.restores")  # Users' log filters know this name.


class StalledRestore:
    """Only the leader abandons a restore."""

    def __init__(self, raft: Raft, propose: Propose, now: Callable[[], float]) -> None:
        self._raft = raft
        self._propose = propose
        self._now = now
        self._seen: tuple[int, str, int] | None = None  # The term, restore id and key count at the previous tick.
        self._since_s = 0.0  # When ``_seen`` last changed.

    def tick(self, store: Store) -> None:
        staged = store.staged
        if staged is None:
            return
        found = (self._raft.current_term, staged.restore_id, staged.records.count)
        if found != self._seen:
            self._seen = found
            self._since_s = self._now()
        elif self._raft.role is Role.LEADER and self._now() - self._since_s > SILENCE_S:
            _log.warn("dropping the {count} keys of an unfinished restore", count=staged.records.count)
            self._seen = None
            # After a NodeError, a later tick proposes the Abandon again.
            self._propose(Abandon(staged.restore_id), DEFAULT_TIMEOUT_S).addErrback(Failure.trap, NodeError)
