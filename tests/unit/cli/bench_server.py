"""A scripted server for ``bench``."""

from collections import defaultdict
from collections.abc import Callable
from typing import Any

from attrs import define, field

from tests.support.scripted_servers import document, found, problem


@define
class BenchServer:
    """Stores keys in memory. ``fails`` returns whether a request with this method gets an error."""

    keys: dict[str, bytes] = field(factory=dict)
    requests: dict[str, int] = field(factory=lambda: defaultdict(int))
    """Number of requests for each method."""
    fails: Callable[[str], bool] = lambda _method: False

    def __call__(self, request: Any) -> bytes | int:
        method, key = request.method.decode(), request.uri.decode().removeprefix("/kv/").partition("?")[0]
        self.requests[method] += 1
        if self.fails(method):
            return problem(400, "bad", "not today")(request)
        if method == "GET":
            return found(self.keys[key], 1)(request)
        if method == "DELETE":
            prefix = request.args[b"prefix"][0].decode()
            deleted = [self.keys.pop(each) for each in list(self.keys) if each.startswith(prefix)]
            return document({"revision": 1, "deleted": len(deleted)})(request)
        request.content.seek(0)
        self.keys[key] = request.content.read()
        return document({"revision": 1, "created": True})(request)
