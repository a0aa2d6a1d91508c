"""Polls all sockets of a port with our own epoll instance. The reactor watches only that instance.

This has two benefits. Dispatching an event costs less here than in the reactor. Also, one poll
returns at most about a thousand events, so control soon returns to the reactor. The reactor can
then serve the connections to other nodes in every iteration, however many clients are busy.
"""

from __future__ import annotations

import select as _select
import sys
from typing import Any

from twisted.internet.error import ConnectionDone, ConnectionLost
from twisted.internet.interfaces import IListeningPort, IProtocolFactory, IReadDescriptor
from twisted.internet.tcp import Port
from twisted.logger import Logger
from twisted.python.failure import Failure
from zope.interface import implementer

_log = Logger(namespace="minicloud.http.sockets")  # Users' log filters know this name.

select: Any = _select  # typed Any, because the type checker finds no select.epoll on Windows


def listen(reactor: Any, port: int, factory: IProtocolFactory, backlog: int, interface: str) -> IListeningPort:
    """Like ``reactor.listenTCP``, but faster on Linux. Raises CannotListenError."""
    if sys.platform != "linux":
        listening: IListeningPort = reactor.listenTCP(port, factory, backlog, interface)
        return listening
    own = Port(port, factory, backlog, interface, SocketPoller(reactor))
    own.startListening()
    return own


@implementer(IReadDescriptor)
class SocketPoller:
    """Acts as the reactor for a listening port and its connections."""

    def __init__(self, reactor: Any) -> None:
        self.callLater = reactor.callLater
        self._reactor = reactor
        self._epoll = select.epoll()
        self._watched: dict[int, tuple[Any, int]] = {}  # Maps a file descriptor to ``(socket, event mask)``.

    def addReader(self, socket: Any) -> None:
        self._watch(socket, select.EPOLLIN, 0)

    def removeReader(self, socket: Any) -> None:
        self._watch(socket, 0, select.EPOLLIN)

    def addWriter(self, socket: Any) -> None:
        self._watch(socket, select.EPOLLOUT, 0)

    def removeWriter(self, socket: Any) -> None:
        self._watch(socket, 0, select.EPOLLOUT)

    def _watch(self, socket: Any, added: int, removed: int) -> None:
        descriptor = socket.fileno()
        _, before = self._watched.get(descriptor, (None, 0))
        events = (before | added) & ~removed
        if events == before:
            return
        if not self._watched:
            self._reactor.addReader(self)
        if events:
            change = self._epoll.modify if before else self._epoll.register
            change(descriptor, events)
            self._watched[descriptor] = socket, events
        else:
            self._epoll.unregister(descriptor)
            del self._watched[descriptor]
        if not self._watched:
            self._reactor.removeReader(self)

    # For the reactor

    def fileno(self) -> int:
        """The epoll is readable when a socket has an event."""
        descriptor: int = self._epoll.fileno()
        return descriptor

    def logPrefix(self) -> str:
        return "http"

    def doRead(self) -> None:
        for descriptor, events in self._epoll.poll(0):
            socket, _ = self._watched.get(descriptor, (None, 0))
            if socket is None:
                continue  # it was closed after the poll
            error: BaseException | None = None
            try:
                if events & select.EPOLLIN:
                    error = socket.doRead()
                    if error is not None and isinstance(error, ConnectionDone):
                        self._end_reading(socket, error)
                        continue
                elif not events & select.EPOLLOUT:
                    error = ConnectionLost()
                if error is None and events & select.EPOLLOUT:
                    error = socket.doWrite()
            except Exception as bug:
                _log.failure("a bug in minicloud")
                error = bug
            if error is not None:
                try:
                    socket.connectionLost(Failure(error))
                except Exception:  # if this propagated, the reactor would close the port and all other connections
                    _log.failure("a bug in minicloud")

    def _end_reading(self, socket: Any, done: ConnectionDone) -> None:
        self.removeReader(socket)
        socket.readConnectionLost(Failure(done))

    def connectionLost(self, reason: Failure) -> None:
        """Close all sockets, because the reactor stops."""
        for socket, _ in list(self._watched.values()):
            socket.connectionLost(reason)
