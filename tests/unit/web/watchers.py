"""Clients of GET /watch."""

import json

from tests.support.memory_http import dechunk


class Watcher:
    """A client that watches keys. Each event is a tuple of name, id and data."""

    def __init__(self, world, query="", node="leader", headers=(), reads_only_head=False):
        self.world = world
        self.node = node
        self.connection = world.connect(node)
        self.connection.request("GET", f"/watch{query}", headers)
        if reads_only_head:
            self.connection.read_once()
        world.wait_for(lambda: b"\r\n\r\n" in self.received, "the response begins")
        self.seen = 0

    @property
    def received(self):
        return self.connection.transport.value()

    @property
    def head(self):
        return self.received.partition(b"\r\n\r\n")[0].decode()

    @property
    def blocks(self):
        *complete, rest = dechunk(self.received.partition(b"\r\n\r\n")[2])[0].decode().split("\n\n")
        assert rest == ""
        return complete

    def events(self):
        """Return all events so far."""
        found = []
        for block in self.blocks:
            fields = dict(line.split(": ", 1) for line in block.split("\n") if not line.startswith(":"))
            if "data" in fields:
                found.append((fields["event"], fields.get("id"), json.loads(fields["data"])))
        return found

    def keys(self):
        """Return name and key of all events so far."""
        return [(name, data.get("key")) for name, _, data in self.events()]

    @property
    def last_id(self):
        """What the client sends when it resumes."""
        return [line for block in self.blocks for line in block.split("\n") if line.startswith("id: ")][-1][4:]

    def until(self, count):
        """Wait for a number of events, and return all."""
        for _ in range(5000):
            if len(self.events()) >= count:
                return self.events()
            self.world.pump()
        raise AssertionError(self.events())

    def stop_reading(self):
        self.connection.protocol.output.pauseProducing()

    def read_again(self):
        self.connection.protocol.output.resumeProducing()
