"""A request to this node, with its parsed target."""

from __future__ import annotations

from typing import Any

from attrs import define

from minicloud.http.messages import Headers, Problem, Request, Response
from minicloud.web.event_stream import retry_later

KEY_TEMPLATE = "/kv/{key}"
KEYS_TEMPLATE = "/kv"


@define(eq=False)
class KvRequest(Request):
    """One request. ``Site.begin`` fills in these fields."""

    query: bytes = b""
    """The raw text after the question mark."""
    options: Any = None
    """The options in the query string: an instance of the class that the route declares."""
    endpoint: str = ""
    """Name of the function that serves the request."""
    rest: bytes = b""
    """Raw bytes of the path after the route's prefix."""
    key: str = ""
    """The decoded key, for ``/kv/{key}``."""

    def failed(self, problem: Problem) -> Response:
        """Return the problem's response. But a browser's EventSource gives up for good after any error, so tell it to retry."""
        if self.route == "/watch" and problem.status in (503, 504) and _is_event_source(self.headers):
            return retry_later(problem)
        return problem.response()

    def too_large(self) -> Problem:
        """Return a 413: the body exceeds the limit."""
        if self.method != b"PUT":
            return super().too_large()
        return value_too_large(self.max_body_bytes)


def _is_event_source(headers: Headers) -> bool:
    return headers.get(b"accept") == b"text/event-stream" and headers.get(b"user-agent", b"").startswith(b"Mozilla/")


def value_too_large(limit_bytes: int) -> Problem:
    """Return a 413: a value exceeds ``max_value_bytes``."""
    detail = f"A value must not exceed {limit_bytes} bytes. To change that, set max_value_bytes in the configuration."
    return Problem(413, "value_too_large", "Value too large", detail, extra={"max_value_bytes": limit_bytes})
