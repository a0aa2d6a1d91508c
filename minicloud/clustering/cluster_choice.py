"""Decides which cluster a node belongs to, from its data folder and from other nodes' reports.

This module does no I/O. To *found* a cluster is to create it. A *founder* is a node that may create
a cluster, because ``bootstrap`` or ``bootstrap_expect`` is set. A node is *empty* if its data
folder belongs to no cluster yet, and a cluster is *unused* if it has never stored a key. A node
*dials* another node when it connects to that node's Raft port.

A starting node decides like this:

=======================  ==================================  =======================================
data folder              nodes in join_url                   decision
=======================  ==================================  =======================================
empty                    one is in a cluster                 take part: join that cluster
empty, founder           one times out or returns an error   wait: that node may be in a cluster
empty, bootstrap_expect  too few are empty                   wait for more
empty, founder           one is also creating a cluster      the smallest node id creates it
empty, founder           none runs, or none is in a cluster  create a cluster
has a cluster id         they are in our cluster             take part
has a cluster id         they are in an unrelated cluster    refuse to start: wrong data folder
=======================  ==================================  =======================================

A member may also meet a foreign cluster. The member finds it through join_url, or is dialled by one
of its nodes. One of the two clusters must then give way to the other. If the losing cluster has
never stored a key, its nodes join the winner. Otherwise the loser is suspended.

=======================================  ===========================================================
the foreign cluster                      our cluster
=======================================  ===========================================================
was recovered from ours (1)              is suspended
is the one that ours was recovered from  ignores it
was dismissed by an operator             ignores it
is suspended                             warns
lists this node, and has a quorum        gives way
lists this node, but has no quorum       gives way if this node is our only member, or if the
                                         foreign node is in join_url and is not our member;
                                         otherwise warns
is in join_url, while this node is       gives way if only the foreign cluster has data; if both or
still searching (2)                      neither have data, the one with the smallest node id wins
=======================================  ===========================================================

Our cluster never gives way to an unused cluster that one of our own members has founded, unless
ours is unused, too.

A cluster that has lost by the comparison of node ids may not know it, because its join_url may not
lead to the winner. So if the loser has not given way within 10 s, the winner gives way instead.
This timeout does not apply if the winner is the only one of the two clusters that has data.

(1) ``cloudctl recover`` created the new cluster from the old cluster's data.

(2) After a founder has created a cluster, it *searches*: it keeps asking the nodes in its join_url
until it has seen all of them in its own cluster.
"""

from __future__ import annotations

import enum
from collections.abc import Mapping, Sequence

from attrs import frozen

from minicloud.client.servers import origin_of
from minicloud.storage.identity import is_recovered_from


class Action(enum.Enum):
    # Start with the data folder as it is. If it is empty, join the first cluster that accepts this
    # node.
    TAKE_PART = "take part"
    CREATE = "create"  # Create a new cluster with this node as its only member.
    WAIT = "wait"  # Ask the members again.
    YIELD = "yield"  # Let another node create the cluster, and ask the members again.
    # Ask the members again, until the expected nodes have created the cluster. That happens when
    # ``bootstrap_expect`` empty nodes have found each other, and one of them creates it. Meanwhile,
    # an existing cluster may add this node.
    EXPECT = "expect"
    LEAVE = "leave"  # Leave our cluster, which has never stored a key, and join the foreign cluster.
    SUSPEND = "suspend"  # Keep the data, but reject all writes and linearizable reads.
    REJECT = "reject"  # Do not start with this data folder.


@frozen
class Decision:
    action: Action
    reason: str = ""
    # For LEAVE and SUSPEND, this is the report of a node in the cluster that we give way to.
    foreign_cluster: MemberReport | None = None


@frozen
class OwnState:
    node_id: str
    bootstrap: bool = False
    can_join: bool = False  # Whether join_url is set.
    data_dir: str = ""
    cluster_id: str = ""  # empty if the data folder is empty
    # Node ids in the newest configuration in our log. Our own id is left out if that configuration
    # lists us with an old instance id, which can happen after this node has lost its disk and
    # rejoined.
    members: frozenset[str] = frozenset()
    has_stored: bool = False  # Whether a key may ever have been written.
    bootstrap_expect: int = 0
    suspended_for: frozenset[str] = frozenset()  # Ids of the foreign clusters that our cluster has given way to.
    dismissed: frozenset[str] = frozenset()  # Ids of the foreign clusters that an operator has told us to ignore.
    # Whether this node founded its cluster, and has not yet seen every node of join_url join.
    is_searching: bool = False
    # Ids of the foreign clusters that have had enough time to find ours and to give way.
    overdue: frozenset[str] = frozenset()


