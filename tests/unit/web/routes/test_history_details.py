"""What ``/history`` says beyond the versions, and what ``/forget`` reports."""

import pytest

from minicloud.web.limits import MAX_LARGE_FORGETS
from tests.support.world import RealWorld, new_cluster
from tests.unit.web.credentials import BEARER, TOKEN, new_token

pytestmark = [pytest.mark.thorough, pytest.mark.own_cluster]


def test_the_history_is_filtered_by_author_and_by_revision(node):
    world = RealWorld(new_cluster(), auth_token=TOKEN)
    script = new_token(world, "script")
    revisions = [world.put("k", b"%d" % number, headers=who) for number, who in enumerate([script, BEARER, script])]

    def listed(query):
        return [each["revision"] for each in world.ask("GET", f"/history{query}", BEARER, node=node).json["versions"]]

    assert listed("?by=script") == listed("/k?by=script") == [revisions[2], revisions[0]]
    assert listed("?by=(admin)") == [revisions[1]]
    assert listed(f"?before={revisions[2]}") == [revisions[1], revisions[0]]
    assert listed(f"?before={revisions[1]}&revision={revisions[1]}") == listed("?before=0") == []
    assert world.ask("GET", "/history?by=", BEARER).problem == "bad_parameter"


def test_an_author_without_changes_gets_the_names_of_the_others():
    world = RealWorld(new_cluster(), auth_token=TOKEN)
    since = world.put("app/a", headers=new_token(world, "earlier"))
    world.put("app/b", headers=new_token(world, "script"))
    world.put("other", headers=BEARER)
    query = f"/history?prefix=app/&since={since}"
    assert world.ask("GET", f"{query}&by=scirpt", BEARER).json["authors"] == ["script"]
    assert "authors" not in world.ask("GET", f"{query}&by=script", BEARER).json


@pytest.mark.parametrize("path", ["/history?prefix=app/&", "/history/app/k?"])
def test_an_age_names_one_moment_for_all_pages(world, node, path):
    world.put("app/k", b"too old")
    world.pass_time(3.0)
    expected = [world.put("app/k", value) for value in (b"1", b"2", b"3")]
    listed = []
    cursor = ""
    while cursor is not None:
        page = world.ask("GET", f"{path}since=2s&limit=1&cursor={cursor}".removesuffix("&cursor="), node=node).json
        listed += [each["revision"] for each in page["versions"]]
        cursor = page["next_cursor"]
        world.pass_time(3.0)
    assert listed == expected[::-1]


def test_each_version_can_have_the_value_that_it_replaced(world):
    world.put("k", b"\xff")
    world.put("k", b"two")
    world.ask("DELETE", "/kv/k")
    deleted, changed, created = world.ask("GET", "/history/k?previous").json["versions"]
    assert (deleted["previous_kind"], deleted["previous_value"]) == ("put", "two")
    assert (changed["previous_value_base64"], created["previous_kind"]) == ("/w==", "absent")
    short = world.ask("GET", "/history/k?previous&keys_only").json["versions"][0]
    assert (short["previous_size_bytes"], "previous_value" in short) == (3, False)
    world.ask("PUT", "/history-rules?prefix=&all&versions=1")
    assert world.ask("GET", "/history/k?previous").json["versions"][-1]["previous_kind"] == "unknown"


def test_the_first_page_says_which_keys_have_lost_versions(world):
    world.ask("PUT", "/history-rules?prefix=&all&versions=1")
    world.put("whole")
    revisions = [world.put("cut", value) for value in (b"1", b"2", b"3")]
    first = world.ask("GET", "/history?limit=1").json
    assert [(gap["key"], gap["kind"], gap["revision"]) for gap in first["gaps"]] == [("cut", "older", revisions[1])]
    assert (first["gap_count"], first["keeps_history"]) == (1, True)
    assert "gaps" not in world.ask("GET", f"/history?cursor={first['next_cursor']}").json
    assert world.ask("GET", f"/history?since={revisions[1]}").json["gaps"] == []


