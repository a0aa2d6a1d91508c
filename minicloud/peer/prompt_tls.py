"""TLS that sends at once, as our plain connections do.

Twisted keeps what is written to a TLS connection until a timer fires, and then until the next poll. Both come after the leader has
synced its log. The followers would begin their syncs only then, and a lone write would wait for two syncs in a row.

This needs three inner names of Twisted:

- ``TLSMemoryBIOProtocol._flushSendBIO`` passes encrypted bytes to the TCP transport. We replace it.
- ``dataBuffer`` and ``_tempDataLen`` of the TCP transport tell whether it still holds earlier bytes.

If a version of Twisted lacks one of them, all bytes go through the TCP transport. That is slower, but right.
"""

from __future__ import annotations

import socket
from typing import Any

from OpenSSL.SSL import WantReadError
from twisted.internet import tcp
from twisted.protocols.tls import TLSMemoryBIOFactory, TLSMemoryBIOProtocol

_READ_BYTES = 32 * 1024
"""More than the longest TLS record. Twisted flushes after each record."""

_BUFFER_NAMES = ("dataBuffer", "_tempDataLen")


class PromptTls(TLSMemoryBIOProtocol):
    """Writes each TLS record directly to the socket, if it can. Otherwise it leaves the record to the TCP transport."""

    _socket: socket.socket | None = None
    """None if nothing may be sent directly."""

    def makeConnection(self, transport: Any) -> None:
        """Begin the handshake."""
        self._socket = _socket_of(transport)
        super().makeConnection(transport)  # type: ignore[no-untyped-call]

    def _flushSendBIO(self) -> None:
        try:
            record = self.getHandle().bio_read(_READ_BYTES)  # type: ignore[no-untyped-call]
        except WantReadError:
            return  # there is nothing to send
        transport: Any = self.transport
        # The last records stay with the transport. If the connection is aborted, it drops them: a close_notify would tell
        # the other side that it has got everything.
        if self._socket is not None and not (self.disconnecting or transport.dataBuffer or transport._tempDataLen):
            try:
                sent_bytes = self._socket.send(record)
            except OSError:
                sent_bytes = 0  # the socket is full or closed: the transport deals with that
            record = record[sent_bytes:]
        if record:
            transport.write(record)


def _socket_of(transport: object) -> socket.socket | None:
    """Return the socket of a TCP transport whose buffers we know. IOCP (Windows) and tests have other transports."""
    if isinstance(transport, tcp.Connection) and all(hasattr(transport, name) for name in _BUFFER_NAMES):
        handle: socket.socket = transport.getHandle()
        return handle
    return None


class PromptTlsFactory(TLSMemoryBIOFactory):
    """Wraps connections in PromptTls."""

    protocol = PromptTls
