"""Chooses which waiting client of the HTTPS port gets the next handshake.

After a pause, more clients may connect than the node can shake hands with. The system's backlog is
first in, first out, so each handshake would go to a client that has timed out, or is about to. That
client would connect again, and the overload would never end. Two rules end it:

- A client that has left gets no handshake. No request is lost, because a TLS client cannot send
  one before its handshake. A plain HTTP client can: it may half-close while it is in the backlog.
- While the wait is long, every other handshake goes to the newest client, which still has time to
  use its connection. The rest go to the oldest client, so that none starves.
"""

from __future__ import annotations

import errno
import socket
import sys
from collections import deque
from collections.abc import Callable
from contextlib import suppress
from typing import Any, NamedTuple

from twisted.internet.interfaces import IDelayedCall, IReactorTime

LONG_WAIT_S = 0.25  # Clients are served in order until one has waited this long. Usual timeouts are much longer.

# Limit on the waiting clients, and on those that one ``accept`` skips. Taking or skipping this many
# takes about 10 ms. Further clients stay in the system's backlog.
MAX_WAITING = 1024

_TCP_ESTABLISHED = b"\x01"  # The first byte of Linux's ``tcp_info`` for a connection that neither side has closed.


class _WaitingClient(NamedTuple):
    connection: socket.socket
    address: Any
    since_s: float


class TlsBacklog:
    """Takes the place of the listening socket in a Twisted ``port``.

    Each waiting client needs a file descriptor, so no more than ``free_connections()`` wait here.
    """

    def __init__(self, reactor: IReactorTime, port: Any, free_connections: Callable[[], int]) -> None:
        self._reactor = reactor
        self._free_connections = free_connections
        self._listener: socket.socket = port.socket
        self._accept_some: Callable[[], None] = port.doRead
        self._waiting: deque[_WaitingClient] = deque()
        self._served_newest = False
        self._next_turn: IDelayedCall | None = None
        port.socket = self
        port.doRead = self._on_readable

    def _on_readable(self) -> None:
        if self._next_turn is None:
            self._serve_some()

    def _serve_some(self) -> None:
        self._accept_some()
        # The clients that wait here no longer make the listening socket readable.
        self._next_turn = self._reactor.callLater(0, self._serve_some) if self._waiting else None

    def serve_all(self) -> None:
        """Give all waiting clients to the port, which is about to close."""
        for _ in range(MAX_WAITING):
            self._accept_some()
            if not self._waiting:
                return

    # The socket's interface, which the port calls

    def __getattr__(self, name: str) -> Any:
        return getattr(self._listener, name)

    def accept(self) -> tuple[socket.socket, Any]:
        """Return the next client to serve. Raises OSError, as a non-blocking socket does."""
        for _ in range(MAX_WAITING):
            self._take_new_clients()
            is_wait_long = self._reactor.seconds() - self._waiting[0].since_s >= LONG_WAIT_S
            serves_newest = is_wait_long and not self._served_newest
            client = self._waiting.pop() if serves_newest else self._waiting.popleft()
            if not _has_left(client.connection):
                self._served_newest = serves_newest
                return client.connection, client.address
            client.connection.close()
        raise BlockingIOError(errno.EWOULDBLOCK, "all clients have left")

    def _take_new_clients(self) -> None:
        """Move clients here from the system's backlog. Raises OSError if no client is waiting."""
        # A full server still takes one client, because it can close an idle connection for it.
        limit = max(1, min(MAX_WAITING, self._free_connections()))
        try:
            while len(self._waiting) < limit:
                connection, address = self._listener.accept()
                self._waiting.append(_WaitingClient(connection, address, self._reactor.seconds()))
        except OSError:
            if not self._waiting:
                raise

    def close(self) -> None:
        """Close the listening socket, and the connections of the waiting clients."""
        if self._next_turn is not None:
            self._next_turn.cancel()
            self._next_turn = None
        while self._waiting:
            self._waiting.pop().connection.close()
        self._listener.close()


def _has_left(client: socket.socket) -> bool:
    """Return whether a client has closed or reset its connection. We can see that only on Linux."""
    if sys.platform == "linux":
        with suppress(OSError):  # A sandbox may not support this option.
            return client.getsockopt(socket.IPPROTO_TCP, socket.TCP_INFO, 1) != _TCP_ESTABLISHED
    return False
