"""Decides how the configuration changes when nodes join, move or are removed (thesis, chapter 4).

Each data folder has a random *instance id*. The configuration lists it for each member, so the
leader notices when a member comes back with a different folder.
"""

from __future__ import annotations

import enum
from collections.abc import Callable, Coroutine
from typing import Any

from attrs import evolve
from twisted.internet.defer import Deferred
from twisted.internet.interfaces import IReactorTime
from twisted.internet.task import deferLater
from twisted.logger import Logger
from twisted.python.failure import Failure

from minicloud.common.limits import MAX_MEMBERS
from minicloud.node.configuration_changes import CHANGE_TIMEOUT_S, ConfigurationChanges, check_leads
from minicloud.node.driver import Driver
from minicloud.node.errors import ChangeRejected, QuorumAtRisk, UnknownMember
from minicloud.node.join_request import JoinRequest
from minicloud.node.moves import Moves
from minicloud.node.settings import TICK_S
from minicloud.node.transfers import transfer_leadership
from minicloud.raft.configuration import Configuration, Member, Suffrage
from minicloud.raft.errors import ChangePending
from minicloud.raft.role import Role
from minicloud.wire.handshake import FIRST_FORMAT, FORMAT

_log = Logger()


class _Liveness(enum.Enum):
    """What the leader knows about the node that uses a member's configured data folder."""

    RUNNING = "running"
    """The node has a link to us, or has responded recently."""
    SILENT = "silent"
    UNKNOWN = "unknown"
    """A new leader is still waiting for the first response, for at most an election timeout."""


