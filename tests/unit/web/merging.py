"""Sends merges and copies, which name their keys in the body."""

import json

from minicloud.node.node import Node
from tests.unit.web.credentials import JSON


def post(world, target, body, headers=(), node="leader"):
    encoded = body if isinstance(body, bytes) else json.dumps(body).encode()
    return world.ask("POST", f"{target}&forward", JSON | dict(headers), encoded, node=node)


def actions(response):
    return {change["key"]: change["action"] for change in response.json["changes"]}


def post_behind(world, monkeypatch, meanwhile, target, body):
    """Send a request, and let another write enter the log between its search and its own write."""
    propose = Node.propose

    def propose_second(node, command, *arguments, **named):
        propose(node, meanwhile, 1.0)
        return propose(node, command, *arguments, **named)

    with monkeypatch.context() as patch:
        patch.setattr(Node, "propose", propose_second)
        return post(world, target, body)
