"""The status of a node, and what it knows about the other members."""

from __future__ import annotations

from minicloud.kv.sizes import store_bytes
from minicloud.node.driver import Driver
from minicloud.node.rivals import Rivals
from minicloud.node.settings import TICK_MS
from minicloud.node.status import MemberStatus, NodeStatus
from minicloud.raft.configuration import Member
from minicloud.raft.progress import Mode
from minicloud.raft.role import Role

_STATES = {
    Role.LEADER: "Leader",
    Role.FOLLOWER: "Follower",
    Role.PRE_CANDIDATE: "Candidate",
    Role.CANDIDATE: "Candidate",
}


def state_of(driver: Driver, node_id: str) -> str:
    """Return the node's state in one word, see NodeStatus."""
    raft = driver.raft
    configuration = raft.log.configuration
    is_out = bool(configuration.members) and configuration.get(node_id) is None
    if raft.is_removal_claimed or (is_out and raft.commit_index >= raft.log.configuration_index):
        return "Removed"
    if raft.role is Role.LEADER or configuration.is_voter(node_id):
        return _STATES[raft.role]
    return "Learner"


def status_of(
    driver: Driver,
    node_id: str,
    rivals: Rivals,
    is_founding: bool,
    bootstrap_expect: int,
    unreachable: tuple[Member, str] | None,
) -> NodeStatus:
    """Return the node's status. For ``unreachable``, see Node.unreachable_leader."""
    raft, applied_index = driver.raft, driver.store.applied_index
    identity, catch_up_index = driver.storage.identity, raft.catch_up_index
    displacement = driver.displacement if raft.is_removal_claimed else ""
    return NodeStatus(
        node_id=node_id,
        state=state_of(driver, node_id),
        leader=driver.leader(),
        term=raft.current_term,
        commit_index=raft.commit_index,
        applied_index=applied_index,
        last_log_index=raft.log.last_index,
        snapshot_index=raft.snapshot.index if raft.snapshot is not None else 0,
        log_entries=raft.log.last_index - raft.log.base_index,
        log_bytes=raft.log.byte_size,
        last_contact_ms=driver.contact.age_ms,
        pending_proposals=driver.proposals.pending,
        caught_up=catch_up_index is not None and applied_index >= catch_up_index,
        cluster_id=identity.cluster_id,
        instance_id=identity.instance_id,
        configuration=raft.log.configuration,
        configuration_index=raft.log.configuration_index,
        committed_configuration=raft.committed_configuration[1],
        problem=driver.exclusion or driver.suspension or driver.disk_problem or displacement,
        is_founding=is_founding,
        store_bytes=store_bytes(driver.store),
        max_store_bytes=driver.quota.limit()[0] or None,
        memory_limit_bytes=driver.quota.budget.memory_bytes or None,
        refused_ids=driver.refused_ids,
        leader_problem=unreachable[1] if unreachable is not None and unreachable[0] == driver.leader() else "",
        bootstrap_expect=bootstrap_expect,
        suspended_for=tuple(rivals.known.suspended_for),
        rival_warnings=rivals.warnings,
    )


def members_of(driver: Driver, node_id: str) -> list[MemberStatus]:
    """Return what the node knows about each member."""
    leads = driver.raft.role is Role.LEADER
    observe = _seen_by_leader if leads else _seen_by_follower
    return [observe(driver, node_id, member) for member in driver.raft.log.configuration.members]


def _seen_by_leader(driver: Driver, node_id: str, member: Member) -> MemberStatus:
    raft = driver.raft
    last_index = raft.log.last_index
    if member.node_id == node_id:
        return MemberStatus(member, True, True, last_index, 0, 0, None)
    progress = raft.progress.get(member.node_id)
    if progress is None:
        return MemberStatus(member, False, None, None, None, None, None)
    # A new leader starts every match_index at 0. That says nothing about the member's log, unless the member needs a snapshot.
    is_known = progress.match_index > 0 or (progress.mode is Mode.SNAPSHOT and progress.has_responded)
    return MemberStatus(
        member=member,
        is_leader=False,
        healthy=raft.is_healthy(member.node_id),
        match_index=progress.match_index if is_known else None,
        lag_entries=last_index - progress.match_index if is_known else None,
        last_contact_ms=(raft.tick_count - progress.last_contact_tick) * TICK_MS if progress.has_responded else None,
        round_trip_seconds=driver.round_trips.seconds.get(member.node_id),
    )


def _seen_by_follower(driver: Driver, node_id: str, member: Member) -> MemberStatus:
    raft = driver.raft
    if member.node_id == node_id:
        return MemberStatus(member, False, True, None, None, 0, None)
    if member.node_id != raft.leader_id:
        return MemberStatus(member, False, None, None, None, None, None)
    is_fresh = raft.leader_elapsed < raft.settings.election_timeout_ticks[0]
    return MemberStatus(member, True, is_fresh, None, None, driver.contact.age_ms, None)
