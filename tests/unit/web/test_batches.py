"""Small writes that meet on a follower go to the leader together. Each keeps its own rights and outcome."""

import gc
import json
from collections import Counter
from typing import NamedTuple

import msgspec
import pytest
from attrs import evolve
from twisted.internet.defer import Deferred
from twisted.internet.protocol import Factory, Protocol

from minicloud.http.limits import LIGHT_BYTES, SMALL_BODY_BYTES
from minicloud.kv.outcomes import PutDone
from minicloud.node.admission import too_old
from minicloud.node.errors import NotLeader
from minicloud.web.forwarding.batches import BATCH_PATH, BATCH_TYPE, BatchBody, BatchedWrite, decode_responses, encode
from minicloud.web.limits import BATCH_MARGIN_S, FORWARD_MARGIN_S, MAX_BATCH_WRITES, WITHOUT_BATCHES_S
from minicloud.web.request import KvRequest
from tests.sim.stage import settle
from tests.unit.web.credentials import BEARER, JSON, TOKEN, new_token

PROOF = "ours"
LEADER_ADDR = "127.0.0.1:9001"


class WriteRequest(NamedTuple):
    method: str
    target: str
    headers: dict = {}
    body: bytes = b"x"


def puts(count, query=""):
    return [WriteRequest("PUT", f"/kv/k{number}{query}") for number in range(count)]


def transaction(headers, *operations):
    return WriteRequest("POST", "/txn", headers | JSON, json.dumps({"then": operations}).encode())


def send_in_one_turn(world, writes, headers_of_first=()):
    """Return the connections of the writes. Another one comes first, because that goes at once."""
    world.connect("follower").request("PUT", "/kv/first", headers_of_first, b"x")
    connections = [world.connect("follower") for _ in writes]
    for connection, write in zip(connections, writes, strict=True):
        connection.request(*write)
    return connections


def together(world, writes, headers_of_first=()):
    return [connection.response() for connection in send_in_one_turn(world, writes, headers_of_first)]


def batch_statuses(world):
    return [status for _method, route, status, _seconds in world.counts.requests if route == BATCH_PATH]


def pump(world):
    for _ in range(5):
        world.pump()


@pytest.fixture
def guarded(make_world):
    return make_world(auth_token=TOKEN, member_proof=PROOF)


@pytest.fixture
def scripted(scripted_forwarding):
    return scripted_forwarding


# Each write keeps what is its own


def test_each_write_has_its_own_token_author_note_and_idempotency_key(guarded):
    shop = new_token(guarded, "shop", prefixes=["shop/"])
    bank = new_token(guarded, "bank", prefixes=["bank/"])
    settle(guarded.cluster)
    once = {"Idempotency-Key": "the same"}
    writes = [
        WriteRequest("PUT", "/kv/shop/a", shop | {"Minicloud-Note": "of the shop"}, b"1"),
        WriteRequest("PUT", "/kv/bank/a", bank, b"2"),
        WriteRequest("POST", "/kv/shop/count?add=1", shop | once),
        WriteRequest("POST", "/kv/shop/count?add=1", shop | once),
        WriteRequest("POST", "/kv/bank/count?add=5", bank | once),
        WriteRequest("PUT", "/v1/kv/bank/b", {"X-Consul-Token": bank["Authorization"].split()[1]}, b"3"),
        transaction(shop, {"put": {"key": "shop/b", "value": "4"}}),
        WriteRequest("PUT", "/kv/root", BEARER, b"5"),
    ]
    assert [response.code for response in together(guarded, writes, BEARER)] == [200] * len(writes)
    assert batch_statuses(guarded) == [200]
    versions = guarded.ask("GET", "/history", BEARER).json["versions"]
    assert {each["key"]: (each["value"], each["by"], each.get("note") or "") for each in versions} == {
        "first": ("x", "(admin)", ""),
        "shop/a": ("1", "shop", "of the shop"),
        "bank/a": ("2", "bank", ""),
        "shop/count": ("1", "shop", ""),
        "bank/count": ("5", "bank", ""),
        "bank/b": ("3", "bank", ""),
        "shop/b": ("4", "shop", ""),
        "root": ("5", "(admin)", ""),
    }