def test_a_cluster_without_a_rule_says_that_it_keeps_no_history(world):
    world.ask("DELETE", "/history-rules?prefix=&all")
    first = world.put("k", b"1")
    world.put("k", b"2")
    assert world.ask("GET", "/history/k").json["keeps_history"] is False
    assert world.ask("GET", f"/kv/k?at={first}").json["keeps_history"] is False


@pytest.mark.parametrize("query", ["since=1769860800", "revision=1769860800"])
def test_a_revision_in_the_future_is_an_error_unless_the_node_may_lag(world, query):
    assert world.ask("GET", f"/history?{query}").problem == "bad_parameter"
    assert world.ask("GET", f"/history?{query}&stale").json["versions"] == []


def test_nothing_has_changed_since_a_time_in_the_future(world):
    world.put("k", b"1")
    assert world.ask("GET", "/history?since=2999-01-01T00:00:00Z").json["versions"] == []


def test_forget_says_what_it_has_removed_and_what_stays(world, node):
    world.put("secrets/db", b"hunter2", headers={"Minicloud-Note": "oops"})
    world.put("secrets/db", b"safe")

    def forget(query, headers=()):
        found = world.ask("POST", f"/forget?forward&{query}", headers, node=node).json
        return [found[name] for name in ("removed_versions", "removed_notes", "current_keys", "keys_below")]

    assert forget("key=secrets/") == [0, 0, 0, 1]
    assert forget("prefix=secrets/", {"Idempotency-Key": "once"}) == [1, 1, 1, 0]
    assert forget("prefix=secrets/", {"Idempotency-Key": "once"}) == [None, None, 1, 0]
    assert forget("key=secrets/db") == [0, 0, 1, 0]


def test_only_a_few_large_forgets_run_at_a_time_and_no_export_keeps_them_out(world, monkeypatch):
    monkeypatch.setattr("minicloud.web.points_in_time.FREE_SEARCH_STEPS", 1)
    monkeypatch.setattr(world.servers[world.id_of("leader")].application.slots.exports, "limit", 0)
    prefixes = [f"app{number}/" for number in range(MAX_LARGE_FORGETS + 1)]
    for prefix in prefixes:
        world.put(f"{prefix}password", b"hunter2")
        world.put(f"{prefix}password", b"safe")
    connections = [world.connect() for _ in prefixes]
    for connection, prefix in zip(connections, prefixes, strict=True):
        connection.request("POST", f"/forget?prefix={prefix}")
    assert [connection.response().code for connection in connections] == [200] * MAX_LARGE_FORGETS + [503]
    # The refused request has changed nothing, and can be repeated.
    assert world.ask("POST", f"/forget?prefix={prefixes[-1]}").json["removed_versions"] == 1


def test_forgetting_one_key_stops_counting_the_keys_below_it_and_needs_no_slot(world, monkeypatch):
    monkeypatch.setattr("minicloud.kv.history.reads.MAX_SEARCHED", 1)
    monkeypatch.setattr("minicloud.web.routes.retention.MAX_NAMED_KEYS", 15)
    monkeypatch.setattr(world.servers[world.id_of("leader")].application.slots.large_forgets, "limit", 0)
    world.fill(["db", "db2", "other", *(f"db/{number}" for number in range(20))])
    assert world.ask("POST", "/forget?key=db").json["keys_below"] == 15
    assert world.ask("POST", "/forget?key=db/1").json["keys_below"] == 10


def test_forget_names_the_folders_that_it_does_not_reach(world, monkeypatch):
    site = world.servers[world.id_of("follower")].application
    status = site.raft_status()
    status.set_aside_folders = ["damaged-1"]
    monkeypatch.setattr(site, "raft_status", lambda: status)
    del world.network.servers[world.member("other").http_addr]
    found = world.ask("POST", "/forget?key=k").json
    assert found["set_aside"] == [{"node_id": world.id_of("follower"), "path": "damaged-1"}]
    assert found["unreached"] == [world.id_of("other")]
