"""Which claims pause an only voter, and which suspend it."""

from types import SimpleNamespace

import pytest
from attrs import evolve
from twisted.internet.defer import Deferred
from twisted.internet.task import Clock

from minicloud.clustering.foreign_clusters import ForeignClusters
from minicloud.clustering.only_voter import OnlyVoterCheck, old_copy_message
from minicloud.wire.handshake import Claim
from tests.unit.clustering.stand_ins import (
    CLUSTER_ID,
    MEMBER_URLS,
    StandInNode,
    StandInServers,
    learner,
    peer,
    reported,
    voter,
)

CLAIMANT = peer("n2", configuration_index=900, expected_instance_id="folder-n1", claim=Claim(has_quorum=True))
WITHOUT_QUORUM = evolve(CLAIMANT, claim=Claim())
NEWCOMER = peer("n9")
OTHER_BRANCH = reported(900, "n1", "n2", "n3")


class OnlyVoter(StandInNode):
    def __init__(self, *learners, election_timeout_s=1.0):
        super().__init__(voter("n1"), *learners)
        self.clock = Clock()
        self.clock.advance(1000)
        self.servers = StandInServers()
        storage = SimpleNamespace(
            identity=SimpleNamespace(cluster_id=CLUSTER_ID), read_record=lambda *_: None, write_record=lambda *_: None
        )
        self.foreign = ForeignClusters(storage, lambda: None)
        self.states = []
        """The state at each change that the check has announced."""
        self.check = OnlyVoterCheck(self, self.foreign, self.servers, self.clock, election_timeout_s, self._changed)

    def _changed(self):
        if self.check.pause_reason:
            self.states.append("paused")
        else:
            self.states.append("suspended" if self.foreign.branch_ids else "serving")

    def refuses(self, remote):
        return bool(self.check.check(remote, lacks_acknowledged=False))

    def hear_claims(self, count, remote=CLAIMANT):
        """Let a peer dial once a second."""
        for _ in range(count):
            self.clock.advance(1)
            assert self.refuses(remote)

    def consider(self, *answers):
        self.servers.answers = list(answers)
        Deferred.fromCoroutine(self.check.consider([each.report for each in answers]))

    def change_learners(self, *learners):
        self.raft.configure(voter("n1"), *learners)
        self.check.track_removals()

    def compact(self):
        self.raft.log.compact(self.raft.log.last_index)


@pytest.mark.parametrize(
    ("members", "applies"),
    [
        ([voter("n1")], True),
        ([voter("n1"), learner("n2")], True),
        ([voter("n1"), voter("n2")], False),
        ([learner("n1"), voter("n2")], False),
        ([evolve(voter("n1"), instance_id="the lost folder")], False),
    ],
)
def test_the_check_is_for_the_folder_of_an_only_voter(members, applies):
    node = OnlyVoter()
    node.raft.configure(*members, commits=False)
    node.consider(OTHER_BRANCH)
    assert node.check.applies == bool(node.states) == applies


def test_one_claim_pauses_the_node_and_keeps_all_peers_out_for_five_seconds():
    node = OnlyVoter()
    assert not node.refuses(NEWCOMER)
    assert node.refuses(CLAIMANT)
    node.clock.advance(4.5)
    assert node.refuses(NEWCOMER)
    assert "node n2 lists it" in node.check.pause_reason
    node.clock.advance(0.5)
    assert not node.refuses(NEWCOMER)
    assert node.states == ["paused", "serving"]


@pytest.mark.parametrize(("election_timeout_s", "proof_s"), [(1.0, 6), (4.0, 12)])
def test_lasting_claims_suspend_the_node_for_good(election_timeout_s, proof_s):
    node = OnlyVoter(election_timeout_s=election_timeout_s)
    node.hear_claims(proof_s)
    assert node.states == ["paused"]
    node.hear_claims(1)
    assert node.states == ["paused", "suspended"]
    node.hear_claims(1)
    node.clock.advance(3600)
    assert node.refuses(NEWCOMER)
    assert node.states == ["paused", "suspended"]