class Membership:
    """Changes the configuration on the leader, one change at a time."""

    def __init__(
        self, node_id: str, driver: Driver, reactor: IReactorTime, own_addresses: Callable[[], tuple[str, str] | None]
    ) -> None:
        """``own_addresses`` returns the addresses given to Node.announce, or None."""
        self._node_id = node_id
        self._driver = driver
        self._raft = driver.raft
        self._reactor = reactor
        self._instances: dict[str, str] = {}
        """Instance id of each peer that has connected. An instance id identifies a data folder."""
        self._formats: dict[str, int] = {}
        """The newest wire format that each peer understands."""
        self._wrong_instances: dict[str, str] = {}
        """Peers whose instance id differs from the configured one, and the id that each reported."""
        self._changes = ConfigurationChanges(driver, reactor)
        self._moves = Moves(node_id, driver, own_addresses)

    def record_instance(self, node_id: str, instance_id: str, peer_format: int) -> bool:
        """Record a peer's instance id and the newest format that it understands. Return whether the instance id has changed."""
        previous = self._instances.get(node_id, instance_id)
        self._instances[node_id] = instance_id
        self._formats[node_id] = peer_format
        self._wrong_instances.pop(node_id, None)
        self._moves.link_up(node_id)
        return previous != instance_id

    def record_wrong_instance(self, node_id: str, instance_id: str) -> None:
        """Record that a peer's instance id differs from the configured one.

        If the configured instance is running, only record that the peer was refused.
        """
        member = self._raft.log.configuration.get(node_id)
        if member is None or self._driver.links.process_of(member) is None:
            self._wrong_instances[node_id] = instance_id
        else:
            self._driver.links.record_refusal(member.node_id)

    def instance_of(self, node_id: str) -> str:
        """Return the instance id with which a peer last connected; empty if it has not."""
        return self._instances.get(node_id, "")

    # Joining

    def join(self, request: JoinRequest, timeout_s: float) -> Deferred[None]:
        """See Node.join."""
        return _shielded(self._join(request, self._reactor.seconds() + timeout_s))

    async def _join(self, request: JoinRequest, deadline_s: float) -> None:
        self._moves.dial_requested_address(request)
        check_leads(self._driver)
        own_cluster = self._driver.storage.identity.cluster_id
        if request.cluster_id not in ("", own_cluster):
            # Never take over a node from another cluster. Our cluster may have been created by
            # mistake during an outage, and the other one may hold the real data.
            raise ChangeRejected(
                f"The data folder of {request.node_id} belongs to cluster {request.cluster_id}, but this is cluster {own_cluster}. "
                "To add the node here, start it with an empty data folder."
            )
        member = Member(
            request.node_id, request.raft_addr, request.http_addr, Suffrage.LEARNER, instance_id=request.instance_id
        )
        self._check_restriction(self._raft.log.configuration, request)
        if self._old_instance_of(member) is not None:
            if member.node_id == self._node_id:
                self._driver.links.record_refusal(member.node_id)
                raise ChangeRejected(
                    f"The leader already has the id {member.node_id}. Start the new node with another node_id.",
                    id_in_use=True,
                )
            until_s = min(deadline_s, self._reactor.seconds() + CHANGE_TIMEOUT_S)
            await self._until_old_instance_is_silent(member, until_s)
        before = self._raft.log.configuration.get(member.node_id)
        await self._changes.commit(lambda old: self._with_joiner(old, member, request), deadline_s)
        after = self._raft.log.configuration.get(member.node_id)
        if before is not None and after is not None:
            _warn_of_change(before, after)

    def _check_restriction(self, configuration: Configuration, request: JoinRequest) -> None:
        """Reject a request that would need a larger change than ``request.only`` allows."""
        if request.only and configuration.get(request.node_id) is None:
            raise ChangeRejected(
                f"{request.node_id} was removed from the cluster. To add it again: "
                f"cloudctl join {request.node_id} {request.raft_addr} --http-addr {request.http_addr}"
            )
        if request.only == "move" and not configuration.names_instance(request.node_id, request.instance_id):
            self._driver.links.record_refusal(request.node_id)
            raise ChangeRejected(f"Another data folder has taken over the id {request.node_id}.")

    def _with_joiner(self, old: Configuration, wanted: Member, request: JoinRequest) -> Configuration | None:
        """Return the configuration with the joining node, or None if nothing needs to change.

        When a member itself asks to join again, ``request.voter`` is ignored: an operator may have made it a permanent learner.
        """
        self._check_restriction(old, request)
        present = old.get(wanted.node_id)
        is_from_operator = not request.instance_id
        gets_vote = request.voter if present is None or is_from_operator else present.auto_promote
        wanted = evolve(wanted, auto_promote=gets_vote)
        if present is None:
            _check_address(old, wanted)
            if len(old.members) >= MAX_MEMBERS:
                raise ChangeRejected(f"A cluster has at most {MAX_MEMBERS} members.")
            return old.with_member(wanted)
        if self._is_new_data(present, wanted):
            return self._with_new_data(old, present, wanted)
        updated = evolve(
            present,
            raft_addr=wanted.raft_addr,
            http_addr=wanted.http_addr,
            instance_id=present.instance_id or wanted.instance_id,
            auto_promote=present.auto_promote if present.suffrage is Suffrage.VOTER else wanted.auto_promote,
        )
        if updated.addresses == present.addresses:
            return None if updated.auto_promote == present.auto_promote else old.with_member(updated)
        if not is_from_operator:
            self._moves.check_move(old, present, request)
        elif updated.raft_addr != present.raft_addr:
            _check_address(old, wanted)
        return old.with_member(updated)

    def _with_new_data(self, old: Configuration, present: Member, wanted: Member) -> Configuration:
        """Return the configuration in which a member starts again as a learner, with a new data folder.

        Removing the member and adding it again is done in a single change. With two changes, a
        crash in between could leave the cluster without the member, and with no record of whether
        the member may vote.
        """
        if self._liveness(present) is not _Liveness.SILENT:
            raise ChangePending  # the old instance came back while we waited for an earlier change
        if wanted.raft_addr != present.raft_addr:
            _check_address(old, wanted)
        instance_id = wanted.instance_id or self._wrong_instances[wanted.node_id]
        return self._removal(old, wanted.node_id, force=False).with_member(evolve(wanted, instance_id=instance_id))

    def _liveness(self, member: Member) -> _Liveness:
        """Return whether a node is running with the member's configured data folder."""
        if self._driver.links.process_of(member) is not None:
            return _Liveness.RUNNING
        is_healthy = self._raft.is_healthy(member.node_id)
        if is_healthy is None:
            return _Liveness.UNKNOWN
        return _Liveness.RUNNING if is_healthy else _Liveness.SILENT

    async def _until_old_instance_is_silent(self, joiner: Member, until_s: float) -> None:
        """Wait until the member's old instance stops responding.

        The old instance is the node whose instance id is in the configuration. The join request may
        be outdated, so it must not replace an instance that is still running. Raises ChangeRejected
        if the old instance still responds at ``until_s``.

        A link may stay open after its process has died, so an open link does not prove that the old
        instance runs. The error therefore has ``id_in_use`` set only if the old instance has
        answered since the new instance first asked to join.
        """
        network = self._driver.network
        assert network is not None, "a leader always has a network"
        network.ask_if_running(joiner.node_id, joiner.instance_id)
        while old_instance := self._old_instance_of(joiner):
            check_leads(self._driver)
            liveness = self._liveness(old_instance)
            if liveness is _Liveness.SILENT:
                break
            if liveness is _Liveness.RUNNING and self._reactor.seconds() >= until_s:
                self._driver.links.record_refusal(joiner.node_id)
                id_in_use = False
                if joiner.instance_id:
                    id_in_use = network.has_outlived(joiner.node_id, joiner.instance_id)
                    network.ask_if_running(joiner.node_id, joiner.instance_id)  # for the joiner's next request
                raise ChangeRejected(
                    f"{joiner.node_id} already runs with another data folder. Stop it first, or start the new node with another node_id.",
                    id_in_use=id_in_use,
                )
            await deferLater(self._reactor, TICK_S)
        check_leads(self._driver)

    def _old_instance_of(self, joiner: Member) -> Member | None:
        """Return the member that has the joiner's node id but another data folder, or None."""
        present = self._raft.log.configuration.get(joiner.node_id)
        return present if present is not None and self._is_new_data(present, joiner) else None

    def _is_new_data(self, present: Member, wanted: Member) -> bool:
        """Return whether the node's data folder differs from the one in the configuration."""
        actual = wanted.instance_id or self._wrong_instances.get(wanted.node_id, "")
        return bool(actual and present.instance_id) and actual != present.instance_id

    # Removing

    def remove(self, node_id: str, force: bool, timeout_s: float) -> Deferred[None]:
        """See Node.remove."""

        def removal(old: Configuration) -> Configuration:
            if old.get(node_id) is None:
                if self._raft.configuration_index > self._raft.commit_index:
                    raise ChangePending  # the node's removal is not committed yet, so it may still be undone
                raise UnknownMember(node_id)
            return self._removal(old, node_id, force)

        return _shielded(self._changes.commit(removal, self._reactor.seconds() + timeout_s))

    def _removal(self, old: Configuration, node_id: str, force: bool) -> Configuration:
        rest = old.without(node_id)
        if not old.is_voter(node_id):
            return rest
        if not rest.voters:
            raise ChangeRejected(f"{node_id} is the last voter. It cannot be removed, not even with force.")
        health = [self._raft.is_healthy(voter) for voter in rest.voters]
        healthy = health.count(True)
        if healthy < rest.quorum and not force:
            if None in health:
                raise ChangePending  # wait: the health of all voters will be known within an election timeout
            raise QuorumAtRisk(
                f"Without {node_id}, only {healthy} of {len(rest.voters)} voters would be healthy, and {rest.quorum} are needed."
            )
        return rest

    # Changes that the leader makes by itself

    def promote(self) -> None:
        """On the leader, promote a learner that has caught up. Called at each tick."""
        if self._raft.role is not Role.LEADER:
            return
        learner = self._raft.caught_up_learner()
        if learner is None:
            return
        instance_id = learner.instance_id or self._instances.get(learner.node_id, "")
        voter = evolve(learner, suffrage=Suffrage.VOTER, instance_id=instance_id)
        if self._changes.try_to_begin(self._raft.configuration.with_member(voter)):
            _log.info("node {peer} has caught up and becomes a voter", peer=learner.node_id)

    def identify(self) -> None:
        """On the leader, add a learner's missing instance id to the configuration. Called at each tick.

        Without the id, the leader would not notice if the learner came back with an empty data folder.
        """
        if self._raft.role is not Role.LEADER:
            return
        configuration = self._raft.configuration
        for member in configuration.members:
            if member.suffrage is Suffrage.VOTER or member.instance_id or not self._raft.is_healthy(member.node_id):
                continue
            if instance_id := self._instances.get(member.node_id):
                self._changes.try_to_begin(configuration.with_member(evolve(member, instance_id=instance_id)))
                return

    def record_moves(self) -> None:
        """On the leader, record the new addresses of a member that has moved. Called at each tick."""
        if self._raft.role is not Role.LEADER:
            return
        moved = self._moves.next_move()
        if moved is None:
            return
        before = self._raft.configuration.get(moved.node_id)
        if before is not None and self._changes.try_to_begin(self._raft.configuration.with_member(moved)):
            _warn_of_change(before, moved)

    def raise_format(self) -> None:
        """Switch the cluster to the newest wire format that all members understand. Called at each tick.

        After the switch, a node that is too old for this format is rejected and told why.
        """
        configuration = self._raft.configuration
        if configuration.format >= FORMAT or self._raft.role is not Role.LEADER:
            return
        newest = min((self._format_of(member) for member in configuration.members), default=FIRST_FORMAT)
        if newest <= configuration.format:
            return
        if self._changes.try_to_begin(evolve(configuration, format=newest)):
            _log.info("all members understand format {newest}, so the cluster uses it from now on", newest=newest)

    def _format_of(self, member: Member) -> int:
        if member.node_id == self._node_id:
            return FORMAT
        if member.instance_id not in ("", self._instances.get(member.node_id)):
            return FIRST_FORMAT  # we have not heard from the configured instance, so assume the oldest format
        if self._driver.links.process_of(member) is None:
            return FIRST_FORMAT  # the member may be down because it is being downgraded
        return self._formats.get(member.node_id, FIRST_FORMAT)

    # Leadership transfers

    def transfer(self, node_id: str | None, timeout_s: float) -> Deferred[None]:
        """See Node.transfer."""
        return _shielded(transfer_leadership(self._driver, self._reactor, node_id, self._reactor.seconds() + timeout_s))


