"""Handles a request whose path contains ``//``, ``/./`` or ``/../``.

Consul redirects every such request to the *cleaned* path, in which these segments are resolved. So
a tool that carelessly joins ``app/`` and ``/port`` still works with Consul. In minicloud,
``app//port`` can be a real key, so the path is taken literally if that key exists.

If the literal key does not exist, the tool probably means ``app/port``. A plain 404 would make the
tool run without its settings, and a successful delete would make it believe that it has removed a
key that is still there. So such requests are handled as follows:

===================================== ============================================================
request                               if the literal path matches no key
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
    """``path`` is the part after ``/v1/kv/``.

    For example, ``/a//b/../c/`` becomes ``a/c/``. As in Consul, a trailing slash stays, because it
    is part of a prefix. Unlike in Consul, ``..`` cannot lead out of ``/v1/kv/``.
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
    # This quick test rules out nearly all paths, and costs less than cleaning them.
    is_suspect = b"//" in path or b"/." in path or path.startswith((b"/", b"."))
    return is_suspect and cleaned(path) != path


def means_cleaned_path(store: Store, request: KvRequest, is_prefix: bool) -> bool:
    """True if the literal path matches no key, and the cleaned one does.

    Only keys that the token may read count as its matches.
    """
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
    """A write is not redirected.

    Many clients would follow the redirect with a GET, and take its 200 for a successful write.
    """
    return Code.BAD_REQUEST(
        f"Nothing was changed: {request.key!r} names no key, but {_cleaned_name(request)!r} does. "
        "Take the doubled slash, /./ or /../ out of the path."
    )


def to_cleaned_path(request: KvRequest) -> Response:
    """Return the redirect. It must not be cached, because the literal key may be created later."""
    location = _KEYS_PATH + cleaned(request.rest)
    if query := request.query_with_token or request.query:
        location += b"?" + query
    return Response(301, _EXPLANATION, TEXT_TYPE, b"Location: %b\r\n%b" % (location, NO_STORE))
