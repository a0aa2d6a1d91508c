"""Decides which cluster a node belongs to, from its data folder and the responses of the members in join_url. No I/O.

=================  ==================================  ======================================================
data folder        members in join_url                 decision
=================  ==================================  ======================================================
empty              one is in a cluster                 take part: join that cluster
empty, bootstrap   one times out or returns an error   wait: that member may be in a cluster
empty, bootstrap   one is also creating a cluster      the node with the smallest id creates it
empty, bootstrap   none runs, or none is in a cluster  create a cluster
has a cluster id   they are in our cluster             take part
has a cluster id   their cluster replaces ours (*)     suspend: serve only stale reads
has a cluster id   our cluster replaces theirs (*)     ignore them
has a cluster id   another cluster lists this node     join it if ours has no data and no other member, else suspend
has a cluster id   they are in an unrelated cluster    reject the data folder: it is the wrong one
=================  ==================================  ======================================================

(*) ``cloudctl recover`` created the new cluster from the old cluster's data.
"""

from __future__ import annotations

import enum
from collections.abc import Sequence

from attrs import frozen

from minicloud.storage.identity import is_recovered_from


class Action(enum.Enum):
    """The next step of a node."""

    TAKE_PART = "take part"
    """Start with the data folder as it is. If it is empty, join the first cluster that accepts this node."""
    CREATE = "create"
    """Create a new cluster with this node as its only member."""
    WAIT = "wait"
    """Ask the members again."""
    YIELD = "yield"
    """Ask the members again, while another node creates the cluster."""
    LEAVE = "leave"
    """Leave our cluster, which has never stored a key, and join the cluster that lists this node."""
    SUSPEND = "suspend"
    """Keep the data, but reject all writes and linearizable reads."""
    REJECT = "reject"
    """Do not start with this data folder."""


@frozen
class Decision:
    """The next step, and its reason for the operator."""

    action: Action
    reason: str = ""


@frozen
class OwnState:
    """The relevant settings of this node, and the state of its data folder."""

    node_id: str
    bootstrap: bool = False
    can_join: bool = False
    """Whether join_url is set."""
    data_dir: str = ""
    cluster_id: str = ""
    """Empty if the data folder is empty."""
    members: frozenset[str] = frozenset()
    """Node ids in the newest configuration in our log. Our own id is left out if that configuration lists us with an old instance id.
    That can happen after this node has lost its disk and rejoined."""
    has_stored: bool = False
    """Whether a key may ever have been written."""


@frozen
class MemberReport:
    """The response of a member, or the reason why it has not responded."""

    server: str
    silence: str = ""
    """Why the response is missing or invalid; empty if it is valid."""
    is_absent: bool = False
    """Whether no server runs at the URL: the connection was refused, or the host name is unknown."""
    node_id: str = ""
    cluster_id: str = ""
    """Empty if the responding node is not in a cluster."""
    lists_us: bool = False
    """Whether its cluster has this node as a member."""
    is_founding: bool = False


def decide(
    own: OwnState, reports: Sequence[MemberReport], *, has_announced: bool = True, claim: MemberReport | None = None
) -> Decision:
    """Decide which cluster this node belongs to.

    ``has_announced``: whether this node set ``founding`` in its status before it collected ``reports``. A node must set that flag and
    then ask the members before it creates a cluster. So if two nodes try at the same time, at least one of them sees the other's flag.

    ``claim``: set if a node of another cluster has dialled us and lists us as a member. That node may be outdated, such as a machine
    that was replaced long ago. So we ignore the claim if any report comes from our own cluster. The exception is a claim from a
    cluster that ``cloudctl recover`` created to replace ours.
    """
    reports = [
        each
        for each in reports
        if each.node_id != own.node_id  # join_url may name this node, too
        and not is_recovered_from(own.cluster_id, each.cluster_id)
    ]
    if own.cluster_id:
        return _decide_member(own, reports, claim)
    if not own.bootstrap or any(each.cluster_id for each in reports):
        return Decision(Action.TAKE_PART)
    for each in reports:
        if each.silence and not each.is_absent:
            return Decision(Action.WAIT, _silent(each))
    founders = [each.node_id for each in reports if each.is_founding]
    if founders and min(founders) < own.node_id:
        return Decision(Action.YIELD, f"Node {min(founders)} also has bootstrap: true, and creates the cluster.")
    if founders or not has_announced:
        return Decision(
            Action.WAIT,
            "Another node may also have bootstrap: true. This node waits until both know about each other.",
        )
    return Decision(Action.CREATE)


