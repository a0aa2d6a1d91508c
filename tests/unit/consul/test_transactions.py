import pytest

from minicloud.consul.transactions import MAX_STEPS
from tests.unit.consul.client import UNKNOWN, document, error, operation


def test_a_transaction_is_one_entry_and_shows_values_only_for_reads(consul):
    before = consul.world.revision()
    first = {"kv": {"verb": "set", "KEY": "a", "value": "dg==", "flags": 2**64 - 1, "index": None}, "Node": None}
    done = consul.put("txn", [first, operation("delete", "b"), operation("get", "a"), operation("get-or-empty", "b")])
    written = {"Key": "a", "Flags": 2**64 - 1, "LockIndex": 0, "CreateIndex": before + 1, "ModifyIndex": before + 1}
    empty = {"Key": "b", "Value": None, "Flags": 0, "LockIndex": 0, "CreateIndex": 0, "ModifyIndex": 0}
    results = [written | {"Value": None}, written | {"Value": "dg=="}, empty]
    assert done == {"Results": [{"KV": each} for each in results], "Errors": None}
    assert consul.world.revision() == before + 1


def test_the_commas_in_a_text_are_no_items(consul):
    refused = consul.ask("PUT", "txn", [operation("set", "," * 300_000)])
    assert refused.code == 409, "the key is too long, but there is only one operation"


def test_reads_need_no_entry(consul):
    consul.world.fill(["p/a", "p/b"])
    before = consul.world.revision()
    done = consul.put("txn", [operation("get-tree", "p/"), operation("check-index", "p/a", Index=before)])
    assert [(each["KV"]["Key"], each["KV"]["Value"]) for each in done["Results"]] == [
        ("p/a", "dg=="),
        ("p/b", "dg=="),
        ("p/a", None),
    ]
    assert (done["KnownLeader"], consul.world.revision()) == (True, before)


def test_only_a_transaction_that_reads_says_how_current_it_is(consul):
    read, written = (consul.ask("PUT", "txn", [operation(verb, "a")]) for verb in ("get-or-empty", "set"))
    assert (read["X-Consul-Knownleader"], read["X-Consul-Lastcontact"]) == ("true", "0")
    assert "x-consul-knownleader" not in written.headers


def test_each_failure_is_named_and_nothing_is_written(consul):
    index = consul.world.put("a")
    failing = {
        'key "b" doesn\'t exist': operation("get", "b"),
        'key "a" exists': operation("check-not-exists", "a"),
        'failed to set key "a", index is stale': operation("cas", "a", Index=2**64 - 1),
        'failed to delete key "a", index is stale': operation("delete-cas", "a"),
        f'failed index check for key "a", current modify index {index} != 0': operation("check-index", "a"),
        'failed to check session, key "b" doesn\'t exist': operation("check-session", "b"),
        'failed session check for key "a", current session "" != "x"': operation("check-session", "a", Session="x"),
        f'invalid session "{UNKNOWN}"': operation("lock", "a", Session=UNKNOWN),
    }
    invalid = {
        'unknown KV verb "SET"': operation("SET", "a"),
        "Must provide key": operation("set", ""),
        "missing session": operation("unlock", "a"),
        "a key has 1 to 1024 bytes, this one has 1025": operation("set", "k" * 1025),
        "minicloud has no catalog, and serves only KV operations": {"Node": {"Verb": "get"}},
    }
    for cases in (failing, invalid):
        failed = document(consul.ask("PUT", "txn", [operation("set", "new"), *cases.values()]), 409)
        errors = [{"OpIndex": number, "What": text} for number, text in enumerate(cases, start=1)]
        assert (failed, consul.world.value("new")) == ({"Results": None, "Errors": errors}, None)


@pytest.mark.parametrize(
    ("body", "status"),
    [
        (b"", 400),
        ({}, 400),
        ([1], 400),
        pytest.param(b"[" * 40_000, 400, id="deep"),
        ([operation("set", "a", Value="eA")], 400),
        ([operation("set", "a", Flags=-1)], 400),
        ([operation("set", "a", Flags=2**64)], 400),
        ([operation("set", "a", Unknown=1)], 400),
        ([operation("set", "a")] * (MAX_STEPS + 1), 413),
        pytest.param(b"[" + b"1," * 300_000, 413, id="long"),
        pytest.param(b"[[" + b"[[[[[[[[[[]]]]]]]]]]," * 6000 + b"1]]", 413, id="many items with few commas"),
    ],
)
def test_a_bad_body_changes_nothing(consul, body, status):
    assert (error(consul.ask("PUT", "txn", body))[0], consul.world.value("a")) == (status, None)


@pytest.mark.parametrize("encoding", ["utf-8-sig", "utf-16"])
def test_a_body_may_come_from_a_file_that_was_saved_on_windows(consul, encoding):
    consul.put("txn", '[{"KV": {"Verb": "set",\r\n"Key": "é", "Value": "d\\r\\ng=="}}]\r\n'.encode(encoding))
    assert consul.world.value("é") == b"v"
