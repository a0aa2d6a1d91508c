"""Members that have moved to other addresses, and how to tell them from copies that run next to their original."""

from __future__ import annotations

from attrs import evolve

from minicloud.node.driver import Driver
from minicloud.node.errors import ChangeRejected
from minicloud.node.status import JoinRequest
from minicloud.raft.configuration import Configuration, Member


class Moves:
    """Finds the addresses that the configuration should have.

    A peer names its addresses in the handshake. It counts as moved only once we have dialled it. We try its listed address first, so a
    copy cannot take the place of a member that runs.
    """

    def __init__(self, node_id: str, driver: Driver) -> None:
        self._node_id = node_id
        self._driver = driver
        self.own: tuple[str, str] | None = None
        """The addresses of this node, see Introduction."""
        self._unchecked: dict[str, None] = {node_id: None}
        """Nodes that may run at other addresses than the committed configuration says."""

    def link_up(self, node_id: str) -> None:
        """Record that a peer has a new link."""
        self._unchecked[node_id] = None
        member = self._driver.raft.configuration.get(node_id)
        if member is not None and self._runs_at(member) == member.raft_addr:
            self._driver.peer_found(node_id)

    def next_move(self) -> Member | None:
        """Return a member with its new addresses; None if there are none to record."""
        raft = self._driver.raft
        for node_id in list(self._unchecked):
            member = raft.configuration.get(node_id)
            wanted = None if member is None else self._wanted(member)
            if member is None or wanted is None:
                del self._unchecked[node_id]
            elif wanted != member.addresses:
                if not self._holder(raft.configuration, node_id, wanted[0]):
                    return evolve(member, raft_addr=wanted[0], http_addr=wanted[1])
            elif raft.configuration_index <= raft.commit_index:
                del self._unchecked[node_id]
        return None

    def _wanted(self, member: Member) -> tuple[str, str] | None:
        if member.node_id == self._node_id:
            return self.own
        process = self._driver.process_of(member)
        return process.addresses if process is not None and process.reached_at else None

    def notice(self, request: JoinRequest) -> None:
        """If a member has no link, look for it at the address in its join request, too. See Driver.peer_moved."""
        driver = self._driver
        member = driver.raft.configuration.get(request.node_id)
        if member is None or not request.instance_id or member.instance_id not in ("", request.instance_id):
            return
        is_running = member.node_id == self._node_id or driver.process_of(member) is not None
        if request.cluster_id == driver.storage.identity.cluster_id and not is_running:
            driver.peer_moved(member, request.raft_addr)

    def check(self, configuration: Configuration, present: Member, request: JoinRequest) -> None:
        """Raise ChangeRejected unless the member itself asks for new addresses, and they are free."""
        process = self._driver.process_of(present)
        named = None if process is None else process.addresses
        if present.node_id == self._node_id:
            named = self.own or present.addresses
        # If a process names no addresses in its handshake, only its place tells it from a copy.
        is_in_place = process is not None and process.reached_at == present.raft_addr != request.raft_addr
        if named != (request.raft_addr, request.http_addr) and (named is not None or is_in_place):
            self._driver.record_refusal(present)
            raise ChangeRejected(
                f"{present.node_id} already runs, and this is a copy of its data folder. Stop the copy. "
                "To add its machine, start it with an empty data folder and another node_id."
            )
        if request.only == "move" and self._wanted(present) is None:
            raise ChangeRejected(f"The leader has not reached {present.node_id} at {request.raft_addr} yet.")
        if holder := self._holder(configuration, present.node_id, request.raft_addr):
            raise ChangeRejected(f"{request.raft_addr} is the address of {holder}.")

    def _holder(self, configuration: Configuration, node_id: str, raft_addr: str) -> str:
        """Return another member that is listed at that address and still runs there; empty if there is none."""
        for other in configuration.members:
            if other.node_id != node_id and other.raft_addr == raft_addr == self._runs_at(other):
                return other.node_id
        return ""

    def _runs_at(self, member: Member) -> str:
        if member.node_id == self._node_id:
            return (self.own or member.addresses)[0]
        process = self._driver.process_of(member)
        return "" if process is None else process.reached_at
