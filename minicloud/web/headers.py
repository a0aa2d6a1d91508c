"""Request headers that change what a request means. A route either honours such a header, or the request is refused.

If the header were ignored, the client would get a 200 for something that it did not ask for: a part of a value stored as the whole
value, or a conditional write carried out without its condition.
"""

from __future__ import annotations

from werkzeug.http import parse_accept_header

from minicloud.http.messages import JSON_TYPE, Headers, Problem, bad_request
from minicloud.web.bodies import has_body
from minicloud.web.problems import bad_condition
from minicloud.web.request import KvRequest
from minicloud.web.routes import Declaration

_OVERRIDES = (b"x-http-method-override", b"x-http-method", b"x-method-override")
"""With these headers, some clients ask for another method than the one that they send."""

_NO_CODING = frozenset((b"identity", b"utf-8", b"utf8"))
"""Values of ``Content-Encoding`` for a body that is sent as it is. Many programs name their character set there by mistake."""

CHECKED_HEADERS = frozenset(
    (
        b"content-encoding",
        b"content-range",
        b"expect",
        b"idempotency-key",
        b"if-match",
        b"if-none-match",
        b"if-unmodified-since",
        *_OVERRIDES,
    )
)
"""``check_headers`` accepts every request that has none of these."""


def check_headers(request: KvRequest, declared: Declaration) -> None:
    """Raise Problem if the request has a header that its route cannot honour."""
    headers = request.headers
    if _items(headers, b"expect") - {b"100-continue"}:
        raise Problem(417, "expectation_failed", "Expectation failed", "Expect can only be 100-continue.")
    for name in _OVERRIDES:
        if headers.get(name, request.method).upper() != request.method:
            raise bad_request(f"{name.decode('ascii')} is not supported: send the request with the method itself.")
    _check_conditions(request, declared)
    if not request.only_reads:
        _check_write(request, declared)


def _check_conditions(request: KvRequest, declared: Declaration) -> None:
    headers = request.headers
    if b"if-match" not in declared.header_names:
        # A read without an ETag matches no tag, so a full response honours its If-None-Match.
        has_none_match = b"if-none-match" in headers and not request.only_reads
        if b"if-match" in headers or has_none_match:
            raise bad_condition("only GET, PUT and DELETE of a single key support If-Match and If-None-Match")
    # If-Match takes precedence over a date (RFC 9110, section 13.1.4).
    if b"if-unmodified-since" in headers and b"if-match" not in headers and not request.only_reads:
        raise bad_condition("keys have no date: instead of If-Unmodified-Since, send a revision as If-Match")


def _check_write(request: KvRequest, declared: Declaration) -> None:
    headers = request.headers
    if b"content-range" in headers:  # RFC 9110, section 14.5
        raise bad_request("Content-Range is not supported: send the whole body in one request.")
    if _items(headers, b"content-encoding") - _NO_CODING and has_body(request):  # RFC 9110, section 12.5.3
        raise Problem(
            415,
            "unsupported_encoding",
            "Unsupported encoding",
            "A node does not decompress a body. To store compressed bytes as they are, leave out Content-Encoding.",
            header_lines=b"Accept-Encoding: identity\r\n",
        )
    if b"idempotency-key" in headers and b"idempotency-key" not in declared.header_names:
        raise bad_request(
            f"{declared.method} {declared.template} takes no Idempotency-Key: to repeat the request, send it again."
        )


def _items(headers: Headers, name: bytes) -> set[bytes]:
    """Return the items of a header that is a list of words, in lower case."""
    return {item.strip(b" \t") for item in headers.get(name, b"").lower().split(b",")} - {b""}


def prefers(headers: Headers, content_type: bytes) -> bool:
    """Return whether ``Accept`` names a content type, and does not rank JSON higher (RFC 9110, section 12.5.1)."""
    accept = headers.get(b"accept", b"").lower()
    if content_type not in accept:
        return False
    ranked = parse_accept_header(accept.decode("latin-1"))
    weights = {name.partition(";")[0].strip().encode("latin-1"): weight for name, weight in ranked}
    weight = weights.get(content_type, 0)
    return weight > 0 and weight >= weights.get(JSON_TYPE, 0)
