"""The history over HTTP: versions, reads with ``at``, rules and forgetting."""

import json
from urllib.parse import quote

import pytest

from minicloud.common.timestamps import time_text
from minicloud.kv.commands import Edit, Rewrite
from minicloud.kv.history import reads as history_reads
from minicloud.web.routes import listing
from tests.support.memory_http import parse_response
from tests.support.world import RealWorld, new_cluster
from tests.unit.web.credentials import BEARER, TOKEN, new_token

pytestmark = pytest.mark.own_cluster

NDJSON = {"Accept": "application/x-ndjson"}


def versions(world, target, *fields, **options):
    listed = world.ask("GET", target, **options).json["versions"]
    return [tuple(version[field] for field in fields) for version in listed]


def test_the_history_of_a_key_says_who_changed_it_when_and_why(node):
    world = RealWorld(new_cluster(), auth_token=TOKEN)
    app = new_token(world, "app")
    first = world.put("db", b"one", headers=BEARER)
    world.put("db2", b"another key", headers=BEARER)
    world.pass_time(1.0)
    second = world.put("db", b"\xff", headers=app | {"Minicloud-Note": quote("größer <b>")}, node=node)
    third = world.ask("DELETE", "/kv/db", app).json["revision"]
    gone, binary, text = world.ask("GET", "/history/db", app, node=node).json["versions"]
    assert text.pop("time") < binary.pop("time") <= gone.pop("time") <= time_text(int(world.node().wall_s() * 1000))
    assert [version.pop("keys_in_revision") for version in (gone, binary, text)] == [1, 1, 1]
    assert gone == {"key": "db", "revision": third, "by": "app", "note": None, "kind": "delete", "value": None}
    assert binary.pop("value_base64") == "/w=="
    assert binary == {"key": "db", "revision": second, "by": "app", "note": "größer <b>", "kind": "put"}
    assert text == {"key": "db", "revision": first, "by": "(admin)", "note": None, "kind": "put", "value": "one"}


def test_the_changes_of_a_prefix_come_in_pages_newest_first(world, monkeypatch):
    monkeypatch.setattr(history_reads, "MAX_SEARCHED", 2)
    world.fill(["a/1", "a/2", "a/ü", "b"])
    filled, changed = world.revision(), world.put("a/2")
    found, cursor = [], ""
    while cursor is not None:
        page = world.ask("GET", f"/history?prefix=a/&limit=1&cursor={cursor}").json
        found += [(version["key"], version["revision"]) for version in page["versions"]]
        cursor = page["next_cursor"]
    assert found == [("a/2", changed), ("a/1", filled), ("a/2", filled), ("a/ü", filled)]
    assert versions(world, f"/history?since={filled}", "key") == [("a/2",)]
    assert versions(world, f"/history?revision={filled}&prefix=b&keys_only", "key", "size_bytes") == [("b", 1)]
    world.pass_time(3.0)
    world.put("b")
    assert versions(world, "/history?since=2s", "key") == [("b",)]


def test_a_key_is_read_as_it_was(world, node):
    before, first = world.revision(), world.put("k", b"old")
    world.pass_time(2.0)
    time = time_text(int(world.node().wall_s() * 1000) - 1000)
    world.ask("DELETE", "/kv/k")
    for at in (first, "1s", time, time.replace("Z", "+00:00")):
        response = world.ask("GET", f"/kv/k?at={at}", node=node)
        assert (response.body, response["ETag"]) == (b"old", f'"{first}"')
    assert world.ask("GET", f"/kv/k?at={first}&format=json&stale", node=node).json["value"] == "old"
    for at in (before, world.revision()):
        assert world.ask("GET", f"/kv/k?at={at}", node=node).problem == "key_not_found"


def test_a_listing_a_count_and_an_export_show_one_moment(world, monkeypatch):
    monkeypatch.setattr(history_reads, "MAX_SEARCHED", 2)
    world.fill(["a/1", "a/2", "a/x/1", "a/x/2", "b"])
    world.put("a/brief?ttl=1h")
    at = world.revision()
    world.pass_time(2.0)
    world.ask("DELETE", "/kv?prefix=a/")
    world.put("a/1", b"new")
    world.put("a/0")
    keys = ["a/1", "a/2", "a/x/1", "a/x/2"]
    found, cursor = [], ""
    while cursor is not None:
        page = world.ask("GET", f"/kv?prefix=a/&at=1s&limit=1&cursor={cursor}").json
        found += [(item["key"], item["value"]) for item in page["items"]]
        cursor = page["next_cursor"]
        world.pass_time(1.0)  # so that the age no longer means that moment
    assert found == [(key, "v") for key in keys]
    assert world.ask("GET", f"/kv?prefix=a/&at={at}&count").json == {"count": 4, "revision": at}
    assert world.ask("GET", f"/kv?prefix=a/&at={at}&delimiter=/").json["prefixes"] == [{"prefix": "a/x/", "count": 2}]
    assert [item["key"] for item in world.ask("GET", f"/kv?at={at}&contains=/2").json["items"]] == ["a/2", "a/x/2"]
    connection = world.connect()
    connection.request("GET", f"/kv?prefix=a/&at={at}", NDJSON)
    world.wait_for(lambda: connection.transport.value().endswith(b"\r\n0\r\n\r\n"), "the end of the export")
    export = parse_response(connection.transport.value())
    assert [json.loads(line)["key"] for line in export.body.splitlines()] == keys
    assert export["Minicloud-Revision"] == str(at)


