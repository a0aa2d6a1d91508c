"""What :mod:`minicloud.clustering` can do with a node, to bring it into its cluster."""

from __future__ import annotations

from minicloud.node.conditions import Conditions, NodeCondition
from minicloud.node.node import Node
from minicloud.node.parts import IdentityHooks, NodeParts
from minicloud.node.upkeep import Upkeep
from minicloud.peer.interface import Network
from minicloud.raft.core import Raft
from minicloud.storage.errors import StorageError


class NodeControl:
    """Starts, stops and suspends a node. ``node`` has what the routes may know, too."""

    def __init__(self, parts: NodeParts, node: Node, upkeep: Upkeep) -> None:
        self._parts = parts
        self._upkeep = upkeep
        self.node = node
        self.lobby = parts.lobby  # Can hold requests back until the node has started. They are then retried.

    # Starting and stopping

    def load(self) -> None:
        """Load the state on disk. The node must not be running. Raises StorageError."""
        self._parts.load(self.node.propose, self.node.submit)

    def start(self, links: Network) -> None:
        self._parts.driver.start(links)
        self._upkeep.start()

    def stop(self) -> None:
        """The data folder stays open, so :meth:`load` and :meth:`start` may follow."""
        self._parts.stop()

    @property
    def is_running(self) -> bool:
        return self._parts.driver.is_running

    # The cluster

    def use_identity(self, hooks: IdentityHooks) -> None:
        """Set the hooks that ``Node.status`` and ``Node.dismiss`` use for other clusters."""
        self._parts.identity = hooks

    def announce(self, addresses: tuple[str, str]) -> None:
        """Set the Raft and HTTP addresses that this node puts in the configuration if it leads."""
        self._parts.addresses = addresses

    @property
    def raft(self) -> Raft:
        """The state of consensus. Read only. :meth:`load` replaces this object."""
        return self._parts.driver.raft

    def instance_of(self, node_id: str) -> str:
        return self._parts.membership.instance_of(node_id)

    def claim_removal(self, configuration_index: int) -> bool:
        """Record a peer's claim that the configuration at that index has removed this node.

        Return whether the claim is new.
        """
        return self._parts.driver.gate.tell(self._parts.driver.raft.removal_claimed, configuration_index)

    def refresh_links(self) -> None:
        """Send the peers the member list again, along with our decisions about other clusters."""
        self._parts.driver.links.refresh()

    # Reasons not to serve

    @property
    def conditions(self) -> Conditions:
        return self._parts.driver.conditions

    @property
    def unusable_folder_reason(self) -> str:
        return self._parts.driver.conditions.unusable_folder_reason

    def suspend(self, condition: NodeCondition, problem: str) -> None:
        self._parts.driver.suspend(condition, problem)

    def disk_failed(self, error: StorageError) -> None:
        """Stop this node, because code outside the driver had a disk error in its data folder."""
        self._parts.driver.failed(error)

    def halt_if_caused_by_lost_data(self, error: Exception) -> bool:
        return self._parts.driver.disk_trouble.halt_if_caused_by_lost_data(error)
