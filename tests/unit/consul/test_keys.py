import pytest

from minicloud.common.limits import MAX_PAGE_ITEMS
from minicloud.kv import store
from minicloud.kv.commands import ConsulSteps, Delete, Put, Step
from minicloud.kv.store import Store
from tests.unit.consul.client import document, error, has_response, index_of, operation


def test_both_interfaces_see_the_same_key(consul):
    assert consul.put("kv/a%2Fb?flags=16210313421097356768&unknown", b"one") is True
    native = consul.world.ask("GET", "/kv/a/b")
    revision = int(native["ETag"].strip('"'))
    assert native.body == b"one"
    assert consul.entry("a/b") == {
        "Key": "a/b",
        "Value": "b25l",
        "Flags": 16210313421097356768,
        "LockIndex": 0,
        "CreateIndex": revision,
        "ModifyIndex": revision,
    }
    newer = consul.world.put("a/b", b"two")
    consul.world.put("other")
    raw = consul.get("kv/a/b?raw")
    assert (raw.body, index_of(raw), raw["Content-Security-Policy"]) == (b"two", newer, "sandbox")
    assert (raw["X-Consul-Knownleader"], raw["X-Consul-Lastcontact"]) == ("true", "0")


def test_an_identical_write_keeps_the_index_and_other_flags_do_not(consul):
    indexes = []
    for query in ("", "", "?flags=1", "?flags=1", ""):
        consul.put(f"kv/a{query}")
        indexes.append(consul.entry("a")["ModifyIndex"])
    assert indexes[0] == indexes[1] < indexes[2] == indexes[3] < indexes[4]
    assert (consul.entry("a")["Value"], consul.entry("a")["Flags"]) == (None, 0)


def test_a_missing_key_has_an_index_and_no_body(consul):
    response = consul.get("kv/none")
    assert (response.code, response.body, response.get("Content-Type")) == (404, b"", None)
    assert index_of(response) == consul.world.revision()


def test_check_and_set(consul):
    assert [consul.put(f"kv/a?cas={cas}", b"v") for cas in (5, 0, 0, 2**64 - 1)] == [False, True, False, False]
    index = consul.entry("a")["ModifyIndex"]
    assert [consul.put(f"kv/a?cas={index}", value) for value in (b"new", b"late")] == [True, False]
    cases = (0, index, consul.entry("a")["ModifyIndex"], 0)
    assert [consul.delete(f"kv/a?cas={cas}") for cas in cases] == [False, False, True, True]
    assert consul.world.value("a") is None


def test_forwarding_keeps_unusual_keys(consul):
    keys = {"a//b": "a//b", "../x": "../x", "a+b;": "a+b;", "%252F%3F%C3%A9": "%2F?é", "folder/": "folder/"}
    for sent in keys:
        consul.put(f"kv/{sent}")
    assert document(consul.get("kv/?keys")) == sorted(keys.values())


def test_listings(consul):
    assert document(consul.get("kv/?keys")) == []
    consul.world.fill(["a", "a/", "a/b", "a/c/d", "a/c/e", "ab", "b"])
    assert [each["Key"] for each in document(consul.get("kv/a/c?recurse=false&raw"))] == ["a/c/d", "a/c/e"]
    assert document(consul.get("kv/a?keys&separator=/")) == ["a", "a/", "ab"]
    assert document(consul.get("kv/a/?keys&recurse&separator=%2F&pretty")) == ["a/", "a/b", "a/c/"]
    assert [consul.get(f"kv/none?{flag}").code for flag in ("keys", "recurse")] == [404, 404]


@pytest.mark.thorough
def test_a_long_list_is_streamed_at_one_revision_and_waits_for_its_turn(consul, monkeypatch):
    folders = [f"p/{number:04}/" for number in range(MAX_PAGE_ITEMS + 1)]
    keys = [folder + name for folder in folders for name in "ab"]
    consul.world.fill(["o", *keys, "q"])
    assert document(consul.streamed(consul.send("GET", "kv/p/?keys&separator=/"))) == folders
    monkeypatch.setattr(consul.world.servers[consul.world.id_of("follower")].application.slots.exports, "limit", 0)
    connection = consul.blocked("kv/p/?recurse")
    monkeypatch.undo()
    assert has_response(consul.send("GET", "kv/p/?keys")) is False, "it would pass the one that waits"
    consul.world.begin("GET", "/raft/backup", node="follower")  # any export that ends lets the queue move
    consul.world.wait_for(lambda: has_response(connection), "the head")
    consul.delete("kv/p/?recurse")
    assert [each["Key"] for each in document(consul.streamed(connection))] == keys
    consul.world.wait_for(
        lambda: not consul.world.servers[consul.world.id_of("follower")].application.slots.exports, "freed"
    )


