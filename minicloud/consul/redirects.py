"""Redirects a read whose path has ``//``, ``/./`` or ``/../``, and that finds nothing.

Consul redirects every such request to the path without them, so tools that join a prefix and a key carelessly work there. An empty 404
would let them run on without their settings. Here, such a path can name a real key, so only a read that finds nothing is redirected.
"""

from __future__ import annotations

from minicloud.http.messages import NO_STORE, TEXT_TYPE, Response
from minicloud.web.request import KvRequest

_KEYS_PATH = b"/v1/kv/"

_EXPLANATION = b"No key has this name. The header Location has the path without //, /./ and /../.\n"


def cleaned(path: bytes) -> bytes:
    """Return what follows ``/v1/kv/`` without empty, ``.`` and ``..`` segments: ``/a//b/../c/`` gives ``a/c/``.

    As in Consul, a last slash stays, because it is part of a prefix. Unlike there, ``..`` cannot lead out of ``/v1/kv/``.
    """
    segments: list[bytes] = []
    for segment in path.split(b"/"):
        if segment == b"..":
            del segments[-1:]
        elif segment not in (b"", b"."):
            segments.append(segment)
    if segments and path.endswith(b"/"):
        segments.append(b"")
    return b"/".join(segments)


def needs_cleaning(request: KvRequest) -> bool:
    """Return whether Consul would redirect this request for keys."""
    path = request.rest
    # Nearly all paths fail this first test, which costs less than cleaning them.
    is_suspect = b"//" in path or b"/." in path or path.startswith((b"/", b"."))
    return is_suspect and cleaned(path) != path


def to_cleaned_path(request: KvRequest) -> Response:
    """Return the redirect. It must not be cached, because somebody may yet create the key."""
    location = _KEYS_PATH + cleaned(request.rest)
    if query := request.query_with_token or request.query:
        location += b"?" + query
    return Response(301, _EXPLANATION, TEXT_TYPE, b"Location: %b\r\n%b" % (location, NO_STORE))