def test_a_write_gets_the_same_response_in_a_batch_as_alone(forwarding):
    """These writes change nothing, or are repeated with their Idempotency-Key."""
    forwarding.put("text", b"no number")
    writes = [
        WriteRequest("PUT", "/kv/a/../%D0%BA//%2F;b", {"Idempotency-Key": "1"}, bytes(range(256))),
        WriteRequest("DELETE", "/kv/absent", {"Idempotency-Key": "2"}, b""),
        WriteRequest("PUT", "/kv/text", {"If-None-Match": "*"}),
        WriteRequest("POST", "/kv/text?add=1"),
        WriteRequest("PUT", "/kv/leased?lease=1"),
        WriteRequest("PUT", "/kv/fenced?fence=lock:1"),
        WriteRequest("PUT", "/v1/kv/text?cas=1"),
        transaction({"Idempotency-Key": "3"}, {"put": {"key": "b", "value": "1"}}),
        transaction({}, {"add": {"key": "text"}}),
    ]

    def shown(response):
        varying = ("x-request-id", "minicloud-revision")
        headers = {name: values for name, values in response.headers.items() if name not in varying}
        return response.code, response.body, headers, sorted(response.headers)

    batched = together(forwarding, writes)
    assert batch_statuses(forwarding) == [200]
    assert [response.code for response in batched] == [200, 200, 412, 409, 404, 412, 200, 200, 409]
    alone = [forwarding.ask(*write, node="follower") for write in writes]
    assert list(map(shown, batched)) == list(map(shown, alone))
    assert forwarding.value("a/../к///;b") == bytes(range(256))


def test_each_write_is_counted_under_its_own_route_on_both_nodes(forwarding):
    together(forwarding, [*puts(2), WriteRequest("DELETE", "/kv/first", {"If-Match": '"1"'})])
    assert Counter(labels[:3] for labels in forwarding.counts.requests) == {
        ("PUT", "/kv/{key}", 200): 2 * 3,
        ("DELETE", "/kv/{key}", 412): 2,
        ("POST", BATCH_PATH, 200): 1,
    }
    assert [server.body_bytes for server in forwarding.servers.values()] == [0, 0, 0]


def test_the_leader_applies_its_own_limit_to_each_value(forwarding):
    site = forwarding.servers[forwarding.id_of("leader")].application
    site.settings = evolve(site.settings, max_value_bytes=3)
    large, small = together(
        forwarding, [WriteRequest("PUT", "/kv/a", body=b"1234"), WriteRequest("PUT", "/kv/b", body=b"123")]
    )
    assert (large.problem, small.code, batch_statuses(forwarding)) == ("value_too_large", 200, [200])


@pytest.mark.logs_failure(of=[AssertionError])
def test_a_bug_in_one_write_is_logged_with_its_id_and_does_not_fail_the_others(scripted, logged):
    scripted.leader.script += [Deferred(), "not a step"]
    broken, other = together(
        scripted, [WriteRequest("PUT", "/kv/a", {"X-Request-ID": "mine"}), WriteRequest("PUT", "/kv/b")]
    )
    assert (broken.problem, other.code) == ("internal_error", 200)
    assert [event["request_id"] for event in logged if "request_id" in event] == ["mine"]


def test_a_write_that_outlasts_its_timeout_does_not_take_the_responses_of_the_others(scripted):
    stuck = Deferred()
    scripted.leader.script += [Deferred(), stuck]
    connections = send_in_one_turn(scripted, puts(2, "?timeout=1s"))
    pump(scripted)
    scripted.clock.advance(1 + BATCH_MARGIN_S)
    assert [connection.response().code for connection in connections] == [504, 200]
    stuck.callback(PutDone(9, created=True))
    assert batch_statuses(scripted) == [200]


def test_writes_beyond_the_time_of_a_turn_begin_in_the_next_one(scripted, monkeypatch):
    monkeypatch.setattr(scripted.servers["node1"].turns, "has_time", lambda: False)
    responses = together(scripted, puts(3))
    assert [response.json["key"] for response in responses] == ["k0", "k1", "k2"]