def test_a_search_in_the_history_does_not_end_early_if_its_last_keys_match(world, monkeypatch):
    monkeypatch.setattr(history_reads, "MAX_SEARCHED", 1)
    monkeypatch.setattr(listing, "MAX_SEARCHED_KEYS", 2)
    world.fill(["a", "bx", "cx", "d", "ex"])
    found, cursor, at = [], "", world.revision()
    while cursor is not None:
        page = world.ask("GET", f"/kv?at={at}&contains=x&cursor={cursor}").json
        found += [item["key"] for item in page["items"]]
        cursor = page["next_cursor"]
    assert found == ["bx", "cx", "ex"]


def test_a_read_of_the_history_has_the_flags_of_then(world):
    world.apply(Rewrite((Edit("k", 0, b"v", 7),)))
    at = world.revision()
    world.ask("DELETE", "/kv/k")
    assert world.ask("GET", f"/kv/k?at={at}&format=json").json["flags"] == 7


@pytest.mark.thorough(but_first=1)
@pytest.mark.parametrize("target", ["/kv/a/k?", "/kv?prefix=a/&", "/kv?count&", "/kv?prefix=a/&keys_only&"])
def test_what_is_no_longer_known_is_not_shown_as_absent(world, target):
    assert world.ask("PUT", "/history-rules?prefix=a/&versions=1").json["changed"]
    at, *_ = [world.put("a/k", b"%d" % number) for number in range(3)]
    world.put("b/k")
    for headers in ({}, NDJSON) if "keys_only" in target else ({},):
        response = world.ask("GET", f"{target}at={at}", headers)
        assert (response.code, response.problem, response.json["key"]) == (410, "not_kept", "a/k")
    assert world.ask("GET", f"/kv?prefix=b/&at={at}").json["items"] == []


@pytest.mark.parametrize(
    "target",
    [
        "/kv/k?at=",
        "/kv/k?at=1.5",
        "/kv/k?at=-1",
        "/kv/k?at=yesterday",
        "/kv/k?at=2026-01-31T12:00:00",
        "/kv/k?at=2026-02-31T12:00:00Z",
        "/kv/k?at=9999-01-31T12:00:00Z",
        "/kv/k?at=999999",
        "/kv/k?at=1m&stale",
        "/kv/k?at=1&wait=1s",
        "/kv?at=1&cursor=x.1",
        "/history?cursor=1.%C3%BC",
        "/history?cursor=x",
    ],
)
def test_a_wrong_moment_or_cursor_is_refused(make_world, target):
    assert make_world().ask("GET", target).problem == "bad_parameter"


@pytest.mark.parametrize(
    "target", ["/kv/k?at=1", "/kv/k?%61t=1", "/kv?at=1", "/kv?at=1&count", "/history/k", "/history"]
)
def test_the_history_needs_a_token_even_if_reads_do_not(target):
    world = RealWorld(new_cluster(), auth_token=TOKEN)
    assert world.ask("GET", target).problem == "unauthorized"
    assert world.ask("GET", target, new_token(world, "app", prefixes=["app/"]), node="follower").problem == "forbidden"
    assert world.ask("GET", target, BEARER).code in (200, 404)


def test_rules_are_set_listed_and_removed(world, node):
    def change(method, query):
        return world.ask(method, f"/history-rules?forward&{query}", node=node).json["changed"]

    assert change("PUT", "prefix=logs/&versions=0") and change("PUT", "prefix=&all&age=1h")
    assert not change("PUT", "prefix=&all&age=1h")
    for key in ("logs/a", "logs/a", "app/a", "app/a"):
        world.put(key)
    assert versions(world, "/history", "key") == [("app/a",), ("app/a",), ("logs/a",)]
    listed = world.ask("GET", "/history-rules", node=node).json
    assert [tuple(rule.values()) for rule in listed["rules"]] == [("", 10, "3600s"), ("logs/", 0, "2592000s")]
    assert listed["largest_groups"][0]["prefix"] == "app/"
    assert 0 < listed["history_bytes"] < listed["max_history_bytes"]
    assert change("DELETE", "prefix=logs/") and not change("DELETE", "prefix=logs/")
    assert world.ask("DELETE", "/history-rules").problem == "bad_parameter"


@pytest.mark.parametrize(("field", "name"), [("key", "app/password"), ("prefix", "app/")])
def test_forgetting_keeps_the_current_value_and_says_who_did_it(world, field, name):
    at = world.put("app/password", b"hunter2")
    world.put("app/password", b"see the vault", headers={"Minicloud-Note": "was%20hunter2"})
    revision = world.ask("POST", f"/forget?{field}={name}&forward", node="follower").json["revision"]
    page = world.ask("GET", "/history/app/password")
    assert b"hunter2" not in page.body
    assert [version["value"] for version in page.json["versions"]] == ["see the vault"]
    (forgotten,) = page.json["forgotten"]
    assert forgotten == {field: name, "revision": revision, "by": "(anonymous)", "time": forgotten["time"]}
    assert world.ask("GET", f"/kv/app/password?at={at}").problem == "not_kept"
    assert world.ask("GET", "/history?prefix=other").json["forgotten"] == []
    assert world.ask("POST", "/forget").problem == "bad_parameter"
