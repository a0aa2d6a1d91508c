"""Describes a request without its secrets, such as ``GET /kv?prefix=app/&contains``.

A request's target can hold a token, a search text, a ticket, or the id of a lease. So the key or
prefix is the only text that is copied from it. The rest of a label comes from fixed lists.
"""

from __future__ import annotations

import re
from typing import Any
from urllib.parse import unquote

from minicloud.common.json_lines import MAX_INT
from minicloud.common.keys import MAX_KEY_BYTES
from minicloud.http.counts import METHOD_LABELS, OTHER_METHOD
from minicloud.http.messages import UNMATCHED, Request
from minicloud.node.node import Node
from minicloud.web.limits import MAX_QUERY_BYTES
from minicloud.web.request import KeyOrPrefix, KvRequest, key_or_prefix
from minicloud.web.session_ids import SESSION_ID, lease_id

MAX_SHOWN_KEY_CHARACTERS = 200

_KEY = "{key}"

# The routes that take a key or a prefix in their query, and the parameters for it.
_KEY_PARAMETERS = {
    "/apply": ("prefix",),
    "/copy": ("source",),
    "/forget": ("key", "prefix"),
    "/history": ("prefix",),
    "/history-rules": ("prefix",),
    "/kv": ("prefix",),
    "/locks": ("prefix",),
    "/undo": ("key", "prefix"),
    "/watch": ("key", "prefix"),
}

# These change what a request costs, so their names are shown. Their values never are.
_SHOWN_PARAMETERS = frozenset(
    {"at", "contains", "contains_in_header", "count", "dry_run", "in_values"}
    | {"index", "initial", "keys", "keys_only", "recurse", "wait"}
)

# Matches a token, or a parameter that a typo has made part of a key: ``/v1/kv/db&token=…``.
_SECRET_IN_KEY = re.compile(r"[?&;][\w-]+=|token=|mc_[0-9a-f]{32}", re.IGNORECASE)


def pattern_and_key(request: Request) -> tuple[str, str]:
    """Return a pattern such as ``GET /kv/{key}?wait``, and the key or prefix that belongs in it.

    The request may have been refused at any point, so this does not rely on its parsed options.
    """
    if not isinstance(request, KvRequest):
        return "(refused unread)", ""
    pattern = route_of(request)
    if request.route == UNMATCHED:
        return pattern, ""
    given = _parameters(request.query) if request.query else {}
    shown = sorted(_SHOWN_PARAMETERS.intersection(given))
    parameter, key = _named_key(request, given)
    if parameter:
        shown.insert(0, f"{parameter}={_KEY}")
    return f"{pattern}?{'&'.join(shown)}" if shown else pattern, key


def route_of(request: KvRequest[Any]) -> str:
    """Return the method and the route, such as ``GET /kv/{key}``."""
    method = METHOD_LABELS.get(request.method, OTHER_METHOD)
    return f"{method} {'(no route)' if request.route == UNMATCHED else request.route.partition('?')[0]}"


def key_of(request: KvRequest[Any]) -> KeyOrPrefix | None:
    """Return the key or the prefix in the request's target, if there is one."""
    parameter, key = _named_key(request, _parameters(request.query))
    return key_or_prefix(key, is_prefix=parameter == "prefix") if key else None


def _named_key(request: KvRequest[Any], given: dict[str, str]) -> tuple[str, str]:
    """Return the parameter that has the key or the prefix, or "" for the path, and its value."""
    template = request.route.partition("?")[0]
    for name in _KEY_PARAMETERS.get(template, ()):
        if name in given:
            return name, unquote(given[name].replace("+", " "))[:MAX_KEY_BYTES]
    return "", (request.key or unquote(request.rest))[:MAX_KEY_BYTES] if _KEY in template else ""


def _parameters(query: bytes) -> dict[str, str]:
    parts = (part.partition("=") for part in query[:MAX_QUERY_BYTES].decode("utf-8", "replace").split("&"))
    return {name: value for name, _, value in parts}


def label(node: Node, pattern: str, key: str, *, has_several_keys: bool) -> str:
    """Put a key into its pattern. An ellipsis marks a key that is cut, or stands for several."""
    ends = [MAX_SHOWN_KEY_CHARACTERS]
    if secret := _SECRET_IN_KEY.search(key):
        ends.append(secret.start())
    # Consul's semaphores name a key after each session.
    ends += [found.start() for found in SESSION_ID.finditer(key) if lease_id(node, found[0]) != MAX_INT]
    shown = key[: min(ends)]
    return pattern.replace(_KEY, f"{shown}…" if has_several_keys or shown != key else key)
