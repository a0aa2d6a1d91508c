"""What happens to a request whose path has ``//``, ``/./`` or ``/../``.

Consul redirects every such request to the path without them, so tools that join a prefix and a key
carelessly work there. Here, such a path can name a real key, so it counts as it is if it does.
Otherwise, the tool must not run on without its settings, or believe that it has changed them:

===================================== ============================================================
request                               if the name has nothing
===================================== ============================================================
a read                                it is redirected
a blocking query                      it is redirected if :func:`means_cleaned_path`, or else waits
a delete, a compare-and-set by index  it is refused if :func:`means_cleaned_path`
any other write                       it creates the key
===================================== ============================================================
"""

from __future__ import annotations

from minicloud.http.messages import NO_STORE, TEXT_TYPE, Response
from minicloud.http.problems import Code, Problem
from minicloud.kv.ranges import KeyRange
from minicloud.kv.store import Store
from minicloud.web.request import KvRequest, decode_key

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


def means_cleaned_path(store: Store, request: KvRequest, is_prefix: bool) -> bool:
    """Return whether the name has nothing, and the cleaned one has keys that the token may read."""
    name = _cleaned_name(request)
    if request.token is not None and not request.token.may_read(name):
        return False
    return not _has_keys(store, request.key, is_prefix) and _has_keys(store, name, is_prefix)


def _cleaned_name(request: KvRequest) -> str:
    path = cleaned(request.rest)
    return decode_key(path) if path else ""


def _has_keys(store: Store, name: str, is_prefix: bool) -> bool:
    if is_prefix:
        return next(store.items(KeyRange(name)), None) is not None
    return store.get(name) is not None


def refusal(request: KvRequest) -> Problem:
    """Return the error for a write. Many clients would follow its redirect with a GET, and take that for success."""
    return Code.BAD_REQUEST(
        f"Nothing was changed: {request.key!r} names no key, but {_cleaned_name(request)!r} does. "
        "Take the doubled slash, /./ or /../ out of the path."
    )


def to_cleaned_path(request: KvRequest) -> Response:
    """Return the redirect. It must not be cached, because somebody may yet create the key."""
    location = _KEYS_PATH + cleaned(request.rest)
    if query := request.query_with_token or request.query:
        location += b"?" + query
    return Response(301, _EXPLANATION, TEXT_TYPE, b"Location: %b\r\n%b" % (location, NO_STORE))
