"""Explains a 401 that comes because the client has kept its token from a server without HTTPS."""

from __future__ import annotations

import json

from attrs import frozen

from minicloud.client.responses import problem
from minicloud.client.transports.interface import NodeResponse


@frozen
class ExplainedRefusal:
    """A 401 with the real reason. The server knows only that the token is missing."""

    _refusal: NodeResponse

    @property
    def server(self) -> str:
        """Base URL of the server."""
        return self._refusal.server

    @property
    def status(self) -> int:
        """HTTP status."""
        return self._refusal.status

    @property
    def body(self) -> bytes:
        """The server's problem, with our detail."""
        detail = (
            f"No token was sent to {self.server}: the client folder's token is for HTTPS, "
            "and never goes over plain HTTP. Write https://, or give this server's own token."
        )
        return json.dumps({**problem(self._refusal).document, "detail": detail}).encode()

    def header(self, name: str) -> str:
        """Return the value of a header; empty if it is missing."""
        return "application/problem+json" if name.lower() == "content-type" else self._refusal.header(name)
