"""Hands the leadership to another member, and waits until it leads (thesis, section 3.10)."""

from __future__ import annotations

from twisted.internet.interfaces import IReactorTime
from twisted.internet.task import deferLater

from minicloud.node.driver import Driver
from minicloud.node.errors import NodeStopping, NotLeader, TransferFailed, UnknownMember
from minicloud.node.members.configuration_changes import check_leads
from minicloud.node.settings import TICK_S
from minicloud.raft.errors import LeaderOnly, Rejected
from minicloud.raft.role import Role


async def transfer_leadership(driver: Driver, reactor: IReactorTime, node_id: str | None, deadline_s: float) -> None:
    raft = driver.raft
    check_leads(driver)
    if node_id is not None and raft.log.configuration.get(node_id) is None:
        raise UnknownMember(node_id)
    if node_id == raft.node_id:
        return
    try:
        target = driver.gate.tell(raft.transfer_leadership, node_id)
    except LeaderOnly:
        raise NotLeader(driver.leader()) from None
    except Rejected as error:
        raise _failure(str(error) or "A transfer is under way.", raft.leader_id, has_begun=False) from None
    driver.wake()
    while raft.leader_id != target:
        if not driver.is_running:
            raise NodeStopping
        if raft.role is Role.LEADER and raft.transfer_target is None:
            raise _failure(f"{target} did not take over in time.", raft.leader_id, has_begun=True)
        if raft.role is not Role.LEADER and raft.leader_id not in (None, target, raft.node_id):
            raise TransferFailed(f"{raft.leader_id} was elected instead of {target}.", has_begun=True)
        if reactor.seconds() >= deadline_s:
            raise _failure(f"{target} did not take over in time.", raft.leader_id, has_begun=True)
        await deferLater(reactor, TICK_S)


def _failure(reason: str, leader_id: str | None, *, has_begun: bool) -> TransferFailed:
    """Name the leader, because "this node" would mislead a client whose request was forwarded."""
    leader = "No leader is known yet" if leader_id is None else f"{leader_id} still leads"
    return TransferFailed(f"{reason.removesuffix('.')}. {leader}.", has_begun=has_begun)
