"""Every way to write records who, when and why."""

from urllib.parse import quote

import pytest

from minicloud.kv.history.reads import versions_of
from tests.sim.stage import settle
from tests.unit.web.credentials import BEARER, JSON, TOKEN, new_token

NOTE = "Größe: 100 %\n<b>"
NOTED = {"Minicloud-Note": quote(NOTE)}

WRITES = [
    ("PUT", "/kv/a", {}, b"2"),
    ("PUT", "/kv/a", {"Idempotency-Key": "once"}, b"2"),
    ("DELETE", "/kv/a", {}, None),
    ("POST", "/kv/a?add=1", {}, None),
    ("DELETE", "/kv?prefix=a", {}, None),
    ("POST", "/txn", JSON, b'{"then":[{"add":{"key":"a"}},{"add":{"key":"a"}}]}'),
    ("POST", "/kv", {"Content-Type": "application/x-ndjson"}, b'{"key":"a","value":"2"}'),
    ("PUT", "/v1/kv/a", {}, b"2"),
    ("PUT", "/v1/kv/a?flags=7", {}, b"2"),
    ("DELETE", "/v1/kv/a?recurse", {}, None),
    ("PUT", "/v1/txn", JSON, b'[{"KV":{"Verb":"delete","Key":"a"}}]'),
]


def newest(world, role="leader"):
    return versions_of(world.node(role).store, "a")[0]


@pytest.mark.parametrize(("method", "target", "headers", "body"), WRITES)
def test_a_write_makes_one_signed_version(make_world, node, method, target, headers, body):
    world = make_world(auth_token=TOKEN)
    app = new_token(world, "app")
    first = world.put("a", b"1", headers=BEARER)
    assert (newest(world).by, newest(world).note) == ("(admin)", "")
    assert world.ask(method, target, headers | app | NOTED, body, node=node).code == 200
    settle(world.cluster)
    version, before = versions_of(world.node().store, "a")[:2]
    assert (version.by, version.note, before.revision) == ("app", NOTE, first)
    assert version.time_ms == pytest.approx(world.node().wall_s() * 1000, abs=1000, rel=0)
    assert newest(world, "other") == version


@pytest.mark.thorough(but_first=4)
@pytest.mark.parametrize(("method", "target", "headers", "body"), WRITES)
@pytest.mark.parametrize("note", ["100%", "%ff", "%ED%A0%80", quote("ä" * 257)])
def test_a_bad_note_changes_nothing(world, note, method, target, headers, body):
    first = world.put("a", b"1")
    response = world.ask(method, target, headers | {"Minicloud-Note": note}, body)
    assert (response.code, b"Minicloud-Note" in response.body) == (400, True)
    assert newest(world).revision == first


def test_a_retry_may_have_another_note_and_leaves_no_version(world):
    once = {"Idempotency-Key": "retried"}
    revision = world.put("a", headers=once | {"Minicloud-Note": quote("😀" * 256)})
    world.pass_time(1.0)
    assert world.put("a", headers=once | NOTED) == revision
    assert (newest(world).revision, newest(world).by, newest(world).note) == (revision, "(anonymous)", "😀" * 256)
