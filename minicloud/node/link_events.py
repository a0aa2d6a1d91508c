"""Passes the events of the links between nodes on to the parts of a node."""

from __future__ import annotations

from minicloud.node.parts import NodeParts
from minicloud.raft.errors import Contradicted
from minicloud.raft.messages import InstallSnapshotReply, Message


class LinkEvents:
    """Implements PeerEvents."""

    def __init__(self, parts: NodeParts) -> None:
        self._parts = parts

    def message_received(self, sender: str, message: Message) -> None:
        driver = self._parts.driver
        if not driver.is_running or driver.conditions.is_halted:
            return
        try:
            driver.take_message(sender, message)
        except Contradicted as error:
            if self._parts.identity is None:
                raise
            self._parts.identity.contradicted(error)
            return
        if isinstance(message, InstallSnapshotReply):
            driver.sender.replied(sender, message)
            driver.wake()

    def link_up(self, node_id: str, instance_id: str) -> None:
        driver = self._parts.driver
        self._parts.expiry.time.link_up(node_id)
        driver.links.forget_failure(node_id)
        has_new_data = self._parts.membership.link_up(node_id, instance_id)
        if driver.is_running:
            driver.end_rest()
            driver.gate.tell(driver.raft.link_up, node_id, has_new_data)
            driver.wake()

    def store_limit_reported(self, node_id: str, max_store_bytes: int) -> None:
        self._parts.store_limits[node_id] = max_store_bytes

    def link_lost(self, node_id: str) -> None:
        driver = self._parts.driver
        if driver.is_running:
            driver.end_rest()
            driver.round_trips.forget(node_id)
            driver.sender.link_lost(node_id)
            driver.leader_changes.record_closed_link(node_id)
            driver.gate.tell(driver.raft.link_lost, node_id)
            driver.wake()

    def dialling_failed(self, node_id: str, cause: str) -> None:
        self._parts.driver.links.record_failure(node_id, cause)

    def wrong_instance(self, node_id: str, instance_id: str) -> None:
        self._parts.membership.record_wrong_instance(node_id, instance_id)
