"""The interface between the links and the rest of the node."""

from __future__ import annotations

from collections.abc import Collection, Mapping
from typing import Protocol, TypeAlias

from attrs import frozen

from minicloud.raft.messages import Message

PeerIdentity: TypeAlias = tuple[str, str]
"""Node id and instance id. An empty instance id stands for any instance."""


@frozen
class PeerAddress:
    """The address of a peer, and the data folder that it must have."""

    raft_addr: str
    """``host:port`` to dial."""
    instance_id: str
    """The only instance accepted under this node id; empty accepts any."""


class PeerEvents(Protocol):
    """Events that the links report to the node. They always come from the reactor, never from within a call to Network."""

    def message_received(self, sender: str, message: Message) -> None:
        """Process a message from an authenticated peer. If this raises ProtocolViolation, the link closes."""

    def link_up(self, node_id: str, instance_id: str, peer_format: int) -> None:
        """Record that messages can be sent to that peer, and which instance it proved to be.

        ``peer_format`` is the newest format of entries and messages that it understands (see wire.handshake.FORMAT). This is called
        again whenever messages switch to a new connection; those in flight on the old one may be lost.
        """

    def still_arriving(self, node_id: str) -> None:
        """Record that entries or snapshot chunks sent to that peer are still arriving: they are not lost."""

    def link_lost(self, node_id: str) -> None:
        """Record that a link with that peer, dialled by either side, has closed. Its process may have died.

        Another link may still carry messages to that peer. This is not called if the link was closed because of ``set_peers``.
        """

    def removal_claimed(self, node_id: str, configuration_index: int) -> None:
        """Record that a peer rejects us, because its committed configuration, at that log index, does not name us.

        If our log has a configuration with a higher index, that peer lags behind, and its claim means nothing. This is called at
        each attempt to dial the peer, about every two seconds.
        """

    def cluster_offered(self, cluster_id: str) -> bool:
        """Join the cluster of a member that dials us, if possible. Called only while this node does not belong to a cluster.

        Returns whether this node has joined. Then the cluster id is on disk.
        """

    def claimed(self, node_id: str, cluster_id: str) -> None:
        """React to a peer's claim that this node is a member of the peer's cluster, although this node belongs to another one.

        This node has probably lost its disk, or has crashed while joining the peer's cluster. After the restart, it could not reach
        any member, so it founded its own cluster.
        """

    def in_other_cluster(self, node_id: str, cluster_id: str) -> None:
        """Record that a member's address leads to a node of another cluster. This is called at each attempt to dial it."""

    def wrong_instance(self, node_id: str, instance_id: str) -> None:
        """Record that a member runs with another data folder than the configuration names."""


class Network(Protocol):
    """The links, as the driver uses them."""

    def set_peers(
        self,
        peers: Mapping[str, PeerAddress],
        configuration_index: int | None,
        possible_members: Collection[PeerIdentity] = (),
    ) -> None:
        """Keep links to exactly these peers, and accept links only from them.

        ``configuration_index`` is the log index of the newest *committed* configuration, or 0 if none is known yet. Rejected peers
        are told this index. None means that this node is not a member itself: then it accepts every peer that knows the secret,
        because any of them may add it.

        ``possible_members`` are the members of all configurations that may be in force. Those that are not in ``peers`` are accepted as
        guests, see :class:`minicloud.peer.admission.Standing`.
        """

    def send(self, to: str, message: Message) -> bool:
        """Send a message now. Returns False if no link is up or its buffer is full; then the message is lost.

        ``to`` may also be a guest. Messages to a guest use the link that it dialled.
        """