def test_claims_of_different_pauses_or_different_peers_do_not_add_up():
    node = OnlyVoter()
    node.hear_claims(4)
    node.clock.advance(5)
    node.hear_claims(4)
    node.hear_claims(4, evolve(CLAIMANT, node_id="n3"))
    assert node.states == ["paused", "serving", "paused"]


def test_lost_acknowledged_entries_suspend_the_node_at_once_and_only_once():
    node = OnlyVoter()
    for _ in range(2):
        assert node.check.check(NEWCOMER, lacks_acknowledged=True)
        assert node.states == ["suspended"]
        node.change_learners()


def test_a_dismissal_holds_until_the_members_change():
    node = OnlyVoter()
    node.hear_claims(7)
    node.foreign.dismiss(*node.foreign.branch_ids, met=())
    node.states.clear()
    node.hear_claims(7)
    assert node.check.check(CLAIMANT, lacks_acknowledged=True)
    assert (node.refuses(NEWCOMER), node.states) == (False, [])
    node.change_learners(learner("n5"))
    node.hear_claims(7)
    assert node.states == ["paused", "suspended"]


def test_a_dismissal_does_not_cover_another_data_folder():
    node = OnlyVoter()
    node.hear_claims(7)
    node.foreign.dismiss(*node.foreign.branch_ids, met=())
    node.raft.instance_id = "another"
    node.check.check(CLAIMANT, lacks_acknowledged=True)
    assert node.foreign.branch_ids


def test_a_dismissed_learner_with_a_quorum_of_its_own_gets_no_link():
    node = OnlyVoter(learner("n2"))
    node.hear_claims(7)
    node.foreign.dismiss(*node.foreign.branch_ids, met=())
    assert node.refuses(CLAIMANT)


@pytest.mark.parametrize(
    ("remote", "is_refused", "states"),
    [
        pytest.param(CLAIMANT, True, ["paused"], id="our learner in an unknown configuration"),
        pytest.param(WITHOUT_QUORUM, False, [], id="the same without a quorum"),
        pytest.param(evolve(CLAIMANT, configuration_index=1), False, [], id="in our earlier configuration"),
        pytest.param(evolve(CLAIMANT, configuration_index=2), False, [], id="in our newest configuration"),
        pytest.param(evolve(CLAIMANT, expected_instance_id="another"), False, [], id="lists another folder"),
        pytest.param(evolve(CLAIMANT, expected_instance_id=""), False, [], id="lists no folder"),
        pytest.param(evolve(CLAIMANT, instance_id="x", configuration_index=1), True, ["paused"], id="a stranger"),
        pytest.param(evolve(WITHOUT_QUORUM, instance_id="x"), True, [], id="a stranger without a quorum"),
    ],
)
def test_a_handshake_is_a_claim_only_with_a_quorum_on_another_branch(remote, is_refused, states):
    node = OnlyVoter(learner("n2"))
    node.change_learners(learner("n2"), learner("n3"))
    assert (node.refuses(remote), node.states) == (is_refused, states)


def test_a_removed_folder_makes_no_claim_even_after_a_snapshot():
    node = OnlyVoter(learner("n2"), learner("n3"))
    node.change_learners(evolve(learner("n2"), instance_id="its successor"))
    node.compact()
    node.change_learners()
    assert not node.refuses(CLAIMANT)
    assert node.refuses(evolve(CLAIMANT, instance_id="never a member"))


def test_the_removal_of_a_member_that_only_the_snapshot_lists_is_noticed():
    node = OnlyVoter(learner("n0"))
    node.compact()
    node.change_learners()
    assert not node.refuses(evolve(CLAIMANT, node_id="n0", instance_id="folder-n0"))