def _decide_member(own: OwnState, reports: Sequence[MemberReport], claim: MemberReport | None) -> Decision:
    for each in (*reports, *([] if claim is None else [claim])):
        if is_recovered_from(each.cluster_id, own.cluster_id):
            return Decision(Action.SUSPEND, _given_up(own, each))
    is_confirmed = any(each.cluster_id == own.cluster_id for each in reports)
    others = [each for each in reports if each.cluster_id not in ("", own.cluster_id)]
    claims = [each for each in others if each.lists_us]
    if claim is not None and not is_confirmed:
        claims.append(claim)
    if claims:
        # Leave only if our log lists us as the sole member, because other members may need our vote.
        # A node that has just joined does not leave either: its log is still empty, so it lists no members.
        may_leave = own.can_join and not own.has_stored and own.members == {own.node_id}
        return Decision(Action.LEAVE if may_leave else Action.SUSPEND, _two_clusters(own, claims[0], may_leave))
    # Do not reject our data folder while a member has not responded, because that member may be in our cluster.
    is_silent = any(each.silence and not each.is_absent for each in reports)
    if others and not is_confirmed and not is_silent and all(each.node_id not in own.members for each in others):
        return Decision(Action.REJECT, _wrong_folder(own, others[0]))
    return Decision(Action.TAKE_PART)


def _silent(silent: MemberReport) -> str:
    return (
        f"This node has no data and creates no cluster yet: {silent.server} may be in one, but does not respond "
        f"({silent.silence}). Start it, or remove it from join_url if it is gone for good."
    )


def _given_up(own: OwnState, other: MemberReport) -> str:
    return (
        f"This node's cluster {own.cluster_id} was replaced: {_name(other)} is in cluster {other.cluster_id}, which was recovered "
        f"from it. Stop this node, delete {own.data_dir}, and start it again with join_url set: it joins the recovered cluster. If you "
        f"want to keep {own.cluster_id} instead, which may have newer writes, stop the nodes of {other.cluster_id}, delete their data "
        f"folders, and restart all nodes of {own.cluster_id}."
    )


def _two_clusters(own: OwnState, other: MemberReport, may_leave: bool) -> str:
    problem = (
        f"There are two clusters: the data folder of this node belongs to cluster {own.cluster_id}, but {_name(other)} is in cluster "
        f"{other.cluster_id}, which has this node as a member."
    )
    if may_leave:
        return f"{problem} Nothing was ever stored in ours, so this node joins the other cluster."
    return (
        f"{problem} Until you decide, this node serves only reads with ?stale. If {other.cluster_id} is an old cluster that you no "
        f"longer need, stop its nodes, delete their data folders, and restart this node. If you want to keep {other.cluster_id}, copy "
        f"the keys that you need from here, stop this node, delete {own.data_dir}, and start it again with join_url set."
    )


def _name(other: MemberReport) -> str:
    return f"node {other.node_id}" + (f" ({other.server})" if other.server else "")


def _wrong_folder(own: OwnState, other: MemberReport) -> str:
    return (
        f"data_dir: expected a data folder of cluster {other.cluster_id} (the cluster of {other.server} in join_url), but "
        f"{own.data_dir} belongs to cluster {own.cluster_id}. "
        f"If you want to keep the keys in {own.data_dir}, for example after 'cloudctl "
        f"recover', stop the nodes of cluster {other.cluster_id}, move their data folders away, and start this node first. If you want "
        f"to keep cluster {other.cluster_id}, move {own.data_dir} away, and start this node again: it joins that cluster."
    )
