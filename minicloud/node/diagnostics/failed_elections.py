"""Warns if this node's elections keep failing, and names the voters that are missing."""

from __future__ import annotations

from collections.abc import Callable

from twisted.logger import Logger

from minicloud.common.throttle import Throttle
from minicloud.raft.core import Raft
from minicloud.raft.role import Role

FAILURES_TO_WARN = 3  # A node warns after this many failed elections in a row. One or two are ordinary split votes.

_log = Logger(namespace="minicloud.node.incidents.failed_elections")  # Users' log filters know this name.


class FailedElections:
    """Counts the elections and pre-votes that have timed out since this node last had a leader."""

    def __init__(self, raft: Raft, now: Callable[[], float]) -> None:
        self._raft = raft
        self._count = 0
        self._warnings = Throttle(now)

    def before_tick(self) -> None:
        """Count a failure if the next tick ends an election. That tick also erases the votes."""
        raft = self._raft
        if raft.leader_id is not None:
            self._count = 0
        elif raft.role is not Role.FOLLOWER and raft.election_elapsed + 1 == raft.election_timeout:
            self._count += 1
            if self._count >= FAILURES_TO_WARN and self._warnings.admits():
                self._warn()

    def _warn(self) -> None:
        raft = self._raft
        others = [voter for voter in raft.configuration.voters if voter != raft.node_id]
        _log.warn(
            "this node has failed to be elected {count} times in a row. No answer from: {silent}. "
            "Refused by: {refused}. Run cloudctl status",
            count=self._count,
            silent=", ".join(voter for voter in others if voter not in raft.votes) or "none",
            refused=", ".join(voter for voter in others if raft.votes.get(voter) is False) or "none",
        )
