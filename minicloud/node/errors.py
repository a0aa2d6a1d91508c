"""The errors of a node. Each has its own HTTP response, see :mod:`minicloud.web.problems`."""

from __future__ import annotations

from typing import Any

from attrs import define
from twisted.internet.defer import Deferred

from minicloud.raft.configuration import Member


class NodeError(Exception):
    """Base class of the errors that callers of the node must expect."""

    def __str__(self) -> str:
        """Return the details, if there are any."""
        return str(getattr(self, "detail", ""))


@define(eq=False)
class NotLeader(NodeError):
    """Only the leader can do this; nothing was proposed. It is safe to send the request to another node."""

    leader: Member | None
    """The leader, as far as this node knows."""


@define(eq=False)
class ProposalUnresolved(NodeError):
    """The proposal may or may not be applied. Raised on a timeout, on shutdown, or when a snapshot replaces its log entry."""


@define(eq=False)
class ProposalLost(NodeError):
    """Another leader's entry replaced the proposal in the log. It will never be applied, so it is safe to retry."""

    leader: Member | None


@define(eq=False)
class Overloaded(NodeError):
    """Too many proposals are pending; nothing was proposed."""

    pending: int


@define(eq=False)
class OutcomesFull(NodeError):
    """The store has no room for another ``Idempotency-Key``; nothing was proposed. Room is freed within about a minute."""


@define(eq=False)
class ResultsFull(NodeError):
    """The store has no room to remember a transaction's results; nothing was proposed. Room is freed within about a minute."""

    result_bytes: int


@define(eq=False)
class StoreFull(NodeError):
    """The write would take the store beyond ``max_store_bytes``; nothing was proposed."""

    store_bytes: int
    max_store_bytes: int
    voter: str
    """Id of the voter with the smallest limit."""
    is_restore: bool = False
    """Whether the write is part of a backup that is too large by itself."""

    @property
    def detail(self) -> str:
        """The reason and the remedy."""
        limit = f"{self.max_store_bytes:,} bytes (the limit of node {self.voter})"
        remedy = "raise max_store_bytes; if that is auto, give the nodes more memory"
        if self.is_restore:
            return f"The backup needs more than {limit}, so nothing was changed. To restore it, {remedy}."
        return (
            f"The store has no room for this write: it uses {self.store_bytes:,} of {limit}. Delete keys, or {remedy}."
        )


@define(eq=False)
class UpgradeNeeded(NodeError):
    """A member runs an older version, which does not understand the command; nothing was proposed."""


@define(eq=False)
class ReadTimeout(NodeError):
    """A read timed out while waiting for the leader's confirmation or for a revision."""

    detail: str


@define(eq=False)
class HistoryCompacted(NodeError):
    """This node no longer has all the changes that the watcher missed."""

    revision: int
    """The oldest revision from which a watch can continue: the node still has all later changes."""


@define(eq=False)
class ChangeInProgress(NodeError):
    """The last membership change is not committed yet. Changes are made one at a time (thesis, section 4.1)."""


@define(eq=False)
class UnknownMember(NodeError):
    """No member has that id."""

    node_id: str


@define(eq=False)
class UnknownCluster(NodeError):
    """This node has not met another cluster with that id."""

    cluster_id: str


@define(eq=False)
class QuorumAtRisk(NodeError):
    """After the membership change, the healthy voters would not form a majority."""

    detail: str


@define(eq=False)
class ChangeRejected(NodeError):
    """The membership change cannot be made, not even with ``force``."""

    detail: str


@define(eq=False)
class TransferFailed(NodeError):
    """Leadership was not transferred: either this node still leads, or an election will choose a leader."""

    detail: str
    has_begun: bool
    """Whether the transfer had begun before it failed."""


@define(eq=False)
class NodeStopping(NodeError):
    """The node is shutting down, or its disk failed."""


@define(eq=False)
class NodeStarting(NodeError):
    """The node does not take part in its cluster yet."""


@define(eq=False)
class Suspended(NodeError):
    """The node serves only stale reads, because its disk is full or it is unsure which cluster it belongs to.

    Also raised just after this process was paused: a request that waited through the pause may be too old to apply safely.
    """

    detail: str


def fire(deferred: Deferred[Any], result: object) -> None:
    """Fire a Deferred with a result, or fail it if the result is an error."""
    if isinstance(result, Exception):
        deferred.errback(result)
    else:
        deferred.callback(result)
