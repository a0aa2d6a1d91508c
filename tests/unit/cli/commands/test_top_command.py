"""``cloudctl top`` and the clients' ``top``."""

import json

import pytest

from minicloud.cli import exits
from minicloud.client import ErrorResponse, InvalidResponse, Unavailable
from tests.support.scripted_servers import document, member, members, problem, silence
from tests.unit.cli.in_process import SERVER
from tests.unit.cli.real_routes import simulated_cluster, token_file

ROW = {
    "token": None,
    "addresses": ["10.0.0.5"],
    "request": "GET /kv/k",
    "forwarded": False,
    "busy_seconds": 0.0,
    "requests": 0,
    "bytes": 0,
    "failed": {},
    "open": 0,
}


def counts(node_id, *rows, seconds=2.0):
    return document({"node_id": node_id, "seconds": seconds, "rows": [ROW | row for row in rows]})


def serve(network, **responders):
    """Let each member respond to ``/top`` in its way. The first is also the default server."""
    listing = members(*(member(name, f"{name}:1") for name in responders), leader=None)
    first = next(iter(responders.values()))
    network.serve(SERVER, always=lambda request: (first if request.path == b"/top" else listing)(request))
    for name, responder in responders.items():
        if responder is not None:
            network.serve(f"{name}:1", always=responder)


def test_the_table_ranks_the_rows_of_all_members_by_their_share_of_the_time(network, cloudctl):
    shop = {"token": "shop", "addresses": ["10.0.0.7", "10.0.0.8"], "busy_seconds": 1.0, "requests": 5, "bytes": 4096}
    refused = {"request": "GET /kv/\x1b[2J\t", "failed": {"401": 6, "307": 1}, "open": 3}
    serve(network, n1=counts("n1", {"forwarded": True, "busy_seconds": 1.2}, refused, seconds=4), n2=counts("n2", shop))
    done = cloudctl("top")
    assert (done.status, done.err) == (exits.OK, "")
    assert [line.split("\t") for line in done.out.decode().splitlines()] == [
        ["busy", "token", "address", "node", "request", "per second", "traffic", "failed", "open"],
        ["50%", "shop", "10.0.0.7 +1", "n2", "GET /kv/k", "2.5", "2.0 KiB/s", "-", "-"],
        ["30%", "-", "(forwarded)", "n1", "GET /kv/k", "-", "-", "-", "-"],
        ["0%", "-", "10.0.0.5", "n1", r"GET /kv/\x1b[2J\t", "-", "-", "6 x 401, 1 x 307", "3"],
    ]


def test_only_json_has_all_rows(network, cloudctl):
    serve(network, n1=counts("n1", *[{}] * 21))
    done = cloudctl("top")
    assert len(done.out.splitlines()) == 1 + 20
    assert "20 of 21 rows" in done.err
    rows = [ROW | {"node": "n1", "seconds": 2.0}] * 21
    assert json.loads(cloudctl("top", "-o", "json").out) == {"rows": rows, "nodes": ["n1"], "missing": {}}


def test_the_row_with_the_most_traffic_is_shown_however_little_time_it_takes(network, cloudctl):
    serve(network, n1=counts("n1", *[{"busy_seconds": 0.01, "bytes": 9}] * 25, {"token": "uploads", "bytes": 10**7}))
    done = cloudctl("top")
    assert b"uploads" in done.out.splitlines()[-1]
    assert "21 of 26 rows" in done.err


@pytest.mark.parametrize(
    ("columns", "lines"),
    [
        (120, ["0%    (invalid)  192.168.10.7  n1    GET /kv?prefix=app/\\t  -           -        6 x 401  -"]),
        (80, ["0%    (invalid)  192.168.10.7  n1    -           -        6 x 401  -", "      GET /kv?prefix=app/\\t"]),
    ],
)
def test_a_narrow_terminal_has_each_request_below_its_row(network, cloudctl, terminal, monkeypatch, columns, lines):
    monkeypatch.setenv("COLUMNS", str(columns))
    sender = {"token": "(invalid)", "addresses": ["192.168.10.7"]}
    serve(network, n1=counts("n1", sender | {"request": "GET /kv?prefix=app/\t", "failed": {"401": 6}}))
    cloudctl("top", on=terminal)
    assert terminal.getvalue().splitlines()[1:] == lines


@pytest.mark.parametrize(("options", "lines"), [((), 1), (("-o", "plain"), 0), (("-o", "json"), 0)])
def test_the_table_on_a_terminal_explains_busy(network, cloudctl, terminal, options, lines):
    serve(network, n1=counts("n1", {}))
    assert cloudctl("top", *options, on=terminal).err.count("'busy' leaves out consensus") == lines


def test_members_that_have_not_counted_are_named(network, cloudctl):
    serve(network, n1=counts("n1"), old=problem(404, "unknown_path"), down=None, frozen=silence, moved=counts("n1"))
    done = cloudctl("top", "--for", "1s", "--timeout", "1s")
    idle, old, down, frozen, moved = done.err.splitlines()
    assert (done.status, idle) == (exits.OK, "No requests on n1 within 1 s.")
    assert "on old were not counted" in old
    assert "on down were not counted" in down
    assert "on frozen were not counted" in frozen
    assert "on moved were not counted: node n1 responds" in moved


@pytest.mark.parametrize(
    ("responder", "error"),
    [
        (silence, Unavailable),
        (problem(404, "unknown_path"), ErrorResponse),
        (counts("n1", {"requests": None}), InvalidResponse),
        (counts("n1", {}, seconds=0), InvalidResponse),
    ],
)
def test_it_is_an_error_if_no_node_counts(network, responder, error):
    serve(network, n1=responder)
    with pytest.raises(error):
        network.result(network.client(SERVER, timeout_s=0.5).top(wait=0.5))


def test_too_long_a_count_is_refused_before_any_request(network):
    with pytest.raises(ValueError, match="at most 300 seconds"):
        network.result(network.client(SERVER).top(wait=301))


@pytest.mark.thorough
def test_it_needs_the_administrator_but_no_leader_and_may_outlast_the_timeout(cloudctl, network, monkeypatch, tmp_path):
    world = simulated_cluster(network, monkeypatch, with_tokens=True)
    network.servers.update({f"{node_id}:9001": server for node_id, server in world.servers.items()})
    refused = cloudctl("--token-file", token_file(cloudctl, tmp_path, "shop"), "top")
    assert refused.status == exits.ERROR
    assert "administrator" in refused.err
    world.lose_leader()
    world.connect("follower").request("GET", "/kv/k?wait=1m&stale")
    result = json.loads(cloudctl("top", "--for", "6s", "--timeout", "1s", "-o", "json").out)
    assert (result["nodes"], result["missing"]) == (["n1", "n2", "n3"], {})
    (row,) = result["rows"]
    assert (row["node"], row["open"], round(row["seconds"])) == (world.id_of("follower"), 1, 6)