def test_a_client_that_disconnects_does_not_stop_its_write_or_the_others(scripted):
    gone, staying = send_in_one_turn(scripted, puts(2))
    gone.disconnect()
    assert staying.response().json["key"] == "k1"
    assert scripted.value("k0") == b"x"


@pytest.mark.parametrize("is_lost", [False, True])
def test_the_writes_of_a_batch_are_freed_without_the_garbage_collector(scripted, is_lost):
    if is_lost:
        can(scripted, 502)
    gc.disable()
    try:
        gc.collect(0)
        assert [response.code for response in together(scripted, puts(2))] == [504 if is_lost else 200] * 2
        assert [each for each in gc.get_objects(0) if isinstance(each, KvRequest) and each.key in ("k0", "k1")] == []
    finally:
        gc.enable()


# What goes together


def test_a_lone_write_is_sent_before_its_turn_ends(scripted):
    scripted.connect("follower").request("PUT", "/kv/a", body=b"x")
    scripted.network.settle()
    assert (scripted.value("a"), batch_statuses(scripted)) == (b"x", [])


def test_a_batch_has_a_limited_number_of_writes(scripted):
    writes = puts(MAX_BATCH_WRITES + 2)
    assert [f"/kv/{response.json['key']}" for response in together(scripted, writes)] == [w.target for w in writes]
    assert batch_statuses(scripted) == [200, 200]


def test_the_largest_writes_fill_one_batch(scripted):
    target = "/kv/" + "%61" * 1000
    write = WriteRequest("PUT", target, {"Accept": "a" * (LIGHT_BYTES - len(target) - 20)}, bytes(SMALL_BODY_BYTES))
    assert {response.code for response in together(scripted, [write] * MAX_BATCH_WRITES)} == {200}
    assert batch_statuses(scripted) == [200]


def test_only_writes_with_the_same_timeout_go_together(scripted):
    together(scripted, [*puts(2, "?timeout=1s"), *puts(2, "?timeout=2s"), *puts(1, "?timeout=3s")])
    assert batch_statuses(scripted) == [200, 200]
    assert sorted(timeout_s for _, _, timeout_s in scripted.leader.calls) == [1, 1, 2, 2, 3, 10]


ALONE = {
    "a large value": WriteRequest("PUT", "/kv/a", body=bytes(SMALL_BODY_BYTES + 1)),
    "a large head": WriteRequest("PUT", "/kv/a", {"Accept": "a" * LIGHT_BYTES}),
    "the renewal of a lock": WriteRequest("PUT", "/kv/lock?fence=lock:1"),
    "the renewal of a lease": WriteRequest("PUT", "/leases/1", body=b""),
    "a wait for a lock": WriteRequest("POST", "/locks/a?ttl=1s&wait=1ms"),
    "a transaction that reads": transaction({}, {"get": {"key": "a"}}),
    "the deletion of a prefix": WriteRequest("DELETE", "/kv?prefix=a", body=b""),
    "the same in Consul's API": WriteRequest("DELETE", "/v1/kv/a?recurse", body=b""),
}


@pytest.mark.parametrize("name", ALONE)
def test_other_requests_go_alone(forwarding, name):
    responses = together(forwarding, [ALONE[name]] * 2)
    assert [response["Minicloud-Node"] for response in responses] == [forwarding.id_of("leader")] * 2
    assert batch_statuses(forwarding) == []


# When a batch fails


class Canned(Protocol):
    """Stands in for the leader, or for a proxy in front of it. A single write gets a 200."""

    def dataReceived(self, data):
        is_batch = data.startswith(f"POST {BATCH_PATH} ".encode())
        self.factory.received.append("batch" if is_batch else "single")
        status, body = self.factory.response if is_batch else (200, b"{}\n")
        self.transport.write(b"HTTP/1.1 %d Canned\r\nContent-Length: %d\r\n\r\n%b" % (status, len(body), body))


