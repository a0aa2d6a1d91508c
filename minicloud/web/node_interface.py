"""The part of the node's public interface that the HTTP routes use."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from typing import Protocol

from twisted.internet.defer import Deferred

from minicloud.kv.commands import Command, Outcome, Record
from minicloud.kv.history import History, Position, WatchedKeys
from minicloud.kv.ranges import KeyRange
from minicloud.kv.views import FrozenView
from minicloud.node.proposals import OnOutcome
from minicloud.node.reads import OnReadable, Read
from minicloud.node.status import JoinRequest, MemberStatus, NodeStatus
from minicloud.node.watches import Watch
from minicloud.raft.configuration import Member


class StoreInterface(Protocol):
    """Read access to the replicated store."""

    @property
    def revision(self) -> int:
        """Revision of the last entry that was applied to the store."""

    @property
    def bytes_used(self) -> int:
        """Size of all keys and values, in bytes."""

    def __len__(self) -> int:
        """Return the number of keys."""

    def get(self, key: str) -> Record | None:
        """Return the record of a key, or None."""

    def items(self, keys: KeyRange) -> Iterator[tuple[str, Record]]:
        """Iterate over a range of keys in order. The caller must finish iterating in the same reactor turn."""

    def count(self, keys: KeyRange) -> int:
        """Return the number of keys in a range."""

    def freeze_range(self, keys: KeyRange) -> FrozenView:
        """Return an immutable view of a range of keys. It may include a few keys outside the range."""


class NodeInterface(Protocol):
    """A node. Cancelling one of its Deferreds never cancels a proposal."""

    @property
    def node_id(self) -> str:
        """Id of this node."""

    @property
    def leader(self) -> Member | None:
        """The current leader, as far as this node knows."""

    @property
    def last_contact_ms(self) -> int | None:
        """Time since the last contact with the leader, in milliseconds."""

    @property
    def store(self) -> StoreInterface:
        """The replicated state that this node has applied."""

    def expires_in(self, key: str, record: Record) -> float | None:
        """Return the seconds until a key expires; None if it is permanent."""

    def propose(self, command: Command, timeout_s: float) -> Deferred[Outcome]:
        """Replicate and apply a command."""

    def submit(self, command: Command, timeout_s: float, on_outcome: OnOutcome) -> None:
        """Replicate and apply a command, without a Deferred."""

    def check_age(self, has_begun: bool = False) -> None:
        """Raise Suspended if this process was just paused, for example by SIGSTOP. The request may be so old that its client has given up.

        Set ``has_begun`` for a request that is already in progress. Short pauses are then ignored.
        """

    def begin_read(self, timeout_s: float, on_readable: OnReadable) -> Read:
        """Call ``on_readable`` when a read of the store is linearizable."""

    @property
    def cluster_format(self) -> int:
        """The newest format that all members understand."""

    def wait_applied(self, revision: int, timeout_s: float) -> Deferred[None]:
        """Fire once this node has applied the entry with the index ``revision``."""

    @property
    def history(self) -> History:
        """The newest changes of the store."""

    def watch(self, keys: WatchedKeys, on_changes: Callable[[], object], after: Position | None = None) -> Watch:
        """Watch some keys. ``after`` must be a position that this node has applied."""

    def status(self) -> NodeStatus:
        """Return the status of this node."""

    @property
    def has_stored(self) -> bool:
        """Whether a key may ever have been written."""

    def dismiss(self, cluster_id: str) -> None:
        """Ignore another cluster for good."""

    def members(self) -> list[MemberStatus]:
        """Return this node's view of each member."""

    def join(self, request: JoinRequest, timeout_s: float) -> Deferred[None]:
        """Add a node as a member."""

    def remove(self, node_id: str, force: bool, timeout_s: float) -> Deferred[None]:
        """Remove a member."""

    def transfer(self, node_id: str | None, timeout_s: float) -> Deferred[None]:
        """Transfer leadership."""
