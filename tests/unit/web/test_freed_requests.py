"""The body of a request is freed when the request ends, however it ends, without the garbage collector.

The collector runs after a number of new objects, whatever their size. So bodies that a reference cycle holds pile up between two of
its runs, each with megabytes. The server's limit on bodies no longer counts them.
"""

import gc
import json
from base64 import b64encode
from typing import NamedTuple

import pytest
from twisted.internet.error import ConnectionRefusedError
from twisted.internet.task import deferLater

from tests.support.memory_http import HEAD_END, MemoryNetwork, encode_request

pytestmark = pytest.mark.medium

JSON = {"Content-Type": "application/json"}
NDJSON = {"Content-Type": "application/x-ndjson"}

VALUE = "<the value>" * 100
VALUE_BASE64 = b64encode(VALUE.encode()).decode()

YOUNGEST = 0
"""While the collector is off, all that a test makes stays in this generation. Collecting only that one is fast."""

SLOW_STEP_S = 0.5
"""How much time passes at once while a request waits for its timeout."""


class Sent(NamedTuple):
    method: str
    target: str
    headers: dict
    body: bytes
    status: int = 200

    def encode(self):
        return encode_request(self.method, self.target, self.headers, self.body)


def as_json(document):
    return json.dumps(document).encode()


REQUESTS = {
    "put": Sent("PUT", "/kv/a?forward", {}, VALUE.encode()),
    "transaction": Sent("POST", "/txn?forward", JSON, as_json({"then": [{"put": {"key": "a", "value": VALUE}}]})),
    "wrong transaction": Sent("POST", "/txn?forward", JSON, as_json({"then": [VALUE]}), 400),
    "apply": Sent("POST", "/apply?forward&prefix=app/", JSON, as_json({"values": {"a": VALUE}})),
    "wrong apply": Sent("POST", "/apply?forward&prefix=app/", JSON, as_json({"values": [VALUE]}), 400),
    "import": Sent("POST", "/kv?forward", NDJSON, as_json({"key": "a", "value": VALUE})),
    "wrong import": Sent("POST", "/kv?forward", NDJSON, VALUE.encode(), 400),
    "wrong restore": Sent("POST", "/raft/restore?forward&replace", NDJSON, VALUE.encode(), 400),
    "lock": Sent("POST", "/locks/a?forward&ttl=1h", {}, VALUE.encode()),
    "Consul's put": Sent("PUT", "/v1/kv/a", {}, VALUE.encode()),
    "Consul's transaction": Sent(
        "PUT", "/v1/txn", JSON, as_json([{"KV": {"Verb": "set", "Key": "a", "Value": VALUE_BASE64}}])
    ),
    "Consul's wrong transaction": Sent("PUT", "/v1/txn", JSON, as_json({"KV": VALUE}), 400),
}


@pytest.fixture(autouse=True)
def without_collector(world, monkeypatch):
    monkeypatch.setattr("minicloud.web.site.MAX_PROMPT_BYTES", 0)  # Each body is parsed in steps, like a long one.
    gc.disable()
    gc.collect(YOUNGEST)
    yield
    gc.enable()


def has_value(found):
    if isinstance(found, str):
        return VALUE in found or VALUE_BASE64 in found
    return isinstance(found, bytes | bytearray) and has_value(found.decode("latin-1"))


def holders_of_the_body(world):
    """Disconnect all clients. Return the types of the objects that only the collector would free, and that hold the body."""
    while world.connections:
        world.connections.pop().disconnect()
    for _ in range(20):
        world.pump()
    gc.set_debug(gc.DEBUG_SAVEALL)
    try:
        gc.collect(YOUNGEST)
        return [type(each).__name__ for each in gc.garbage if any(map(has_value, gc.get_referents(each)))]
    finally:
        gc.set_debug(0)
        gc.garbage.clear()


def status_after_waiting(world, node, name):
    connection = world.connect(node)
    sent = REQUESTS[name]
    connection.request(sent.method, sent.target, sent.headers, sent.body)

    def has_responded():
        world.pass_time(SLOW_STEP_S)
        return HEAD_END in connection.transport.value()

    world.wait_for(has_responded, "a response")
    return connection.response().code


@pytest.mark.parametrize("name", REQUESTS)
def test_after_a_response(world, node, name):
    sent = REQUESTS[name]
    assert world.ask(sent.method, sent.target, sent.headers, sent.body, node=node).code == sent.status
    assert not holders_of_the_body(world)


@pytest.mark.parametrize("name", ["transaction", "apply", "import", "lock"])
def test_after_a_busy_node_has_refused_it(world, monkeypatch, name):
    monkeypatch.setattr("minicloud.node.writes.proposals.MAX_PENDING", 0)
    assert status_after_waiting(world, "leader", name) == 503
    assert not holders_of_the_body(world)


@pytest.mark.parametrize("name", ["transaction", "apply", "import", "wrong restore"])
def test_after_its_client_has_left_before_the_last_byte(world, node, name):
    world.connect(node).send(REQUESTS[name]._replace(body=REQUESTS[name].body + b" ").encode()[:-1])
    world.pump()
    assert not holders_of_the_body(world)


def test_after_its_client_has_stopped_waiting_for_a_lock(world):
    assert world.ask("POST", "/locks/a?ttl=1h").code == 200
    world.connect().send(REQUESTS["lock"].encode())
    world.wait_for(lambda: world.node().store.queues.first("a"), "the client waits")
    assert not holders_of_the_body(world)


@pytest.mark.thorough
@pytest.mark.parametrize(("name", "status"), [("transaction", 503), ("Consul's transaction", 500)])
def test_after_the_leader_could_not_be_reached(world, monkeypatch, name, status):
    def refuse():
        raise ConnectionRefusedError

    clock = world.servers[world.id_of("follower")].application.reactor
    monkeypatch.setattr(MemoryNetwork, "connect", lambda *_: deferLater(clock, 0.001, refuse))
    assert status_after_waiting(world, "follower", name) == status
    assert not holders_of_the_body(world)


@pytest.mark.thorough
@pytest.mark.parametrize(("name", "status"), [("transaction", 504), ("Consul's transaction", 500)])
def test_after_the_leaders_response_was_lost(world, name, status):
    world.network.loses_responses = True
    assert status_after_waiting(world, "follower", name) == status
    assert not holders_of_the_body(world)
