"""Lets a returning node accept the members that joined while it was away.

For example, n3 is down while n4 replaces n1. Then n2 dies, and n3 returns. n3 and n4 are a
majority, but n3 has never heard of n4, and no member that it knows is left to confirm n4.

n4's own word is not enough. A node that has joined a *copy* of the cluster, as in a drill, has the
same cluster id and secret, and as a leader it would overwrite acknowledged writes. So n3 asks
*trusted servers* over HTTP: the servers in its join_url, and those at its members' addresses. The
operator or n3's own log has chosen these addresses. n3 never asks an address that the peer names.

A copy can still reach the real cluster in three ways: through a trusted server that has joined the
copy, a node of the copy that has the id of a real new member, or a removed node that still runs.

A trusted server confirms a node id, not a data folder. So the peer becomes only a guest (see
:mod:`minicloud.peer.admission`), until our log lists it.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence

from attrs import frozen
from twisted.internet.task import deferLater
from twisted.logger import Logger

from minicloud.client.servers import origin_of
from minicloud.clustering.joining import JoinContext
from minicloud.clustering.member_client import ReportedConfiguration
from minicloud.node.conditions import NodeCondition
from minicloud.node.control import NodeControl
from minicloud.peer.identity import RemotePeer
from minicloud.peer.interface import PeerIdentity

# How long a node must have had no leader before it believes a trusted server that has no quorum.
# Such a server may be left over from a drill. So after a power cut, the known members come first.
GRACE_S = 60.0

REDIAL_S = 10.0  # Every peer that runs and can reach us dials within this time.

ASK_EVERY_S = 1.0

MAX_STRANGERS = 16  # How many refused peers we track. That is more than the voters of any sensible cluster.

_log = Logger(namespace="minicloud.identity.witnesses")  # Users' log filters know this name.


@frozen
class _Refusals:
    first_s: float
    last_s: float


class PeerConfirmation:
    """Asks the trusted servers about *strangers*: refused peers that claim a newer configuration.

    ``member_urls`` returns the base URLs of the other members in our configuration.
    """

    def __init__(self, control: NodeControl, context: JoinContext, member_urls: Callable[[], Sequence[str]]) -> None:
        self._control = control
        self._node = control.node
        self._member_client = context.members
        self._reactor = context.reactor
        self._member_urls = member_urls
        self._strangers: dict[PeerIdentity, _Refusals] = {}
        # The confirmed peers, each with the index of the trusted server's configuration.
        self._guests: dict[PeerIdentity, int] = {}

    def confirms(self, remote: RemotePeer) -> bool:
        """Return whether a trusted server listed the peer after our committed configuration."""
        committed_index, _committed = self._control.raft.committed_configuration
        return self._guests.get((remote.node_id, remote.instance_id), 0) > committed_index

    def record_refusal(self, remote: RemotePeer) -> None:
        """Remember a stranger for :meth:`run`, unless this node has a leader."""
        peer = (remote.node_id, remote.instance_id)
        earlier = self._strangers.pop(peer, None)
        if self._control.raft.leader_id is None and len(self._strangers) < MAX_STRANGERS:
            now_s = self._reactor.seconds()
            self._strangers[peer] = _Refusals(now_s if earlier is None else earlier.first_s, now_s)

    async def run(self) -> None:
        """Keep asking while strangers dial us, and forget the guests once they are not needed."""
        while self._strangers or self._guests:
            await deferLater(self._reactor, ASK_EVERY_S)
            self._forget_strangers()
            # In an ordinary start or election, a known member settles the matter before this.
            if self._strangers and self._node.has_lost_leader:
                self._judge(await self._ask())
            if self._guests and self._follows_known_leader:
                self._guests = {}
                self._control.refresh_links()

    def _forget_strangers(self) -> None:
        """Forget the strangers that no longer dial, or all of them if this node has a leader."""
        now_s = self._reactor.seconds()
        self._strangers = {
            peer: refusals
            for peer, refusals in self._strangers.items()
            if self._control.raft.leader_id is None and now_s - refusals.last_s < REDIAL_S
        }
        if not self._strangers:
            self._show(waiting=(), unconfirmed=())

    @property
    def _follows_known_leader(self) -> bool:
        """Whether this node has caught up with a leader that its own configuration lists."""
        raft = self._control.raft
        return self._node.status().caught_up and all(
            raft.configuration.names_instance(node_id, instance_id)
            for node_id, instance_id in self._guests
            if node_id == raft.leader_id
        )

    async def _ask(self) -> list[ReportedConfiguration]:
        """Return those configurations of the trusted servers that are newer than ours."""
        reports = await self._member_client.ask(self._member_urls())
        trusted = [each for each in reports if each.cluster_id == self._node.cluster_id and not each.is_suspended]
        return [each for each in await self._member_client.configurations(trusted) if self._is_newer(each)]

    def _is_newer(self, reported: ReportedConfiguration) -> bool:
        """Return whether a configuration follows our committed one, and is not in our log.

        A restarted node has forgotten what is committed. Without the second condition, its own
        configuration would confirm any data folder that uses a member's node id.
        """
        raft = self._control.raft
        committed_index, _committed = raft.committed_configuration
        return reported.index > committed_index and not reported.is_in(raft.log)

    def _judge(self, configurations: Sequence[ReportedConfiguration]) -> None:
        """Turn the confirmed strangers into guests, and tell the operator about the others."""
        self._forget_strangers()  # a leader may have appeared while we asked
        waiting = []
        unconfirmed = []
        for peer, refusals in sorted(self._strangers.items()):
            node_id, _instance_id = peer
            listing = [each for each in configurations if node_id in each.node_ids]
            believed = [each for each in listing if each.report.has_quorum or self._is_grace_over(refusals)]
            if believed:
                self._accept(peer, max(believed, key=lambda each: each.index))
            elif listing:
                waiting.append(node_id)
            else:
                unconfirmed.append(node_id)
        self._show(waiting, unconfirmed)

    def _is_grace_over(self, refusals: _Refusals) -> bool:
        """If this node was frozen or cut off, GRACE_S may be over when it returns.

        The stranger must not win merely because it is the first to dial, so it also waits for
        REDIAL_S.
        """
        return self._reactor.seconds() >= max(self._node.contact_s + GRACE_S, refusals.first_s + REDIAL_S)

    def _accept(self, peer: PeerIdentity, listing: ReportedConfiguration) -> None:
        """Admit a stranger the next time that it dials."""
        del self._strangers[peer]
        self._guests[peer] = listing.index
        node_id, _instance_id = peer
        _log.info(
            "{server} confirms that node {peer} has joined while this node was away",
            server=origin_of(listing.report.server),
            peer=node_id,
        )

    def _show(self, waiting: Sequence[str], unconfirmed: Sequence[str]) -> None:
        """Name these strangers in the status, and log each new message."""
        node = self._node
        problems = {
            NodeCondition.AWAITING_MEMBERS: _waiting_message(waiting) if waiting else "",
            NodeCondition.UNKNOWN_MEMBERS: _unconfirmed_message(unconfirmed, node.node_id) if unconfirmed else "",
        }
        for condition, problem in problems.items():
            if problem and problem != self._control.conditions.problem(condition):
                _log.warn("{problem}", problem=problem)
            self._control.conditions.set(condition, problem, lambda: self._control.raft.leader_id is None)


def _waiting_message(node_ids: Sequence[str]) -> str:
    names = ", ".join(node_ids)
    return (
        f"{names} may have joined while this node was away, but only a server without a quorum confirms that. "
        f"This node waits up to a minute for the members that it knows, and then accepts {names}. "
        f"If {names} joined a copy of this cluster, as in a drill, stop {names} now."
    )


def _unconfirmed_message(node_ids: Sequence[str], own_id: str) -> str:
    names = ", ".join(node_ids)
    return (
        f"{names} may have joined while this node was away, but no server that this node knows confirms that. "
        f"Start the missing members. If they are gone, and {names} really joined this cluster and not a copy of it, "
        f"add {names} to the join_url of {own_id}, and restart {own_id} with the same data directory."
    )