def _warn_of_change(old: Member, new: Member) -> None:
    """Log a warning if a member has a new data folder or new addresses.

    Either change may mean that another machine was given the member's id by mistake.
    """
    names: dict[str, Any] = {"peer": new.node_id, "old": old.raft_addr, "new": new.raft_addr}
    has_new_data = old.instance_id not in ("", new.instance_id)
    if has_new_data and old.raft_addr == new.raft_addr:
        _log.warn("node {peer} has a new data folder, and starts again as a learner", peer=new.node_id)
    elif has_new_data:
        _log.warn(
            "the machine at {new} has taken over the id {peer} with a new data folder; the one at {old} is out", **names
        )
    elif old.addresses != new.addresses:
        _log.warn("node {peer} has moved from {old} to {new}, with HTTP at {http}", http=new.http_addr, **names)


def _check_address(old: Configuration, wanted: Member) -> None:
    """Reject a Raft address that another member uses."""
    for other in old.members:
        if other.node_id != wanted.node_id and other.raft_addr == wanted.raft_addr:
            raise ChangeRejected(
                f"{wanted.raft_addr} is the address of {other.node_id}. If {wanted.node_id} replaces that node, remove "
                f"{other.node_id} first."
            )


def _shielded(work: Coroutine[Deferred[Any], Any, None]) -> Deferred[None]:
    """Run ``work`` and return a Deferred for its result. Cancelling the Deferred does not stop the work."""
    outer: Deferred[None] = Deferred()

    def done(result: Failure | None) -> None:
        if not outer.called:
            outer.callback(result)

    Deferred.fromCoroutine(work).addBoth(done)
    return outer
