"""Writes directly to a socket, without waiting for the reactor.

Twisted's TCP transport buffers a write until the reactor's next iteration. On a Raft leader, that
iteration comes only after the leader has synced its log to disk. The followers would get the new
entries, and begin their own syncs, only then. A client's write would thus wait for two syncs in a
row. Sending immediately lets the leader and the followers sync in parallel.
"""

from __future__ import annotations

import socket
from typing import Any

from twisted.internet.interfaces import IPullProducer, IPushProducer, ISystemHandle
from zope.interface import implementer


def plain_socket(transport: object) -> socket.socket | None:
    """Return None if the transport has no plain socket, as with TLS, or if it is blocking."""
    handle = transport.getHandle() if ISystemHandle.providedBy(transport) else None
    return handle if isinstance(handle, socket.socket) and handle.gettimeout() == 0 else None


@implementer(IPullProducer)
class DirectWriter:
    """Replaces the writing side of a TCP transport.

    If the socket is full, the unsent bytes and all later writes go to the transport as a backlog.
    This object then registers as the transport's pull producer, so that the transport tells it when
    the backlog has been sent.
    """

    def __init__(self, tcp: Any, own_socket: socket.socket) -> None:
        self._tcp = tcp
        self._socket = own_socket
        self._backlog_bytes = 0
        self._producer: IPushProducer | None = None
        self._is_producer_paused = False

    def write(self, data: bytes) -> None:
        """Send data at once if possible. If there is a backlog, append the data to it."""
        if not self._backlog_bytes:
            try:
                sent_bytes = self._socket.send(data)
            except OSError:
                sent_bytes = 0  # the socket is full or closed: the transport deals with that
            if sent_bytes == len(data):
                return
            data = data[sent_bytes:]
            self._tcp.registerProducer(self, streaming=False)
        self._backlog_bytes += len(data)
        self._tcp.write(data)
        if self._producer is not None and self._backlog_bytes > self._tcp.bufferSize:
            self._is_producer_paused = True
            self._producer.pauseProducing()

    def registerProducer(self, producer: IPushProducer, streaming: bool) -> None:
        """Pause ``producer`` while the backlog is large, as the transport would."""
        self._producer = producer

    def unregisterProducer(self) -> None:
        self._producer = None
        self._is_producer_paused = False

    def resumeProducing(self) -> None:
        """Go back to direct writes. The transport calls this when it has sent the backlog."""
        if not self._backlog_bytes:
            return  # The transport also calls a pull producer when it is registered.
        self._backlog_bytes = 0
        self._tcp.unregisterProducer()
        if self._producer is not None and self._is_producer_paused:
            self._is_producer_paused = False
            self._producer.resumeProducing()

    def stopProducing(self) -> None:
        producer = self._producer
        self.unregisterProducer()
        if producer is not None:
            producer.stopProducing()
