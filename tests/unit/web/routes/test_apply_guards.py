"""``POST /apply`` writes nothing if what it was asked for no longer fits."""

import json

from minicloud.kv.commands import Put
from minicloud.node.node import Node
from tests.unit.web.credentials import JSON


def apply(world, values, headers=()):
    return world.ask("POST", "/apply?prefix=app/", JSON | dict(headers), json.dumps({"values": values}).encode())


def test_a_key_that_is_added_between_the_plan_and_its_commit_is_a_conflict(world, monkeypatch):
    propose = Node.propose

    def propose_behind_another_write(node, command, *arguments, **named):
        propose(node, Put("app/late", b"x"), 1.0)
        return propose(node, command, *arguments, **named)

    with monkeypatch.context() as patch:
        patch.setattr(Node, "propose", propose_behind_another_write)
        response = apply(world, {"a": "1"})
    assert (response.code, response.problem) == (409, "conflict")
    assert (world.value("app/a"), world.value("app/late")) == (None, b"x")


def test_an_idempotency_key_is_refused_for_another_file(world):
    once = {"Idempotency-Key": "deploy"}
    assert apply(world, {"a": "1"}, once).code == 200
    assert apply(world, {"a": "1"}, once).code == 200
    assert apply(world, {"a": "2"}, once).code == 422
    assert world.value("app/a") == b"1"
