"""A finished request is freed at once, without the garbage collector.

The collector runs after a number of new objects, whatever their size. So requests that are part of a reference cycle pile up between
two of its runs, each with a body of megabytes. The server's limit on bodies no longer counts them.
"""

import gc
import itertools
import json
from typing import NamedTuple

import pytest

from minicloud.web.request import KvRequest

JSON = {"Content-Type": "application/json"}
NDJSON = {"Content-Type": "application/x-ndjson"}

MARKS = (f"to-be-freed-{number}" for number in itertools.count())


class Sent(NamedTuple):
    method: str
    target: str
    headers: dict
    body: bytes
    status: int


def as_json(document):
    return json.dumps(document).encode()


REQUESTS = {
    "put": Sent("PUT", "/kv/a?forward", {}, b"value", 200),
    "transaction": Sent("POST", "/txn?forward", JSON, as_json({"then": [{"put": {"key": "a", "value": "1"}}]}), 200),
    "wrong transaction": Sent("POST", "/txn?forward", JSON, as_json({"then": [{}]}), 400),
    "apply": Sent("POST", "/apply?forward&prefix=app/", JSON, as_json({"values": {"a": "1"}}), 200),
    "wrong apply": Sent("POST", "/apply?forward&prefix=app/", JSON, as_json({"values": []}), 400),
    "import": Sent("POST", "/kv?forward", NDJSON, as_json({"key": "a", "value": "1"}), 200),
    "wrong import": Sent("POST", "/kv?forward", NDJSON, b"no JSON", 400),
    "wrong restore": Sent("POST", "/raft/restore?forward", NDJSON, b"no backup", 400),
    "lock": Sent("POST", "/locks/a?forward&ttl=1h", {}, b"value", 200),
    "Consul's put": Sent("PUT", "/v1/kv/a", {}, b"value", 200),
    "Consul's transaction": Sent("PUT", "/v1/txn", JSON, as_json([{"KV": {"Verb": "set", "Key": "a"}}]), 200),
    "Consul's wrong transaction": Sent("PUT", "/v1/txn", JSON, as_json({}), 400),
}


@pytest.fixture(autouse=True)
def without_collector(monkeypatch):
    monkeypatch.setattr("minicloud.web.site.MAX_PROMPT_BYTES", 0)  # Each body is parsed in steps, like a long one.
    gc.disable()
    yield
    gc.enable()


def ask_and_count_kept(world, node, name):
    """Send a request. Return its status, and how many copies of it are still in memory on all nodes."""
    sent = REQUESTS[name]
    mark = next(MARKS)
    response = world.ask(sent.method, sent.target, {**sent.headers, "X-Request-ID": mark}, sent.body, node=node)
    world.pump()
    kept = [each for each in gc.get_objects() if type(each) is KvRequest and each.request_id == mark.encode()]
    return response.code, len(kept)


@pytest.mark.parametrize("name", REQUESTS)
def test_a_request_is_freed_when_it_has_its_response(world, node, name):
    assert ask_and_count_kept(world, node, name) == (REQUESTS[name].status, 0)


@pytest.mark.parametrize("name", ["transaction", "apply", "import", "lock"])
def test_a_request_is_freed_when_a_busy_node_has_refused_it(world, monkeypatch, name):
    monkeypatch.setattr("minicloud.node.proposals.MAX_PENDING", 0)
    assert ask_and_count_kept(world, "leader", name) == (503, 0)
