"""What a node gathers from the other members for /events: their rates, and since when a member is down."""

import pytest
from attrs import evolve

from minicloud.node.errors import ReadTimeout
from minicloud.web.limits import OUTAGE_MEMORY_S, WATCH_S

pytestmark = pytest.mark.medium


def gathered(page, node_id):
    samples = [sample for event in page.events("member_rates") for sample in event["samples"]]
    return [sample for sample in samples if sample["node_id"] == node_id]


def total(samples, field):
    return round(sum(sample[field] for sample in samples))


def outage(page, node_id="node3"):
    found = next(each for each in page.events("cluster")[-1]["members"] if each["node_id"] == node_id)
    return found["down_since"], found["down_since_is_exact"]


def lose(stage, node_id="node3"):
    """Kill a node, and let the leader notice."""
    leader = stage.cluster.nodes["node1"]
    members = leader.members
    leader.members = lambda: [evolve(each, healthy=each.member.node_id != node_id) for each in members()]
    stage.kill(node_id)
    return stage.now()


def test_a_follower_sends_each_sample_of_the_leader_once_including_those_from_before(stage):
    stage.ask("/kv/early", method="PUT", body=b"x")
    stage.pass_time(2.2)
    page = stage.watch("node2")
    stage.pass_time(1.0)
    stage.ask("/kv/early")
    stage.pass_time(2.5)
    samples = gathered(page, "node1")
    assert [round(sample["at"] - samples[0]["at"]) for sample in samples] == [0, 1, 2, 3, 4]
    assert (total(samples, "puts_per_s"), total(samples, "gets_per_s")) == (1, 1)
    assert (len(gathered(page, "node3")), gathered(page, "node2")) == (5, [])


def test_samples_are_not_repeated_after_a_time_without_clients(stage):
    stage.pass_time(1.2)
    stage.ask("/events?format=json", "node2")
    stage.pass_time(2 * WATCH_S + 0.5)
    page = stage.watch("node2")
    stage.pass_time(0.25)
    times = [round(stage.now() - sample["at"]) for sample in gathered(page, "node1")]
    assert times == list(range(11, 0, -1))


def test_the_json_document_continues_after_a_sample_of_a_member(stage):
    stage.pass_time(2.2)
    stage.ask("/events?format=json")
    stage.pass_time(0.1)
    samples = stage.ask("/events?format=json&member_samples_after=1").json["member_rates"]["samples"]
    assert [sample["number"] for sample in samples] == [2, 3, 4]
    assert stage.ask("/events?member_samples_after=1").problem == "bad_parameter"


def test_gathering_does_not_make_the_other_members_poll(stage):
    stage.watch("node2")
    stage.pass_time(1.5)
    assert set(stage.network.dialled) == {stage.address("node1"), stage.address("node3")}


def test_samples_of_a_member_whose_clock_is_wrong_get_this_nodes_times(stage):
    stage.kill("node3")
    stage.start("node3", clock_error_s=3600.0)
    stage.pass_time(2.2)
    page = stage.watch()
    stage.pass_time(0.5)
    own = [sample["at"] for sample in page.events("rates")[0]["samples"]]
    assert [sample["at"] for sample in gathered(page, "node3")] == pytest.approx(own, abs=0.05)


def test_forwarded_requests_are_marked_because_the_leader_counts_them_too(stage):
    assert stage.ask("/kv/a?forward", "node2", "PUT", body=b"x").code == 200
    assert stage.ask("/kv/a?forward", "node2", "DELETE").code == 200
    stage.cluster.nodes["node1"].script.append(ReadTimeout("late"))
    assert stage.ask("/kv/a?forward", "node2", "PUT", body=b"x").code >= 500
    stage.pass_time(1.2)
    for node_id, forwarded in (("node1", [0, 0, 0]), ("node2", [2, 1, 1])):
        samples = stage.watch(node_id).events("rates")[0]["samples"]
        names = ("puts_per_s", "deletes_per_s", "errors_per_s")
        assert [total(samples, name) for name in names] == [2, 1, 1]
        assert [total(samples, f"forwarded_{name}") for name in names] == forwarded


# Outages


@pytest.mark.parametrize("serving", ["node1", "node2"])
def test_a_page_that_opens_later_learns_when_a_member_went_down(stage, serving):
    stage.pass_time(0.5)
    died_at = lose(stage)
    stage.pass_time(OUTAGE_MEMORY_S + 1.0)
    page = stage.watch(serving)
    stage.pass_time(1.5)
    assert outage(page) == (pytest.approx(died_at, abs=0.3), True)
    assert outage(page, "node1") == (None, False)


def test_a_member_that_was_never_seen_up_may_have_been_down_for_longer(stage):
    noticed_at = lose(stage)
    page = stage.watch()
    stage.pass_time(1.5)
    assert outage(page) == (pytest.approx(noticed_at, abs=0.3), False)


def test_each_outage_has_its_own_beginning(stage):
    page = stage.watch("node2")
    for _ in range(2):
        stage.pass_time(1.0)
        assert outage(page) == (None, False)
        died_at = stage.now()
        stage.kill("node3")
        stage.pass_time(1.5)
        assert outage(page) == (pytest.approx(died_at, abs=0.6), True)
        stage.start("node3")


@pytest.mark.parametrize("has_leader", [True, False])
def test_an_old_contact_is_forgotten_unless_there_has_been_no_leader_since(stage, has_leader):
    stage.ask("/events?format=json", "node2")
    stage.pass_time(WATCH_S + 1.0)
    if not has_leader:
        stage.cluster.leader = None
    seen_at = stage.now() - 1.0
    stage.kill("node3")
    stage.pass_time(OUTAGE_MEMORY_S)
    opened_at = stage.now()
    page = stage.watch("node2")
    stage.pass_time(1.5)
    assert outage(page) == (pytest.approx(opened_at if has_leader else seen_at, abs=0.6), not has_leader)
