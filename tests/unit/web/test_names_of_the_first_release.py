"""What version 0.1 served, and 0.2 had renamed or left out."""

from attrs import evolve
from msgspec.structs import asdict

from minicloud.node.status import MemberStatus
from minicloud.web.limits import TOLERANCE_FRESH_S, TOLERANCE_RETRY_S, TOLERANCE_TIMEOUT_S


def test_changes_are_also_sent_as_news(stage):
    page = stage.watch()
    stage.pass_time(0.25)
    stage.cluster.leader = None
    stage.pass_time(0.25)
    assert [item["kind"] for event in page.events("news") for item in event["items"]] == [
        "started",
        "leader",
        "no_leader",
    ]
    assert page.events("news") == page.events("changes")


def test_news_after_leaves_out_older_news(stage):
    stage.pass_time(0.25)
    assert [item["number"] for item in stage.ask("/events?format=json").json["news"]["items"]] == [1, 2]
    document = stage.ask("/events?format=json&samples_after=0&news_after=1").json
    assert [item["number"] for item in document["news"]["items"]] == [2]
    for query in ("news_after=1", "format=json&news_after=x", "format=json&news_after=1&changes_after=1"):
        assert stage.ask(f"/events?{query}").problem == "bad_parameter"


def test_members_say_whether_and_when_they_answered(stage):
    stage.kill("node3")
    page = stage.watch()
    stage.pass_time(0.25)
    members = page.events("cluster")[-1]["members"]
    assert [each["answers"] for each in members] == [True, True, False]
    assert [each["answered_ms"] for each in members] == [0, members[1]["response_age_ms"], None]


def tolerance(stage):
    return stage.ask("/cluster/members", "node2").json["failure_tolerance"]


def test_a_follower_reports_the_failure_tolerance_of_the_leader(stage):
    assert tolerance(stage) == 1
    leader = stage.cluster.nodes["node1"]
    members = leader.members
    leader.members = lambda: [evolve(each, healthy=each.member.node_id != "node3") for each in members()]
    stage.pass_time(2 * TOLERANCE_FRESH_S)
    assert tolerance(stage) == 0


def test_a_follower_reads_the_list_of_a_leader_that_sends_no_id_and_address(stage, monkeypatch):
    current = MemberStatus.document

    def older(status):
        return {name: value for name, value in asdict(current(status)).items() if name not in ("id", "address")}

    monkeypatch.setattr(MemberStatus, "document", older)
    assert tolerance(stage) == 1


def test_clients_share_one_short_wait_for_a_silent_leader(stage):
    stage.network.silent.add(stage.address("node1"))
    clients = [stage.connect("node2") for _ in range(3)]
    for client in clients:
        client.request("GET", "/cluster/members")
    clients.pop(0).disconnect()
    assert [client.response().json["failure_tolerance"] for client in clients] == [None, None]
    assert tolerance(stage) is None
    assert stage.clock.seconds() < 2 * TOLERANCE_TIMEOUT_S
    assert stage.network.dialled == [stage.address("node1")]
    stage.network.silent.clear()
    stage.pass_time(TOLERANCE_RETRY_S + 0.1)
    assert tolerance(stage) == 1


def test_another_node_at_the_leaders_address_gives_no_figure(stage):
    stage.network.servers[stage.address("node1")] = stage.servers["node2"]
    assert tolerance(stage) is None