def can(world, status, body=b""):
    """Let batches get this response. Return the list of the requests that arrive."""
    factory = Factory.forProtocol(Canned)
    factory.response = status, body
    factory.received = []
    world.network.servers[LEADER_ADDR] = factory
    return factory.received


def problem(status, *, retryable):
    fields = {"type": "", "title": "", "status": status, "detail": "", "code": "any", "retryable": retryable}
    return json.dumps(fields).encode()


@pytest.mark.parametrize(
    ("status", "body"),
    [
        (200, b"garbage"),
        (200, encode([[200, b"", b"", b"", b""]])),
        (500, problem(500, retryable=False)),
        (502, b"<h1>Bad Gateway</h1>"),
        (503, b"<h1>Service Unavailable</h1>"),
        (504, problem(504, retryable=True)),
        (307, b""),
    ],
)
def test_after_an_unclear_response_each_outcome_is_unknown_and_nothing_is_sent_again(scripted, status, body):
    received = can(scripted, status, body)
    assert [response.problem for response in together(scripted, puts(2))] == ["outcome_unknown"] * 2
    assert received == ["single", "batch"]


@pytest.mark.parametrize("status", [400, 403, 404, 408, 413, 503])
def test_the_writes_of_a_refused_batch_are_sent_again_singly(scripted, status):
    received = can(scripted, status, problem(status, retryable=True))
    assert [response.code for response in together(scripted, puts(2))] == [200, 200]
    assert received == ["single", "batch", "single", "single"]


@pytest.mark.parametrize(("status", "batches"), [(404, 1), (503, 2)])
def test_a_leader_that_takes_no_batches_gets_none_for_a_while_but_a_busy_one_does(scripted, status, batches):
    received = can(scripted, status, problem(status, retryable=True))
    for _ in range(2):
        together(scripted, puts(2))
    assert received.count("batch") == batches
    scripted.clock.advance(WITHOUT_BATCHES_S)
    together(scripted, puts(2))
    assert received.count("batch") == batches + 1


def test_a_follower_that_was_paused_does_not_send_refused_writes_again(scripted, monkeypatch):
    def check_age(has_begun):
        if "batch" in received:
            raise too_old()

    received = can(scripted, 404)
    monkeypatch.setattr(scripted.follower, "check_age", check_age)
    assert [response.problem for response in together(scripted, puts(2))] == ["suspended"] * 2
    assert received == ["single", "batch"]


def test_if_a_batch_is_lost_each_outcome_is_unknown_and_nothing_is_sent_again(scripted):
    scripted.leader.script += [Deferred() for _ in range(3)]
    connections = send_in_one_turn(scripted, [WriteRequest("POST", "/kv/a?add=1"), WriteRequest("PUT", "/v1/kv/b")])
    pump(scripted)
    _first, (_address, link_of_batch) = scripted.network.links
    link_of_batch.serverIO.loseConnection()
    native, consul = (connection.response() for connection in connections)
    assert (native.problem, native.json["retryable"], consul.code) == ("outcome_unknown", False, 500)
    assert len(scripted.leader.calls) == 3


def test_if_a_batch_cannot_be_sent_each_write_may_be_retried_and_frees_its_slot(make_scripted):
    scripted = make_scripted(forward_writes=True, max_forwards=3)
    scripted.network.silent.add(LEADER_ADDR)
    for _ in range(2):
        connections = send_in_one_turn(scripted, puts(3))
        pump(scripted)
        scripted.clock.advance(FORWARD_MARGIN_S)
        problems = [connection.response().problem for connection in connections]
        assert problems == ["leader_unreachable", "leader_unreachable", "overloaded"]


def test_the_writes_of_a_batch_are_not_forwarded_a_second_time(scripted):
    scripted.cluster.elect("node3")
    scripted.node("node3").script += [NotLeader(scripted.leader.member)] * 3
    assert [response.problem for response in together(scripted, puts(2))] == ["not_leader"] * 2
    assert (batch_statuses(scripted), scripted.leader.calls) == ([200], [])


