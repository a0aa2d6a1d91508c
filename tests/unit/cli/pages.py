"""Pages of a listing, as a node sends them."""

import json
from typing import Any

from tests.support.scripted_servers import raw


def item(key: str, value: bytes | None = None, revision: int = 7) -> dict[str, Any]:
    known = {"key": key, "revision": revision, "create_revision": revision, "version": 1, "size_bytes": 3}
    return known if value is None else known | {"value": value.decode()}


def page(*items: dict[str, Any], then: str = "", revision: int = 40, **headers: str) -> Any:
    content = {"items": list(items), "revision": revision, "next_cursor": then}
    return raw(200, json.dumps(content).encode(), content_type="application/json", **headers)
