"""Stops an only voter whose data folder is a copy from before its cluster grew.

Such a node is a quorum by itself, so it would acknowledge writes that the others never see. But
nobody can have a quorum without a cluster's only voter. So a peer that lists us, and has a quorum
in a configuration that we never had, is on another *branch* of our cluster's history.

One such *claim* proves nothing. A leader sends entries before it syncs them. So after a power cut,
our learner may have a configuration that we have lost, and it believes in its quorum for an
election timeout. A claim therefore only pauses this node, and claims that last suspend it.

The folder is never replaced: it may hold acknowledged writes, and the other branch may be the copy.
The operator decides, as for two clusters.

The copy keeps serving in three cases. Only ``cloudctl status`` then shows the two clusters:

1. Its own log says that the other nodes were removed, so it takes *them* for outdated copies.
2. Members were added or removed on the copy, so it cannot tell whose configuration is newer.
3. The original was rebuilt or replaced, so the others' configuration does not name this folder.
"""

from __future__ import annotations

import hashlib
from collections.abc import Callable, Sequence

from attrs import define, field
from twisted.internet.interfaces import IDelayedCall, IReactorTime
from twisted.internet.task import deferLater

from minicloud.clustering.cluster_choice import MemberReport
from minicloud.clustering.foreign_clusters import BRANCH_PREFIX, ForeignClusters
from minicloud.clustering.member_client import MemberClient
from minicloud.node.control import NodeControl
from minicloud.peer.dialling import RETRY_MAX_S
from minicloud.peer.identity import RemotePeer
from minicloud.peer.interface import PeerIdentity

PAUSE_S = 2.5 * RETRY_MAX_S  # How long one claim pauses this node. The peer dials twice more in this time.

# To suspend us, a peer's claims must last for PROOF_S, and for PROOF_TIMEOUTS election timeouts.
PROOF_S = 6.0
PROOF_TIMEOUTS = 3

MAX_REMOVALS = 100  # How many of the latest removals we remember. That is more than the members of any drill.

# Both sides log this text, so it must be true for both.
_REFUSAL = "the only voter of one side has a data directory that lacks the other side's changes of members"


