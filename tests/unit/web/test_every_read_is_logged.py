"""Whenever a response has a stored value, ``access.jsonl`` has a line that covers the value's key."""

from base64 import b64encode

import pytest

from minicloud.kv.commands import Acquire, Delete, Put
from tests.support.audit_files import lines_in
from tests.unit.web.credentials import BEARER
from tests.unit.web.guarded_routes import CASES, GUARDED, HIDDEN_KEYS, HIDDEN_VALUE, GuardedCluster

VALUE = b"value-Zq81xw"
NUMBER = b"739184620"  # The stored number has one more digit, so this is still there after an ``add``.
HOLDER = b"holder-Kd55v"

KEYS_BY_VALUE = {VALUE: ["app/k"], NUMBER: ["app/n"], HOLDER: ["app/lock"], HIDDEN_VALUE[:9]: HIDDEN_KEYS}
"""Each value has a multiple of three bytes, so its base64 also begins that of a longer value."""

SHOW_VALUES = {
    *("GET /kv/{key}", "GET /kv", "POST /kv/{key}", "POST /txn", "GET /watch", "GET /locks", "GET /raft/backup"),
    *("GET /history/{key}", "GET /history", "POST /undo", "POST /apply", "POST /copy"),
    *("GET /v1/kv/{key}", "PUT /v1/txn"),
}
"""If the test saw no value on one of these routes, it would have gone blind."""


@pytest.fixture(scope="module")
def shared_stage():
    return GuardedCluster(has_audit_logs=True)


def store_values(stage):
    stage.world.apply(
        Put("app/k", b"earlier"),
        Put("app/k", VALUE),
        Put("app/n", NUMBER + b"0"),
        Delete("app/lock"),
        Acquire("app/lock", HOLDER, 3_600_000, f"ticket{stage.sent}"),
    )
    stage.prepare()


def covers(line, key):
    if "key" in line:
        return line["key"] == key
    below = key.removeprefix(line["prefix"])
    return key.startswith(line["prefix"]) and not ("delimiter" in line and line["delimiter"] in below)


@pytest.mark.parametrize("route", GUARDED)
def test_a_response_with_a_value_has_a_line(shared_stage, route):
    method, cases = route.split()[0], CASES.get(route, ())
    is_disruptive = route.startswith("POST /raft/")  # It may change the members or the leader.
    stage = GuardedCluster(has_audit_logs=True) if is_disruptive else shared_stage
    has_shown = False
    for case in cases:
        store_values(stage)
        request = stage.fill_in(case, "app/", BEARER if case.right in ("all", "backup", "admin") else stage.app)
        address = f"10.0.{stage.sent // 256}.{stage.sent % 256}"  # No earlier line stands for a new address.
        body = stage.world.begin(method, *request, "follower", address).body
        lines = lines_in(stage.world.audit_files("follower"), "access")
        reads = [line for line in lines if (line["action"], line["address"]) == ("read", address)]
        for value, keys in KEYS_BY_VALUE.items():
            if value in body or b64encode(value) in body:
                has_shown = True
                assert any(covers(line, key) for line in reads for key in keys), (
                    f"{method} {request[0]} shows the value of {keys[0]}, but the audit log has no line for that: "
                    "in the route's function, set request.shown = ((name, is_prefix),)"
                )
    assert has_shown or route not in SHOW_VALUES
