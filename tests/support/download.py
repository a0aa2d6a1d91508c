"""A download from a node in memory."""

import json

from tests.support.memory_http import dechunk

NDJSON = {"Accept": "application/x-ndjson"}


class Download:
    """A client that receives an export."""

    def __init__(self, world, query="", node="leader", headers=NDJSON, path="/kv"):
        self.world = world
        self.connection = world.connect(node)
        self.connection.request("GET", f"{path}{query}", headers)

    @property
    def received(self):
        return self.connection.transport.value()

    def read_only_head(self):
        self.connection.read_once()
        self.world.wait_for(lambda: b"\r\n\r\n" in self.received, "the response begins")

    def finish(self):
        """Receive the rest, and return all lines."""
        return [json.loads(line) for line in self.body().splitlines()]

    def body(self):
        """Receive the rest, and return the whole body."""
        self.world.wait_for(lambda: self.connection.closing, "the response ends")
        head, _, chunks = self.received.partition(b"\r\n\r\n")
        assert head.startswith(b"HTTP/1.1 200"), self.received
        assert b"Content-Type: application/x-ndjson\r\n" in head
        body, is_complete = dechunk(chunks)
        assert is_complete
        return body

    def keys(self):
        return [line["key"] for line in self.finish()]