@frozen
class MemberReport:
    """What another node has said about itself and its cluster, or why it has not responded."""

    server: str  # The member's base URL; empty if the member dialled us and did not give its HTTP address.
    error: str = ""  # Why the response is missing or invalid; empty if it is valid.
    is_absent: bool = False  # Whether no server runs at the URL: the connection was refused, or the host is unknown.
    node_id: str = ""
    cluster_id: str = ""  # empty if the responding node is not in a cluster
    lists_us: bool = False  # Whether the responding node's cluster has our node as a member.
    is_founding: bool = False  # Whether the responding node has announced that it is about to create a cluster.
    # The responding node's setting, while that node is still choosing a cluster; otherwise 0.
    bootstrap_expect: int = 0
    members: frozenset[str] = frozenset()  # The node ids in the responding node's configuration.
    first_member: str = ""  # The smallest node id in the responding node's cluster.
    has_quorum: bool = False
    has_stored: bool = True  # Whether the node may ever have stored a key.
    is_suspended: bool = False
    is_in_join_url: bool = True  # Whether we got this report by asking a URL of our join_url.

    @property
    def is_inconclusive(self) -> bool:
        """Whether a node may run at the URL, but has not told us which cluster it is in."""
        return bool(self.error) and not self.is_absent

    @property
    def is_unused(self) -> bool:
        return not self.has_stored


def decide(own: OwnState, reports: Sequence[MemberReport], *, has_announced: bool = True) -> Decision:
    """``has_announced`` says whether this node set ``founding`` in its status in time.

    That means before it collected ``reports``. A node must set that flag and then ask the members
    before it creates a cluster. So if two nodes try at the same time, at least one of them sees the
    other's flag.
    """
    reports = _relevant(own, reports)
    if not own.cluster_id:
        return _decide_empty(own, reports, has_announced)
    if _is_wrong_folder(own, reports):
        return Decision(Action.REJECT, _wrong_folder_message(own, _of_other_clusters(own, reports)[0]))
    return decide_member(own, reports)


def _relevant(own: OwnState, reports: Sequence[MemberReport]) -> list[MemberReport]:
    """Drop the reports from this node itself, and from the clusters that we ignore."""
    return [
        each
        for each in reports
        if each.node_id != own.node_id  # join_url may name this node, too
        and not is_recovered_from(own.cluster_id, each.cluster_id)
        and each.cluster_id not in own.dismissed
    ]


def _of_other_clusters(own: OwnState, reports: Sequence[MemberReport]) -> list[MemberReport]:
    return [each for each in _relevant(own, reports) if each.cluster_id not in ("", own.cluster_id)]


# An empty data folder


def _decide_empty(own: OwnState, reports: Sequence[MemberReport], has_announced: bool) -> Decision:
    is_founder = own.bootstrap or own.bootstrap_expect > 0
    if not is_founder or any(each.cluster_id for each in reports):
        return Decision(Action.TAKE_PART)
    if own.bootstrap_expect:
        met = sorted({own.node_id, *(each.node_id for each in reports if not each.error)})
        if len(met) < own.bootstrap_expect:
            return Decision(Action.EXPECT, _too_few_message(own, met, reports))
        first = min([own.node_id, *(each.node_id for each in reports if each.bootstrap_expect)])
        if first != own.node_id:
            return Decision(Action.EXPECT, f"This node waits for node {first} to create the cluster.")
    return _decide_founding(own, reports, has_announced)


def _decide_founding(own: OwnState, reports: Sequence[MemberReport], has_announced: bool) -> Decision:
    """Create a cluster, unless another node may already have one or is about to create one."""
    for each in reports:
        if each.is_inconclusive:
            return Decision(Action.WAIT, _no_response_message(each))
    rivals = [each.node_id for each in reports if each.is_founding]
    if rivals and min(rivals) < own.node_id:
        return Decision(Action.YIELD, f"Node {min(rivals)} also has bootstrap: true, and creates the cluster.")
    if rivals or not has_announced:
        return Decision(
            Action.WAIT, "Another node may also create a cluster. This node waits until both know about each other."
        )
    return Decision(Action.CREATE)


# The data folder of a member


def _is_wrong_folder(own: OwnState, reports: Sequence[MemberReport]) -> bool:
    """Return whether join_url leads only to clusters that have nothing to do with ours."""
    others = _of_other_clusters(own, reports)
    # A node that has not responded may be in our cluster, too.
    may_lead_to_ours = any(each.cluster_id == own.cluster_id or each.is_inconclusive for each in reports)
    if not others or may_lead_to_ours or own.suspended_for:
        return False
    return not any(_is_related(own, each) for each in others)


