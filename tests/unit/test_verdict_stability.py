"""Causes and warnings, from made-up documents. tests/sim/scenarios/test_causes.py injects faults."""

import pytest
from attrs import evolve

from minicloud.verdict import GUIDES, Observed, judge, judge_one_node, last_change, restart_risks
from tests.support.leader_changes import record, stalled

STATUS = {"term": 9, "leader_id": "node2", "last_contact_ms": 10, "uptime_seconds": 9000.0, "version": "0.14.0"}
STATUS |= {"cluster_id": "c", "failed_links": {}, "commit_index": 9, "applied_index": 9}

SILENCE = record("silence")
CUT_OFF = record("no_majority", lost_voters={"node2": "silence", "node3": "silence"})
RESTARTED = {"uptime_seconds": 200.0}
OLD_VERSION = {"leader_changes": None}


def saw(*records):
    return {"leader_changes": list(records)}


def cluster(*statuses):
    """Return three voters, of which node2 leads. The first ones have these further fields."""
    nodes = []
    for name, fields in zip(("node1", "node2", "node3"), (*statuses, {}, {}), strict=False):
        state = "Leader" if name == "node2" else "Follower"
        nodes.append(Observed(name, "Voter", STATUS | {"node_id": name, "state": state} | fields, True, True))
    return nodes


CAUSES = {
    "hand-over": (RESTARTED, saw(record("hand_over")), "planned", "node1"),
    "full disk": (saw(record("disk_full")), saw(record("hand_over")), "disk_full", "node1"),
    "unreachable folder": (saw(record("halted")), saw(record("hand_over")), "unknown", None),
    "full disk of an old version": ({"problem_code": "disk_full"}, saw(record("hand_over")), "unknown", None),
    "crash": (RESTARTED, saw(record("closed_link")), "process_ended", "node1"),
    "closed links alone": (OLD_VERSION, saw(record("closed_link")), "unknown", None),
    "restart alone": (RESTARTED, saw(SILENCE), "unknown", None),
    "busy": (saw(stalled("busy")), saw(SILENCE), "busy", "node1"),
    "kind of a later version": (saw(stalled("new")), saw(SILENCE), "unknown", None),
    "network": (saw(CUT_OFF), saw(SILENCE), "network", None),
    "short stall": (saw(CUT_OFF | {"stall_ms": 300}), saw(SILENCE), "unknown", None),
    "leader missed nobody": (saw(record("newer_term")), saw(SILENCE), "unknown", None),
    "leader of an old version": (OLD_VERSION, saw(SILENCE), "unknown", None),
    "followers of an old version": (saw(CUT_OFF), OLD_VERSION, "unknown", None),
    "absent followers": (saw(CUT_OFF), saw(record("silence", was_absent=True)), "unknown", None),
    "slow followers": (saw(CUT_OFF), saw(stalled("disk")), "slow_disk", "node2"),
    "slower followers": (
        saw(CUT_OFF | {"stall_ms": 450, "stall_kind": "busy"}),
        saw(stalled("disk")),
        "slow_disk",
        "node2",
    ),
}


@pytest.mark.parametrize("case", CAUSES)
def test_a_cause_needs_its_evidence(case):
    leader, followers, cause, node_id = CAUSES[case]
    change = last_change(cluster(leader, followers, followers))
    assert (change.old_leader, change.new_leader, change.cause, change.node_id) == ("node1", "node2", cause, node_id)


def test_the_age_and_the_successor_are_those_that_the_first_witness_knows():
    late = stalled("disk", seconds_ago=5.0, new_leader="node3", new_term=5)
    change = last_change(cluster(saw(late), saw(SILENCE)))
    assert change.text == "The leader changed 4m ago, from node1 to node2: node1 waited 3.0 s for its disk."


def test_old_unfinished_malformed_and_foreign_changes_are_not_shown():
    assert last_change(cluster(saw(record("silence", seconds_ago=3601.0)))) is None
    assert last_change(cluster(saw(CUT_OFF | {"new_leader": None}))) is None
    assert last_change(cluster(saw(SILENCE | {"seconds_ago": "soon"}))) is None
    assert last_change(cluster(saw(SILENCE) | {"cluster_id": "other"})) is None


def test_a_learner_is_no_witness():
    learner, *voters = cluster(saw(record("newer_term")))
    assert last_change([evolve(learner, suffrage="Learner"), *voters]) is None


@pytest.mark.parametrize(
    ("kinds", "remark", "step"),
    [
        (["disk", None, "disk", "disk"], " In 3 of them, node1's disk was slow.", "Move the data_dir of node1"),
        ([None, None, None, "busy", "busy"], " In 2 of them, node1 was busy with its own work.", "Send fewer"),
        (["disk", "disk", "paused", "paused"], " In 2 of them, node1 was paused.", "On node1, look for swapping"),
        (["disk", "busy", "paused"], "", "Read the nodes' logs"),
    ],
)
def test_frequent_elections_are_a_warning_that_leaves_scripts_alone(kinds, remark, step):
    nodes = cluster(saw(*(stalled(kind, term=term) for term, kind in enumerate(kinds))))
    verdict = judge(nodes)
    (warning,) = verdict.also
    assert (warning.code, warning.level) == ("unstable", "warn")
    assert warning.text == f"There were {len(kinds)} within 10 minutes.{remark}"
    assert (verdict.code, verdict.level, verdict.title) == ("healthy", "ok", "Healthy, with warnings")
    assert verdict.next_step.startswith(step)
    assert verdict.guide == GUIDES["unstable"]
    assert not restart_risks(nodes)


def test_an_election_counts_for_ten_minutes():
    records = [stalled("disk", term=term, seconds_ago=age_s) for term, age_s in enumerate([601.0, 20.0, 10.0])]
    assert judge(cluster(saw(*records))).also == ()


def test_five_slow_syncs_make_a_slow_disk():
    assert judge(cluster({"recent_syncs_ms": [900] * 4 + [100] * 5})).title == "Healthy"
    nodes = cluster({"recent_syncs_ms": [900] * 5 + [1] * 4})
    (warning,) = judge(nodes).also
    assert (warning.code, warning.text) == ("slow_disk", "node1's disk needs about 0.9 s to sync a write.")
    assert judge_one_node(nodes[:1]) == []  # the disk has an alert of its own


def test_a_warning_does_not_replace_the_step_of_a_problem():
    verdict = judge(cluster({"recent_syncs_ms": [900] * 9, "version": "0.13.0"}))
    assert (verdict.title, [each.code for each in verdict.also]) == ("Mixed versions", ["slow_disk"])
    assert "data_dir" not in verdict.next_step
