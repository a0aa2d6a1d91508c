"""Finds the new addresses of members that have moved.

A moved member must be told from a *clone*: a second node that was started from a copy of the
member's data folder, and runs at the same time as the original.
"""

from __future__ import annotations

from collections.abc import Callable

from attrs import evolve

from minicloud.node.driver import Driver
from minicloud.node.errors import ChangeRejected
from minicloud.node.members.join_request import JoinRequest
from minicloud.raft.configuration import Configuration, Member


def id_is_taken(member: Member) -> ChangeRejected:
    """Return the error for an operator's join that would give a running member other addresses."""
    return ChangeRejected(
        f"The id {member.node_id} is taken: that member runs at {member.raft_addr}, with HTTP at {member.http_addr}. "
        "If you mean that member, it has joined already. A new node needs another node_id and an empty data directory. "
        f"To move {member.node_id}, stop it, change its addresses, and start it. "
        f"If only its listed addresses are wrong, leave it running, run 'cloudctl remove {member.node_id}', "
        "and repeat this join."
    )


class Moves:
    """Detects members that have moved to new addresses, which the configuration should then list.

    A peer states its addresses in the handshake, but counts as moved only once we have reached it
    at the new address. We dial the address in the configuration first, so a clone cannot take the
    place of a member that still runs there.
    """

    def __init__(self, node_id: str, driver: Driver, own_addresses: Callable[[], tuple[str, str] | None]) -> None:
        self._node_id = node_id
        self._driver = driver
        self._own_addresses = own_addresses
        # Nodes whose actual addresses may differ from those in the committed configuration.
        self._unchecked: dict[str, None] = {node_id: None}

    def link_up(self, node_id: str) -> None:
        self._unchecked[node_id] = None
        member = self._driver.raft.configuration.get(node_id)
        if member is not None and self._runs_at(member) == member.raft_addr:
            self._driver.links.peer_found(node_id)

    def next_move(self) -> Member | None:
        """Return a member that has moved, with its new addresses filled in, or None."""
        raft = self._driver.raft
        for node_id in list(self._unchecked):
            member = raft.configuration.get(node_id)
            wanted = None if member is None else self._actual_addresses(member)
            if member is None or wanted is None:
                del self._unchecked[node_id]
            elif wanted != member.addresses:
                raft_addr, http_addr = wanted
                if not self._member_running_at(raft.configuration, node_id, raft_addr):
                    return evolve(member, raft_addr=raft_addr, http_addr=http_addr)
            elif raft.configuration_index <= raft.commit_index:
                del self._unchecked[node_id]
        return None

    def _actual_addresses(self, member: Member) -> tuple[str, str] | None:
        if member.node_id == self._node_id:
            return self._own_addresses()
        process = self._driver.links.process_of(member)
        return process.addresses if process is not None and process.reached_at else None

    def dial_requested_address(self, request: JoinRequest) -> None:
        """Also dial a member at the address in its join request, if we have no link to it."""
        driver = self._driver
        member = driver.raft.configuration.get(request.node_id)
        if member is None or not request.instance_id or member.instance_id not in ("", request.instance_id):
            return
        is_running = member.node_id == self._node_id or driver.links.process_of(member) is not None
        if request.cluster_id == driver.storage.identity.cluster_id and not is_running:
            driver.links.peer_moved(member, request.raft_addr)

    def check_move(self, configuration: Configuration, present: Member, request: JoinRequest) -> None:
        """Raise ChangeRejected if the request comes from a clone, or if its address is taken.

        Also raise it if the leader has not reached the member at that address yet.
        """
        if self._is_from_clone(present, request):
            self._driver.links.record_refusal(present.node_id)
            raise ChangeRejected(
                f"{present.node_id} already runs, and this is a copy of its data directory. Stop the copy. "
                "To add its machine, start it with an empty data directory and another node_id."
            )
        if request.only == "move" and self._actual_addresses(present) is None:
            raise ChangeRejected(f"The leader has not reached {present.node_id} at {request.raft_addr} yet.")
        if holder := self._member_running_at(configuration, present.node_id, request.raft_addr):
            raise ChangeRejected(f"{request.raft_addr} is the address of {holder}.")

    def _is_from_clone(self, present: Member, request: JoinRequest) -> bool:
        if present.node_id == self._node_id:
            return (request.raft_addr, request.http_addr) != (self._own_addresses() or present.addresses)
        return self.runs_elsewhere(present, request)

    def runs_elsewhere(self, present: Member, request: JoinRequest) -> bool:
        """Return whether the member is known to run at other addresses than the request names."""
        announced = self._announced_addresses(present)
        if announced is not None:
            return (request.raft_addr, request.http_addr) != announced
        # Some processes name no addresses in their handshake. We then know only the Raft address at
        # which we have reached the process.
        return self._runs_at(present) == present.raft_addr and request.raft_addr != present.raft_addr

    def announces_listed_addresses(self, member: Member) -> bool:
        return self._announced_addresses(member) == member.addresses

    def _announced_addresses(self, member: Member) -> tuple[str, str] | None:
        if member.node_id == self._node_id:
            return self._own_addresses()
        process = self._driver.links.process_of(member)
        return None if process is None else process.addresses

    def _member_running_at(self, configuration: Configuration, node_id: str, raft_addr: str) -> str:
        for other in configuration.members:
            if other.node_id != node_id and other.raft_addr == raft_addr == self._runs_at(other):
                return other.node_id
        return ""

    def _runs_at(self, member: Member) -> str:
        if member.node_id == self._node_id:
            raft_addr, _http_addr = self._own_addresses() or member.addresses
            return raft_addr
        process = self._driver.links.process_of(member)
        return "" if process is None else process.reached_at