def test_the_latest_hundred_removals_are_remembered():
    node = OnlyVoter(*(learner(f"r{number:03}") for number in range(101)))
    node.change_learners()
    oldest, second, newest = (
        evolve(WITHOUT_QUORUM, node_id=name, instance_id=f"folder-{name}") for name in ("r000", "r001", "r100")
    )
    assert [node.refuses(each) for each in (oldest, second, newest)] == [True, False, False]


def test_many_later_changes_do_not_push_a_removal_out():
    node = OnlyVoter(learner("n2"))
    node.change_learners(*(learner(f"r{number}") for number in range(60)))
    node.compact()
    node.change_learners()
    node.change_learners()
    assert not node.refuses(CLAIMANT)


@pytest.mark.parametrize(("index", "states"), [(1, []), (2, ["paused"])])
@pytest.mark.parametrize("over_http", [False, True])
def test_a_configuration_from_before_our_snapshot_is_no_claim(over_http, index, states):
    node = OnlyVoter()
    node.change_learners()
    node.compact()
    node.change_learners()
    if over_http:
        node.consider(evolve(OTHER_BRANCH, index=index))
    else:
        node.refuses(evolve(CLAIMANT, configuration_index=index))
    assert node.states == states


@pytest.mark.parametrize(
    "answer",
    [
        pytest.param(reported(9, "n1", "n2", cluster_id="theirs"), id="another cluster"),
        pytest.param(reported(9, "n2", lists_us=False), id="does not list us"),
        pytest.param(reported(9, "n1", "n2", has_quorum=False), id="no quorum"),
        pytest.param(reported(1, "n1", "n2"), id="our own configuration"),
    ],
)
def test_some_reports_are_no_claims(answer):
    node = OnlyVoter(learner("n2"))
    node.consider(answer)
    assert node.states == []
    node.consider(answer, OTHER_BRANCH)
    assert node.states == ["paused"]
    assert "node n2 lists it" in node.check.pause_reason


@pytest.mark.parametrize(
    ("before", "after", "end"),
    [
        pytest.param(learner("n2"), learner("n2"), "suspended", id="a member"),
        pytest.param(learner("n2"), learner("n3"), "serving", id="removed"),
        pytest.param(evolve(learner("n2"), instance_id=""), learner("n2"), "suspended", id="added before it ran"),
    ],
)
def test_a_paused_node_keeps_asking_but_ignores_removed_members(before, after, end):
    node = OnlyVoter(before)
    node.change_learners(after)
    node.consider(OTHER_BRANCH)
    asking = Deferred.fromCoroutine(node.check.ask_while_paused(MEMBER_URLS))
    node.clock.pump([1] * 6)
    assert (node.states, asking.called) == (["paused", end], True)
    assert node.servers.asked == [MEMBER_URLS] * 3


@pytest.mark.parametrize(("claimants", "end"), [(["n2", "n3"], "serving"), (["n2", "n3", "n4"], "suspended")])
def test_a_paused_node_weighs_each_of_several_reports(claimants, end):
    node = OnlyVoter(learner("n2"), learner("n3"))
    node.change_learners()
    node.consider(*(reported(900, "n1", each, node_id=each) for each in claimants))
    Deferred.fromCoroutine(node.check.ask_while_paused(MEMBER_URLS))
    node.clock.pump([1] * 6)
    assert node.states == ["paused", end]


def test_stopping_leaves_no_timer():
    node = OnlyVoter()
    node.hear_claims(2)
    node.check.stop()
    assert node.clock.getDelayedCalls() == []


def test_the_message_tells_the_cases_apart_before_it_advises_moving_the_folder():
    message = old_copy_message("branch-1", "node n2 lists it", "data/n1")
    parts = ("drill", "or this directory is a copy", "To tell which", "cloudctl dismiss branch-1 ", "move data/n1 away")
    assert tuple(sorted(parts, key=message.index)) == parts
    assert "probably" not in message
