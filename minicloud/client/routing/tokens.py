"""Which servers get the token? The configured ones, and the members that those have listed."""

from __future__ import annotations

import json

from attrs import define, field

from minicloud.client.responses import problem
from minicloud.client.results import ClusterMembers
from minicloud.client.servers import member_server
from minicloud.client.transports.interface import NodeResponse
from minicloud.inputs.connection import HttpsToken, is_https


@define
class TokenPolicy:
    """A client's token, which may be empty, and the servers that it trusts."""

    _token: str = field(repr=False)
    _configured: tuple[str, ...]
    _members: dict[str, frozenset[str]] = field(factory=dict)
    """Maps each configured server to the members that it listed, as base URLs."""

    def token_for(self, server: str) -> str:
        """Return the token to send; empty if the server must not get it."""
        return self._token if self.trusts(server) and not self.needs_https(server) else ""

    def needs_https(self, server: str) -> bool:
        """Return whether the token is for HTTPS only, which the server lacks."""
        return isinstance(self._token, HttpsToken) and not is_https(server)

    def trusts(self, server: str) -> bool:
        """Return whether the server belongs to the cluster."""
        return server in self._configured or any(server in listed for listed in self._members.values())

    def remember_members(self, server: str, found: ClusterMembers) -> None:
        """Remember the members that a server lists. Only lists from configured servers are trusted."""
        if server in self._configured:
            listed = (member_server(member.http_addr, server) for member in found.members)
            known = frozenset(member for member in listed if member is not None)
            self._members = {**self._members, server: known}


class ExplainedRefusal:
    """A 401 after ``needs_https``, with that reason. The server knows only that the token is missing."""

    def __init__(self, refusal: NodeResponse) -> None:
        self._refusal = refusal
        self.server = refusal.server
        self.status = refusal.status
        detail = (
            f"No token was sent to {self.server}: the client folder's token is for HTTPS, "
            "and never goes over plain HTTP. Write https://, or give this server's own token."
        )
        self.body = json.dumps({**problem(refusal).document, "detail": detail}).encode()

    def header(self, name: str) -> str:
        """Return the value of a header; empty if it is missing."""
        return "application/problem+json" if name.lower() == "content-type" else self._refusal.header(name)