def _is_related(own: OwnState, other: MemberReport) -> bool:
    """Return whether a split brain or a recovery explains why ``other`` is in another cluster."""
    return (
        other.lists_us
        or other.node_id in own.members
        or is_recovered_from(other.cluster_id, own.cluster_id)
        or (own.is_searching and _can_merge(own, other))
    )


def _can_merge(own: OwnState, other: MemberReport) -> bool:
    """Return whether the conflict between the two clusters can be resolved without an operator."""
    return other.is_suspended or other.is_unused or not own.has_stored


def decide_member(own: OwnState, reports: Sequence[MemberReport]) -> Decision:
    """Decide whether this node's cluster gives way to a foreign cluster.

    The result TAKE_PART changes nothing. In particular, it does not end a suspension.
    """
    others = _of_other_clusters(own, reports)
    for each in others:
        if is_recovered_from(each.cluster_id, own.cluster_id):
            return Decision(Action.SUSPEND, _finding(own, each), each)
    for each in others:
        has_already_won = each.cluster_id in own.suspended_for
        if not each.is_suspended and (has_already_won or _prevails(own, each)):
            return _leave_or_suspend(own, each, reports)
    return Decision(Action.TAKE_PART)


def _leave_or_suspend(own: OwnState, winner: MemberReport, reports: Sequence[MemberReport]) -> Decision:
    finding = _finding(own, winner)
    knows_where_to_join = own.can_join or bool(winner.server)
    if knows_where_to_join and _may_leave(own, reports):
        reason = "Nothing was ever stored in ours, so this node joins the other cluster."
        return Decision(Action.LEAVE, f"{_two_clusters(own, finding)} {reason}", winner)
    return Decision(Action.SUSPEND, finding, winner)


def _prevails(own: OwnState, other: MemberReport) -> bool:
    """Return whether the cluster of ``other`` wins, so that our cluster must give way to it."""
    if own.node_id not in own.members:
        # This node has just joined, or was removed. It cannot lead, and it knows too little about
        # its cluster to decide that the cluster must give way.
        return False
    if other.lists_us:
        return _prevails_by_listing_us(own, other)
    if own.is_searching and other.is_in_join_url and other.node_id not in own.members:
        return _prevails_in_search(own, other)
    return False


def _prevails_by_listing_us(own: OwnState, other: MemberReport) -> bool:
    """Return whether the cluster of ``other`` wins, given that it lists this node as a member."""
    is_our_member = other.node_id in own.members
    if not other.has_quorum:
        # The other node may be a machine that was retired long ago, so its claim needs more
        # evidence. If this node is alone in its cluster, it has probably lost its disk and founded
        # a new one. If join_url names an outsider, the operator wants us in that node's cluster.
        is_alone = own.members == {own.node_id}
        is_outsider_in_join_url = other.is_in_join_url and not is_our_member
        return is_alone or is_outsider_in_join_url
    if is_our_member and other.is_unused:
        # Each cluster lists a node of the other, and the other cluster is unused. If ours has
        # data, ours wins. If both are unused, the larger cluster id wins.
        return not own.has_stored and other.cluster_id > own.cluster_id
    return True


def _prevails_in_search(own: OwnState, other: MemberReport) -> bool:
    """Return whether the cluster of ``other`` wins, given that it was founded separately."""
    if own.has_stored and other.is_unused:
        return False
    if not own.has_stored and not other.is_unused:
        return True
    if other.cluster_id in own.overdue:
        # The foreign cluster should have given way by now, so none of its join_urls leads to us.
        # Our cluster must give way instead.
        return True
    return (other.first_member, other.cluster_id) < (min(own.members), own.cluster_id)


def _may_leave(own: OwnState, reports: Sequence[MemberReport]) -> bool:
    """Return whether this node may leave its cluster, which must be unused and stay unused.

    The other members may have keys that we lack, and may need our vote. So each other member must
    either have left the cluster, or be suspended and have no keys. A node that has just joined
    never leaves, because its log is still empty and does not tell it who the members are.
    """
    if own.has_stored or own.node_id not in own.members:
        return False
    departed = {each.node_id for each in reports if each.cluster_id != own.cluster_id}
    suspended_and_unused = {each.node_id for each in reports if each.is_suspended and each.is_unused}
    other_members = own.members - {own.node_id}
    return other_members.issubset(departed | suspended_and_unused)


