"""Values for ``Declaration.shows``, which names the keys whose values a response may show.

A part of a value counts, and so does a search in it or a comparison with it. The audit log calls
the function after a successful response, so a node without that log pays nothing.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any

from minicloud.web.request import ALL_KEYS, KeyOrPrefix, KvRequest, OneKey


def no_values(request: KvRequest[Any]) -> Sequence[KeyOrPrefix]:
    return ()


def key_in_path(request: KvRequest[Any]) -> Sequence[KeyOrPrefix]:
    return (OneKey(request.key),)


def all_keys(request: KvRequest[Any]) -> Sequence[KeyOrPrefix]:
    return ALL_KEYS


def found_keys(request: KvRequest[Any]) -> Sequence[KeyOrPrefix]:
    """For a route that learns its keys while it runs, and then sets ``request.found_keys``."""
    return request.found_keys
