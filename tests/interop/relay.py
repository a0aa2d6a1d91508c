"""A network between a tool and its node that a test can cut."""

from __future__ import annotations

import contextlib
import select
import socket
import socketserver
import threading
from collections.abc import Callable

from tests.support.ports import free_ports


class Relay(socketserver.ThreadingTCPServer):
    """Passes connections on to a port of this machine. While it is cut, it drops all bytes without a sign."""

    daemon_threads = True
    allow_reuse_address = True

    def __init__(self, target_port: int) -> None:
        (self.port,) = free_ports(1)
        self.is_cut = False
        self.before_request: Callable[[bytes], object] = len
        """Called with the bytes from the tool, before they are passed on."""
        self._target = ("127.0.0.1", target_port)
        super().__init__(("127.0.0.1", self.port), socketserver.BaseRequestHandler)
        threading.Thread(target=self.serve_forever, daemon=True).start()

    def finish_request(self, request: socket.socket, client_address: object) -> None:
        with contextlib.suppress(OSError), socket.create_connection(self._target) as node:
            other = {request: node, node: request}
            while True:
                for source in select.select(list(other), [], [])[0]:
                    if not (data := source.recv(65536)):
                        return
                    if source is request:
                        self.before_request(data)
                    if not self.is_cut:
                        other[source].sendall(data)

    def __exit__(self, *_: object) -> None:
        self.shutdown()
        self.server_close()
