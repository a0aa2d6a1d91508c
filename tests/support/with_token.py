"""A real node to which every request is sent with a token."""

from __future__ import annotations

from attrs import asdict, define

from tests.support.cluster import Node
from tests.support.plain_http import Response


@define(eq=False)
class NodeWithToken(Node):
    token: str = ""

    def ask(self, method: str, target: str, body: bytes = b"", **headers: str) -> Response:
        return super().ask(method, target, body, Authorization=f"Bearer {self.token}", **headers)


def with_token(node: Node, token: str) -> NodeWithToken:
    return NodeWithToken(**asdict(node, recurse=False) | {"token": token})
