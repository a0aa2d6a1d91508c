"""How a node chooses its cluster, for every kind of data folder and every response of the other nodes."""

import itertools

import pytest
from attrs import evolve

from minicloud.clustering.cluster_choice import (
    Action,
    MemberReport,
    OwnState,
    decide,
    decide_member,
    suspension_message,
)

EMPTY = OwnState("node1", bootstrap=True, data_dir="data/node1")
OURS = OwnState("node1", True, True, "data/node1", "ours", frozenset({"node1", "node2"}), has_stored=True)

ABSENT = MemberReport("http://b:1", "connection refused", is_absent=True)
SILENT = MemberReport("http://b:1", "no response within 1 s")
BLANK = MemberReport("http://b:1", node_id="node2")
MEMBER = MemberReport("http://b:1", node_id="node3", cluster_id="theirs", lists_us=True)
OTHER_CLUSTER = MemberReport("http://b:1", node_id="other", cluster_id="theirs")


def choice(own: OwnState, *reports: MemberReport, **options: object) -> Action:
    return decide(own, reports, **options).action


# An empty data folder


@pytest.mark.parametrize("reports", [(), (ABSENT,), (BLANK,), (ABSENT, BLANK)])
def test_a_node_creates_a_cluster_if_no_other_node_has_one(reports: tuple[MemberReport, ...]) -> None:
    assert choice(EMPTY, *reports) is Action.CREATE


def test_a_node_that_waits_says_whom_it_cannot_ask_and_only_has_absent_ones_started() -> None:
    own, untrusted = evolve(EMPTY, bootstrap_expect=2), MemberReport("https://b:1/secret", "it is not trusted")
    assert decide(own, [untrusted]).reason.endswith("It cannot ask https://b:1: it is not trusted.")
    assert "connection refused. Start the others" in decide(own, [ABSENT]).reason
    assert "Start the others" in decide(own, []).reason


def test_a_node_joins_the_cluster_that_any_other_node_reports() -> None:
    for reports in itertools.permutations((ABSENT, SILENT, BLANK, MEMBER)):
        assert choice(EMPTY, *reports) is Action.TAKE_PART


def test_a_node_creates_no_cluster_while_another_node_does_not_respond() -> None:
    decision = decide(EMPTY, (ABSENT, SILENT))
    assert decision.action is Action.WAIT
    assert "http://b:1" in decision.reason
    assert "no response within 1 s" in decision.reason
    assert "remove it from join_url" in decision.reason


def test_a_reason_leaves_out_the_path_of_a_url() -> None:
    waiting = decide(EMPTY, [evolve(SILENT, server="http://b:1/hidden")])
    suspended = decide_member(OURS, [evolve(MEMBER, server="http://b:1/hidden", has_quorum=True)])
    for decision in (waiting, suspended):
        assert "http://b:1" in decision.reason
        assert "hidden" not in decision.reason


def test_a_node_without_bootstrap_creates_no_cluster() -> None:
    for report in (ABSENT, SILENT, BLANK, MEMBER):
        assert choice(evolve(EMPTY, bootstrap=False), report) is Action.TAKE_PART


@pytest.mark.thorough
def test_two_nodes_with_bootstrap_create_only_one_cluster_in_any_order() -> None:
    """Try all orders in which two nodes with bootstrap: true start, ask each other and decide, while one of them is killed once.

    It is not killed after it has created a cluster: then the other would create its own, as specified.
    """
    steps, kill = 6, 1
    for killed_at in range(2 * steps + kill):
        for places in itertools.combinations(range(2 * steps), steps):
            order = ["a" if step in places else "b" for step in range(2 * steps)]
            order.insert(killed_at, "kill a")
            assert _clusters_created_in(order) == 1, order


def _clusters_created_in(order: list[str]) -> int:
    """Run the steps of both nodes in that order, then alternately until the end. Returns the number of clusters."""
    nodes = {name: _BootstrappingNode(name) for name in "ab"}
    for step in (*order, *"ab" * 20):
        if step != "kill a":
            nodes[step].step(nodes["b" if step == "a" else "a"])
        elif not nodes["a"].cluster_id:
            nodes["a"].kill()
    assert all(node.cluster_id for node in nodes.values()), order
    return len({node.cluster_id for node in nodes.values()})


