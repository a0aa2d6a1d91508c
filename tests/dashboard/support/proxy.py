"""A proxy between a browser and a node.

It can serve the node under a path, change or refuse requests, hold back event streams, or fall silent.
"""

import re
from collections.abc import Callable
from typing import Any

from twisted.protocols.portforward import ProxyFactory, ProxyServer

REQUEST_LINE = re.compile(rb"[A-Z]+ /\S* HTTP/1\.1\r\n")
STREAM_LINE = b"GET /events HTTP/1.1\r\n"
REFUSAL = b"HTTP/1.1 503 Service Unavailable\r\nContent-Type: text/plain\r\nContent-Length: 0\r\n\r\n"


class ProxyConnection(ProxyServer):
    """A connection from a browser."""

    def dataReceived(self, data: bytes) -> None:
        if self.factory.path != b"/":
            data = data.replace(b" " + self.factory.path, b" /", 1)
        if REQUEST_LINE.match(data):
            refusal = self.factory.refuse(data)
            if refusal is not None:
                self.transport.write(b"HTTP/1.1 %b\r\nContent-Length: 0\r\nConnection: close\r\n\r\n" % refusal)
                self.peer.transport.loseConnection()
                return
            data = self.factory.change(data)
        if data.startswith(STREAM_LINE) and self.factory.streams != "pass":
            if self.factory.streams == "refuse":
                self.transport.write(REFUSAL)
            return
        super().dataReceived(data)

    def connectionMade(self) -> None:
        self.factory.connections.add(self)
        super().connectionMade()

    def connectionLost(self, reason: Any) -> None:
        self.factory.connections.discard(self)
        super().connectionLost(reason)


class Proxy(ProxyFactory):
    """``streams``: "pass", "hold" or "refuse" event streams."""

    noisy = False
    protocol = ProxyConnection

    path = b"/"
    """The path under which browsers reach the node."""

    def __init__(self, address: str, streams: str) -> None:
        host, _, port = address.partition(":")
        super().__init__(host, int(port))
        self.streams = streams
        self.refuse: Callable[[bytes], bytes | None] = lambda request: None
        """Returns the status, and perhaps headers, with which the proxy itself responds."""
        self.change: Callable[[bytes], bytes] = lambda request: request
        self.connections: set[ProxyConnection] = set()

    def mute(self, is_mute: bool) -> None:
        """Forward nothing from the node, as if it were frozen."""
        for connection in self.connections:
            transport = connection.peer.transport
            transport.stopReading() if is_mute else transport.startReading()

    def switch_to(self, port: int) -> None:
        """Abort all connections, and forward new ones to this port."""
        self.port = port
        for connection in list(self.connections):
            connection.transport.abortConnection()
