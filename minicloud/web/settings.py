"""Settings of the HTTP routes, and the hooks for their metrics."""

from __future__ import annotations

import hmac
from collections.abc import Callable, Iterable
from typing import Any, ParamSpec

import msgspec
from attrs import Factory, define, field, frozen

from minicloud.http.limits import DEFAULT_CONNECTIONS

DEFAULT_MAX_VALUE_BYTES = 1024 * 1024
"""Default of ``max_value_bytes``."""

MAX_FORWARDS = 512
"""Limit on requests that are forwarded at the same time. More would only delay each other."""


class WebSecrets:
    """The values of ``auth_token`` and ``member_proof`` that are valid now. There are several during a rotation."""

    def __init__(self, token: str, member_proof: str) -> None:
        self.on_changed: Callable[[], object] = lambda: None
        self.use([token], [member_proof])

    def use(self, tokens: Iterable[str], member_proofs: Iterable[str]) -> None:
        """Replace the values. This node sends the first proof."""
        self._tokens = [each.encode("utf-8") for each in tokens if each]
        self.member_proofs = [each.encode("ascii") for each in member_proofs if each]
        self.on_changed()

    def has_token(self, sent: bytes) -> bool:
        """Return whether this is a token of the administrator."""
        for token in self._tokens:  # noqa: SIM110 - any() would slow each write
            if hmac.compare_digest(sent, token):
                return True
        return False

    def has_member_proof(self, sent: bytes) -> bool:
        """Return whether this is the proof of a member."""
        return any(hmac.compare_digest(sent, proof) for proof in self.member_proofs)


@frozen
class WebSettings:
    """The settings of the routes. They have been validated already."""

    advertise_addr: str
    """``host:port`` at which others reach this node over HTTP. Requests may use this host name in their ``Host`` header."""
    auth_token: str = ""
    """Bearer token for writes and admin requests. If empty, they need none."""
    member_proof: str = ""
    """Secret that members send with forwarded requests, so that a leader at its connection limit still serves them. If empty, no
    request counts as coming from a member."""
    auth_reads: bool = False
    """Whether reading keys also needs the token."""
    allowed_hosts: tuple[str, ...] = ()
    """Names accepted in ``Host`` in addition to IP addresses, ``localhost`` and the host of ``advertise_addr``."""
    forward_writes: bool = False
    """Whether a follower forwards writes (``follower_writes: forward``) instead of redirecting them with a 307."""
    max_value_bytes: int = DEFAULT_MAX_VALUE_BYTES
    """Largest value, in bytes."""
    tls: bool = False
    """Whether this cluster uses HTTPS. Redirects and forwarding use the same scheme."""
    tls_ca: bytes = b""
    """Certificate (PEM) of the authority that signed the members' certificates. If empty, the system's authorities are trusted."""
    max_connections: int = DEFAULT_CONNECTIONS
    """How many connections may be open at the same time."""
    max_forwards: int = MAX_FORWARDS
    """How many requests may be forwarded to the leader at the same time. More get a 503."""
    secrets: WebSecrets = field(
        default=Factory(lambda self: WebSecrets(self.auth_token, self.member_proof), takes_self=True),
        init=False,
        eq=False,
    )
    """Check requests against these: ``auth_token`` and ``member_proof`` are only the values at the start."""

    @property
    def scheme(self) -> str:
        """``http`` or ``https``."""
        return "https" if self.tls else "http"


@define
class Operations:
    """Operations on keys that this node has served since its start. A forwarded operation is counted only on the leader."""

    puts: int = 0
    """Applied puts and adds, including those in transactions and imports."""
    gets: int = 0
    """Reads of a key, including misses and reads in transactions."""
    deletes: int = 0
    """Applied deletes, including those in transactions. A prefix delete counts each key."""


class DebugDocument(msgspec.Struct):
    """Body of GET /debug."""

    system: str = ""
    """The operating system, and the version of Python."""
    settings: dict[str, Any] = {}
    log: list[str] = []
    """The recent lines, the oldest first."""


_Arguments = ParamSpec("_Arguments")


def both(first: Callable[_Arguments, None], second: Callable[_Arguments, None]) -> Callable[_Arguments, None]:
    """Return a function that calls both functions with its arguments."""

    def call(*arguments: _Arguments.args, **named: _Arguments.kwargs) -> None:
        first(*arguments, **named)
        second(*arguments, **named)

    return call


MetricsPage = Callable[[str], tuple[str, Callable[[], bytes]]]
"""Takes the ``Accept`` header; returns the content type of ``/metrics`` and a function that builds its body."""


def no_metrics(accept: str) -> tuple[str, Callable[[], bytes]]:
    """Return an empty page, for a site without metrics."""
    return "text/plain; version=0.0.4; charset=utf-8", bytes