class _BootstrappingNode:
    """A node with bootstrap: true. It asks and decides in separate steps."""

    def __init__(self, name: str) -> None:
        self.own = OwnState(name, bootstrap=True)
        self.cluster_id = ""
        self.kill()

    def kill(self) -> None:
        self.is_up = self.is_founding = self.had_announced = False
        self.received: MemberReport | None = None

    def step(self, other: "_BootstrappingNode") -> None:
        if not self.is_up:
            self.is_up, self.is_founding = True, not self.cluster_id
        elif self.cluster_id:
            return
        elif self.received is None:
            self.had_announced, self.received = self.is_founding, other.report()
        else:
            received, self.received = self.received, None
            action = choice(self.own, received, has_announced=self.had_announced)
            self.is_founding = action is Action.WAIT
            if action is Action.CREATE:
                self.cluster_id = f"founded by {self.own.node_id}"
            elif action is Action.TAKE_PART:
                self.cluster_id = received.cluster_id

    def report(self) -> MemberReport:
        if not self.is_up:
            return ABSENT
        return MemberReport("", "", False, self.own.node_id, self.cluster_id, is_founding=self.is_founding)


# The data folder of a member


@pytest.mark.parametrize(
    "report", [ABSENT, SILENT, BLANK, MemberReport("http://b:1", node_id="node2", cluster_id="ours")]
)
def test_a_member_stays_in_its_cluster_unless_another_one_is_reported(report: MemberReport) -> None:
    assert choice(OURS, report) is Action.TAKE_PART


def test_a_node_leaves_its_own_cluster_for_another_only_if_it_stored_nothing() -> None:
    alone = evolve(OURS, has_stored=False, members=frozenset({OURS.node_id}))
    left = decide(alone, (MEMBER,))
    assert left.action is Action.LEAVE
    assert decide(evolve(alone, members=frozenset({OURS.node_id, "other"})), (MEMBER,)).action is Action.SUSPEND, (
        "the other member needs this node's vote"
    )
    assert decide(evolve(alone, members=frozenset()), (MEMBER,)).action is not Action.LEAVE, (
        "unknown members may need this node's vote"
    )
    kept = decide(OURS, (MEMBER,))
    assert kept.action is Action.SUSPEND
    message = suspension_message(OURS, {"theirs": kept.reason})
    assert "?stale" in message
    assert "move data/node1 away" in message


def test_a_member_stays_in_its_cluster_if_another_member_has_lost_its_disk() -> None:
    """node2 has created another cluster, which does not list this node. Our cluster lists node2, and will claim it."""
    assert choice(OURS, evolve(MEMBER, node_id="node2", lists_us=False)) is Action.TAKE_PART


def test_a_data_folder_of_another_cluster_is_rejected_with_both_ids_and_both_ways_out() -> None:
    decision = decide(OURS, (ABSENT, OTHER_CLUSTER))
    assert decision.action is Action.REJECT
    assert decision.reason.startswith(
        "data_dir: expected a data directory of cluster theirs (the cluster of http://b:1 in join_url), but "
        "data/node1 belongs to cluster ours. "
        "If that address no longer belongs to your cluster, take it out of join_url. "
    )
    assert (
        "stop the nodes of cluster theirs, move their data directories away, and start this node first"
        in decision.reason
    )
    assert "move data/node1 away, and start this node again" in decision.reason


def test_one_report_of_another_cluster_does_not_stop_a_member_while_others_do_not_respond() -> None:
    """The silent node may be in our cluster, and the other one may have the wrong data folder."""
    assert choice(OURS, SILENT, OTHER_CLUSTER) is Action.TAKE_PART


CLAIM = MemberReport("", node_id="node9", cluster_id="theirs", lists_us=True, is_in_join_url=False)
CONFIRMED = MemberReport("http://b:1", node_id="node2", cluster_id="ours")