def test_a_prefix_is_deleted_whole_however_many_keys_it_has(consul, monkeypatch):
    monkeypatch.setattr(store, "MAX_DELETED_KEYS", 2)
    consul.world.fill(["a1", "a2", "a3", "a4", "a5", "b"])
    assert consul.delete("kv/a?recurse") is True
    assert document(consul.get("kv/?keys")) == ["b"]


@pytest.mark.parametrize(
    ("method", "path", "status", "text"),
    [
        ("PUT", "kv/", 400, "Missing key name"),
        ("DELETE", "kv/", 400, "Missing key name"),
        ("PUT", "kv/a%00", 400, "control characters"),
        ("PUT", "kv/a?flags=-1", 500, "Invalid flags"),
        ("PUT", "kv/a?flags=18446744073709551616", 500, "Invalid flags"),
        ("PUT", "kv/a?cas=", 500, "Invalid cas"),
        ("DELETE", "kv/a?cas=%zz", 500, "Invalid cas"),
        ("PUT", "kv/a?cas=0&release=x", 400, "Conflicting flags"),
        ("DELETE", "kv/a?cas=1&recurse", 400, "Conflicting flags"),
        ("PUT", "kv/a?acquire=", 500, "missing session"),
        ("PUT", "kv/a?acquire=x", 500, "UUID"),
        ("PUT", "kv/a?dc=dc2", 500, "No path to datacenter"),
        ("PUT", "kv/a?ns=team", 400, "no namespaces"),
        ("GET", "kv/a?stale&consistent", 400, "Cannot specify"),
        ("GET", "kv/a?index=-1", 400, "Invalid index"),
        ("GET", "kv/a?wait=5", 400, "Invalid wait time"),
        ("POST", "kv/a", 405, "supports DELETE, GET, HEAD, PUT"),
        ("PUT", "agent/service/register", 501, "no catalog"),
        ("GET", "health/service/shop?passing", 501, "no catalog"),
        ("GET", "healthy", 404, "no catalog"),
    ],
)
def test_bad_input_changes_nothing(consul, method, path, status, text):
    revision = consul.world.revision()
    code, said = error(consul.ask(method, path))
    assert (code, text in said, consul.world.revision()) == (status, True, revision), said


def test_a_plain_write_does_the_same_with_and_without_the_shortcut():
    short, long = Store(changes=[]), Store(changes=[])
    plain = ConsulSteps((Step("set", "a", b"v"),))
    others = (
        Put("a", b"v", ttl_ms=5),
        Put("a", b"other"),
        ConsulSteps((Step("set", "a", b"v", flags=1),)),
        Delete("a"),
    )
    for index, command in enumerate([each for other in others for each in (plain, plain, other, plain)], start=1):
        padded = ConsulSteps((*plain.steps, Step("check-not-exists", "b"))) if command is plain else command
        assert short.apply(index, command) == long.apply(index, padded)
        assert (short.changes, short.ttl_changes, short.bytes_used) == (long.changes, long.ttl_changes, long.bytes_used)


@pytest.mark.parametrize(("out", "back"), [("/kv", "/kv"), ("/raft/backup", "/raft/restore?replace")])
def test_flags_come_back_from_an_export_and_from_a_backup(consul, out, back):
    consul.put(f"kv/a?flags={2**64 - 1}", b"v")
    lines = {"Accept": "application/x-ndjson", "Content-Type": "application/x-ndjson"}
    connection = consul.world.connect()
    connection.request("GET", out, lines)
    saved = consul.streamed(connection).body
    consul.delete("kv/a")
    assert consul.world.ask("POST", back, lines, saved).code == 200
    assert consul.entry("a")["Flags"] == 2**64 - 1


def test_a_lock_of_our_own_api_refuses_a_write_but_not_a_delete(consul):
    index = consul.world.ask("POST", "/locks/job?ttl=1m", body=b"holder").json["revision"]
    for query in ("", "?flags=1", f"?cas={index}"):
        status, text = error(consul.ask("PUT", f"kv/job{query}", b"precious"))
        assert (status, "it is a lock" in text) == (409, True)
    failed = document(consul.ask("PUT", "txn", [operation("set", "a", b"1"), operation("set", "job", b"2")]), 409)
    assert [each["OpIndex"] for each in failed["Errors"]] == [1]
    for query in ("cas=0", f"acquire={consul.session()}"):
        assert consul.put(f"kv/job?{query}", b"precious") is False
    assert (consul.world.value("job"), consul.world.value("a")) == (b"holder", None)
    assert consul.delete("kv/job") is True


@pytest.mark.parametrize("behavior", ["release", "delete"])
def test_the_lock_of_a_session_stays_writable(consul, behavior):
    assert consul.put(f"kv/job?acquire={consul.session(Behavior=behavior, LockDelay='0s')}", b"holder") is True
    assert consul.put("kv/job", b"by consul") is True
    consul.world.put("job", b"by us")