def test_writes_succeed_while_the_members_have_different_secrets(guarded):
    guarded.servers[guarded.id_of("leader")].application.use_secrets([TOKEN], ["newer"])
    responses = together(guarded, [WriteRequest("POST", "/kv/a?add=1", BEARER)] * 2, BEARER)
    assert [response.code for response in responses] == [200, 200]
    assert (guarded.value("a"), batch_statuses(guarded)) == (b"2", [403])


# The leader's route

AS_MEMBER = {"Minicloud-Member-Proof": PROOF}


def inner(method, target, headers=(), body=b"x"):
    encoded = {name.lower().encode(): value.encode("latin-1") for name, value in dict(headers).items()}
    return BatchedWrite(method.encode(), target.encode(), encoded, body)


def post(world, writes, headers=AS_MEMBER):
    body = writes if isinstance(writes, bytes) else encode(BatchBody(1.0, writes))
    return world.ask("POST", BATCH_PATH, {"Content-Type": BATCH_TYPE.decode()} | headers, body)


def statuses_in(response):
    return [each.status for each in decode_responses(response.body)]


@pytest.mark.parametrize("headers", [{}, BEARER, {"Minicloud-Member-Proof": "a guess"}, {"Minicloud-Member-Proof": ""}])
def test_only_a_member_may_send_a_batch(guarded, headers):
    assert post(guarded, [inner("PUT", "/kv/a", BEARER)], headers).problem == "forbidden"
    assert guarded.value("a") is None


def test_the_leader_checks_each_write_and_no_write_has_the_rights_of_the_batch_or_of_another(guarded):
    shop = new_token(guarded, "shop", prefixes=["shop/"])
    writes = [
        inner("PUT", "/kv/allowed", BEARER),
        inner("PUT", "/kv/a"),
        inner("PUT", "/kv/a", AS_MEMBER),
        inner("PUT", "/kv/a", shop),
        inner("PUT", "/kv/a", {"Authorization": "Bearer mc_unknown"}),
        inner(*transaction(shop, {"put": {"key": "a", "value": ""}})),
        inner("PUT", "/v1/kv/a"),
        inner("PUT", "/kv/shop/allowed", shop),
    ]
    assert statuses_in(post(guarded, writes, AS_MEMBER | BEARER)) == [200, 401, 401, 403, 401, 403, 403, 200]
    assert guarded.value("a") is None


def test_a_batch_takes_only_brief_writes(world):
    writes = [
        inner("GET", "/watch"),
        inner("GET", "/kv/a"),
        inner("POST", "/locks/a?ttl=1s&wait=1h"),
        inner("POST", BATCH_PATH, {"Content-Type": BATCH_TYPE.decode()}),
        inner(*transaction({}, {"get": {"key": "a"}})),
        inner("PUT", "/nowhere"),
        inner("", "/kv/a"),
        inner("PUT", "/kv/a"),
    ]
    assert statuses_in(post(world, writes)) == [400, 400, 400, 400, 400, 404, 405, 200]


FINE = inner("PUT", "/kv/a")

MALFORMED = {
    "not MessagePack": b"\xc1",
    "cut short": encode(BatchBody(1.0, [FINE]))[:-1],
    "deeply nested": b"\x81\xa1x" + b"\x91" * 100_000,
    "no write": [],
    "too many writes": [FINE] * (MAX_BATCH_WRITES + 1),
    "no timeout": encode(BatchBody(float("nan"), [FINE])),
    "a line break in a header": [FINE, inner("PUT", "/kv/b", {"Idempotency-Key": "a\nb"})],
    "a line break in a target": [FINE, inner("PUT", "/kv/b\n")],
    "an empty target": [FINE, inner("PUT", "")],
    "a large body": [FINE, msgspec.structs.replace(FINE, body=bytes(SMALL_BODY_BYTES + 1))],
}


@pytest.mark.parametrize("name", MALFORMED)
def test_a_malformed_batch_is_refused_before_any_write_begins(scripted, name):
    assert post(scripted, MALFORMED[name]).problem == "bad_body"
    assert scripted.leader.calls == []


def test_a_form_of_another_site_cannot_send_a_batch(scripted):
    assert post(scripted, [FINE], {"Content-Type": "text/plain"}).problem == "unsupported_media_type"