def member_choice(own: OwnState, *reports: MemberReport) -> Action:
    return decide_member(own, reports).action


def test_the_claim_of_a_cluster_with_a_quorum_is_never_outvoted() -> None:
    assert member_choice(OURS, CONFIRMED, evolve(CLAIM, has_quorum=True)) is Action.SUSPEND
    assert member_choice(OURS, CONFIRMED, evolve(CLAIM, has_quorum=True, node_id="node2")) is Action.SUSPEND


@pytest.mark.parametrize("member", [CONFIRMED, ABSENT, SILENT])
def test_a_claim_without_a_quorum_counts_only_from_a_node_in_join_url(member: MemberReport) -> None:
    assert member_choice(OURS, member, CLAIM) is Action.TAKE_PART
    assert member_choice(OURS, member, MEMBER) is Action.SUSPEND


def test_a_member_that_returns_with_the_folder_of_an_old_cluster_does_not_stop_ours() -> None:
    assert member_choice(OURS, evolve(MEMBER, node_id="node2")) is Action.TAKE_PART


def test_a_cluster_that_is_suspended_or_dismissed_stops_no_other() -> None:
    assert member_choice(OURS, evolve(MEMBER, is_suspended=True)) is Action.TAKE_PART
    assert (
        member_choice(evolve(OURS, dismissed=frozenset({"theirs"})), evolve(MEMBER, has_quorum=True))
        is Action.TAKE_PART
    )


def test_an_empty_cluster_that_one_of_our_members_has_founded_does_not_stop_ours() -> None:
    astray = evolve(CLAIM, node_id="node2", has_quorum=True, has_stored=False)
    assert member_choice(OURS, astray) is Action.TAKE_PART
    assert member_choice(OURS, evolve(astray, has_stored=True)) is Action.SUSPEND


def test_a_node_without_join_url_leaves_its_cluster_only_if_it_learns_where_to_join() -> None:
    alone = evolve(OURS, has_stored=False, can_join=False, members=frozenset({"node1"}))
    assert member_choice(alone, CLAIM) is Action.SUSPEND
    assert member_choice(alone, evolve(CLAIM, server="http://c:1")) is Action.LEAVE


@pytest.mark.parametrize(
    ("member", "action"),
    [
        (evolve(CONFIRMED, is_suspended=True, has_stored=False), Action.LEAVE),
        (BLANK, Action.LEAVE),
        (evolve(CONFIRMED, is_suspended=True, has_stored=True), Action.SUSPEND),
        (evolve(CONFIRMED, has_stored=False), Action.SUSPEND),
        (ABSENT, Action.SUSPEND),
    ],
)
def test_a_member_leaves_only_if_no_other_member_has_or_can_get_keys(member: MemberReport, action: Action) -> None:
    assert member_choice(evolve(OURS, has_stored=False), member, MEMBER) is action


@pytest.mark.parametrize(
    ("has_stored", "actions"),
    [
        ((False, False), (Action.TAKE_PART, Action.LEAVE)),
        ((True, False), (Action.TAKE_PART, Action.LEAVE)),
        ((False, True), (Action.LEAVE, Action.TAKE_PART)),
        ((True, True), (Action.TAKE_PART, Action.SUSPEND)),
    ],
)
def test_of_two_founders_that_find_each_other_one_goes_on(has_stored, actions) -> None:
    founders = [
        OwnState(name, True, True, "", cluster_id, frozenset({name}), stored, is_searching=True)
        for name, cluster_id, stored in zip("ab", "zy", has_stored, strict=True)
    ]
    reports = [
        MemberReport(
            "http://b:1",
            "",
            False,
            each.node_id,
            each.cluster_id,
            first_member=each.node_id,
            has_stored=each.has_stored,
        )
        for each in founders
    ]
    assert tuple(member_choice(each, *reports) for each in founders) == actions
    assert {member_choice(evolve(each, is_searching=False), *reports) for each in founders} == {Action.TAKE_PART}