@define(eq=False)
class OnlyVoterCheck:
    """Weighs the claims of other branches. Methods that may suspend the node raise StorageError.

    ``on_changed`` is called when a pause begins or ends, and when this check suspends the node.
    """

    _control: NodeControl
    _foreign_clusters: ForeignClusters
    _member_client: MemberClient
    _reactor: IReactorTime
    _election_timeout_s: float
    _on_changed: Callable[[], None]
    # The removed members that our log has shown since this node started, the oldest first.
    _removed: list[PeerIdentity] = field(factory=list, init=False)
    _pause_end: IDelayedCall | None = field(default=None, init=False)
    # When each peer made its first claim in this pause.
    _first_claim_s: dict[str, float] = field(factory=dict, init=False)
    pause_reason: str = field(default="", init=False)  # Why the node pauses; empty if it does not.

    @property
    def applies(self) -> bool:
        """Whether this data folder is its cluster's only voter.

        A founder that rejoins with a new folder replays its first configuration, too. But that
        configuration names the instance id of the lost folder.
        """
        raft = self._control.raft
        is_only_voter = raft.configuration.voters == (raft.node_id,)
        return is_only_voter and raft.configuration.names_instance(raft.node_id, raft.instance_id)

    def stop(self) -> None:
        if self._pause_end is not None and self._pause_end.active():
            self._pause_end.cancel()

    def track_removals(self) -> None:
        """Remember the removals that the log shows, before a snapshot replaces them."""
        log = self._control.raft.log
        listed = [
            (member.node_id, member.instance_id) for each in log.configurations_from(0) for member in each.members
        ]
        removed = [
            (node_id, instance_id)
            for node_id, instance_id in dict.fromkeys(self._removed + listed)
            if instance_id and not log.configuration.names_instance(node_id, instance_id)
        ]
        self._removed = removed[-MAX_REMOVALS:]

    # Claims in a handshake

    def check(self, remote: RemotePeer, *, lacks_acknowledged: bool) -> str:
        """Return why an authenticated peer gets no link; empty to admit or reject it as usual.

        ``lacks_acknowledged`` says that the peer saw this folder acknowledge entries that it does
        not hold. That is proof of a copy, so it needs no pause.
        """
        if lacks_acknowledged:
            self._suspend(f"node {remote.node_id} saw it acknowledge entries that it lacks")
            return _REFUSAL
        if self._has_other_configuration(remote):
            if remote.claim.has_quorum:
                self._record_claim(remote.node_id)
                return _REFUSAL
            if not self._control.raft.configuration.names_instance(remote.node_id, remote.instance_id):
                # The usual rejection could tell the peer that it was removed. The other branch
                # would then never elect a leader.
                return _REFUSAL
        return _REFUSAL if self.pause_reason or self._foreign_clusters.branch_ids else ""

    def _has_other_configuration(self, remote: RemotePeer) -> bool:
        """Return whether a dialler lists this folder in a configuration that we never had.

        The folders that we have removed do not count. If they have a quorum, they are old copies
        themselves, as in a drill.
        """
        raft = self._control.raft
        if remote.expected_instance_id != raft.instance_id or self._is_compacted(remote.configuration_index):
            return False
        if raft.configuration.names_instance(remote.node_id, remote.instance_id):
            index, _configuration = raft.log.configuration_at(remote.configuration_index)
            return index != remote.configuration_index
        return (remote.node_id, remote.instance_id) not in self._removed

    def _is_compacted(self, configuration_index: int) -> bool:
        """Return whether an index precedes the oldest configuration that our log still has.

        Our members have changed since that index, so we assume that we have removed the peer.
        After a restart, ``_removed`` lacks such a peer.
        """
        oldest_index, _oldest = self._control.raft.log.configuration_at(0)
        return configuration_index < oldest_index

    # Claims over HTTP

    async def consider(self, reports: Sequence[MemberReport]) -> None:
        """Weigh the reports of other servers. A starting node does this before its first write."""
        node = self._control.node
        claims = [each for each in reports if each.cluster_id == node.cluster_id and each.lists_us and each.has_quorum]
        for each in await self._member_client.configurations(claims):
            if self.applies and not self._is_compacted(each.index) and not each.is_in(self._control.raft.log):
                self._record_claim(each.report.node_id)

    async def ask_while_paused(self, learner_urls: Sequence[str]) -> None:
        """Keep asking the other servers, because they may be unable to dial us."""
        while self.pause_reason:
            await deferLater(self._reactor, RETRY_MAX_S)
            reports = await self._member_client.ask(learner_urls)
            # Only a handshake shows whether such a server has the very folder that we have removed.
            removed_ids = {node_id for node_id, _instance_id in self._removed}
            await self.consider([each for each in reports if each.node_id not in removed_ids])

    # The pause and the suspension

    @property
    def _branch_id(self) -> str:
        """The name for ``cloudctl dismiss`` changes with our members.

        That way, a dismissal does not cover all later copies.
        """
        raft = self._control.raft
        digest = hashlib.sha256(f"{raft.instance_id} {raft.configuration_index}".encode())
        return BRANCH_PREFIX + digest.hexdigest()[:8]

    @property
    def _is_decided(self) -> bool:
        """Whether this node is suspended already, or an operator has told it to go on."""
        return bool(self._foreign_clusters.branch_ids) or self._branch_id in self._foreign_clusters.known.dismissed

    def _record_claim(self, node_id: str) -> None:
        if self._is_decided:
            return
        now_s = self._reactor.seconds()
        first_s = self._first_claim_s.setdefault(node_id, now_s)
        finding = f"node {node_id} lists it, and has a quorum without it"
        proof_s = max(PROOF_S, PROOF_TIMEOUTS * self._election_timeout_s)
        if now_s - first_s >= proof_s:
            self._suspend(finding)
            return
        self.stop()
        self._pause_end = self._reactor.callLater(PAUSE_S, self._end_pause)
        if not self.pause_reason:
            self.pause_reason = (
                f"This data directory may be an old copy: it has this node as the only voter, but {finding}. "
                "This node pauses for a few seconds, to see whether that lasts."
            )
            self._on_changed()

    def _suspend(self, finding: str) -> None:
        if not self._is_decided:
            self._foreign_clusters.suspend_for(self._branch_id, finding)
            self._end_pause()

    def _end_pause(self) -> None:
        self.stop()
        self._first_claim_s = {}
        self.pause_reason = ""
        self._on_changed()


def old_copy_message(branch_id: str, finding: str, data_dir: str) -> str:
    return (
        f"There are two clusters: this data directory has this node as the only voter, but {finding}. "
        "Either the other nodes run on copies, as in a drill, or this directory is a copy from before they joined. "
        "To tell which, check each node's data_dir, and compare the keys of both sides with cloudctl list --stale: "
        "a copy lacks the writes that the real cluster got after the copy was made. "
        "Each side may hold writes that exist nowhere else. Until you decide, this node serves only reads with ?stale. "
        f"If the other nodes are the copy, stop them, and run cloudctl dismiss {branch_id} with this node in --server. "
        "If this directory is the copy, save its keys with cloudctl backup --stale FILE, stop this node, "
        f"move {data_dir} away, and start it again with join_url set."
    )