def is_search_over(own: OwnState, reports: Sequence[MemberReport]) -> bool:
    """Return whether every URL in join_url leads to our cluster, or to one that we ignore."""
    # A URL may belong to a load balancer that picks a different node each time. So if only this
    # node itself has responded, we have learned nothing about the other nodes.
    has_met_others = any(each.node_id != own.node_id for each in reports)
    return has_met_others and all(each.cluster_id == own.cluster_id for each in _relevant(own, reports))


def foreign_clusters_in(own: OwnState, reports: Sequence[MemberReport]) -> dict[str, MemberReport]:
    return {
        each.cluster_id: each
        for each in _of_other_clusters(own, reports)
        if each.lists_us or (own.is_searching and each.is_in_join_url)
    }


# Messages


def suspension_message(own: OwnState, findings: Mapping[str, str]) -> str:
    """``findings`` maps the id of each foreign cluster to the reason of its SUSPEND decision."""
    foreign_id, finding = min(findings.items())
    dismiss = f"move their data directories away, and run: cloudctl dismiss {foreign_id}"
    if is_recovered_from(foreign_id, own.cluster_id):
        return (
            f"This node's cluster {own.cluster_id} was replaced: {finding}. "
            f"Stop this node, move {own.data_dir} away, and start it again with join_url set: "
            f"it joins the recovered cluster. If you want to keep {own.cluster_id} instead, "
            f"which may have newer writes, stop the nodes of {foreign_id}, {dismiss}"
        )
    return (
        f"{_two_clusters(own, finding)} Until you decide, this node serves only reads with ?stale. "
        f"If you want to keep {foreign_id}, copy the keys that you need from here, stop this node, "
        f"move {own.data_dir} away, and start it again with join_url set. "
        f"If {foreign_id} is an old cluster that you no longer need, stop its nodes, {dismiss}"
    )


def warning_message(own: OwnState, other: MemberReport) -> str:
    """Return the warning about a foreign cluster that our cluster does not give way to."""
    if other.is_suspended:
        state = "It is suspended"
    elif other.lists_us and not other.has_quorum:
        state = "It has no quorum; if it gets one, this cluster is suspended"
    else:
        state = "It is expected to give way"
    return (
        f"There is another cluster: {_finding(own, other)}. {state}. If you no longer need it, stop its nodes. "
        f"To ignore it for good, run: cloudctl dismiss {other.cluster_id}"
    )


def _too_few_message(own: OwnState, met: Sequence[str], reports: Sequence[MemberReport]) -> str:
    silent = [each for each in reports if each.error]
    steps = [f"It cannot ask {origin_of(each.server)}: {each.error}." for each in silent]
    possibly_running = len(met) + sum(each.is_inconclusive for each in reports)
    if possibly_running < own.bootstrap_expect:
        steps.append("Start the others, and name them in join_url.")
    return (
        f"This node has no data and waits for {own.bootstrap_expect} empty nodes (bootstrap_expect), "
        f"or for a cluster to join. It has met {len(met)}: {', '.join(met)}. {' '.join(steps)}"
    )


def _no_response_message(silent: MemberReport) -> str:
    return (
        f"This node has no data and creates no cluster yet: {origin_of(silent.server)} may be in one, "
        f"but does not respond ({silent.error}). Start it, or remove it from join_url if it is gone for good."
    )


def _finding(own: OwnState, other: MemberReport) -> str:
    if is_recovered_from(other.cluster_id, own.cluster_id):
        relation = "was recovered from it"
    else:
        relation = "has this node as a member" if other.lists_us else "was founded separately"
    return f"{_name(other)} is in cluster {other.cluster_id}, which {relation}"


def _two_clusters(own: OwnState, finding: str) -> str:
    return (
        f"There are two clusters: the data directory of this node belongs to cluster {own.cluster_id}, but {finding}."
    )


def _name(other: MemberReport) -> str:
    """Everybody may read the status, so the path of the URL is left out.

    It may contain a secret that a proxy expects.
    """
    return f"node {other.node_id}" + (f" ({origin_of(other.server)})" if other.server else "")


def _wrong_folder_message(own: OwnState, other: MemberReport) -> str:
    return (
        f"data_dir: expected a data directory of cluster {other.cluster_id} (the cluster of {other.server} in "
        f"join_url), but {own.data_dir} belongs to cluster {own.cluster_id}. "
        "If that address no longer belongs to your cluster, take it out of join_url. "
        f"If you want to keep the keys in {own.data_dir}, for example after 'cloudctl recover', "
        f"stop the nodes of cluster {other.cluster_id}, move their data directories away, and start this node first. "
        f"If you want to keep cluster {other.cluster_id}, move {own.data_dir} away, and start this node again: "
        "it joins that cluster."
    )
