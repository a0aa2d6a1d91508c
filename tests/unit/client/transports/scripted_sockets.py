"""A server on a real socket that sends exactly what a test says."""

import socket
import ssl
import threading
from collections.abc import Callable
from contextlib import suppress
from queue import Queue

TIMEOUT_S = 30.0

OK = b'HTTP/1.1 200 OK\r\nETag: "4"\r\nContent-Length: 5\r\n\r\nvalue'
CHUNKED = b'HTTP/1.1 200 OK\r\nETag: "4"\r\nTransfer-Encoding: chunked\r\n\r\n'
CLOSE = b""
"""In a script after a response, or instead of one: the server closes the connection."""


class ScriptedSocketServer:
    """Responds to each request with the next bytes of a script, as soon as it has the headers. It serves one connection at a time."""

    def __init__(self, script: list[bytes], tls: ssl.SSLContext | None) -> None:
        self._script = script
        self._tls = tls
        self._listening = socket.create_server(("127.0.0.1", 0))
        self.url = f"{'https' if tls else 'http'}://127.0.0.1:{self._listening.getsockname()[1]}"
        self.requests: list[bytes] = []
        self.connections = 0
        self.ended: Queue[None] = Queue()
        """Gets an item for each connection that has ended."""
        self.thread = threading.Thread(target=self._accept, daemon=True)
        self.thread.start()

    def _accept(self) -> None:
        with suppress(OSError):
            while self._script:
                connection, _ = self._listening.accept()
                self.connections += 1
                with suppress(OSError), connection:
                    self._serve(self._tls.wrap_socket(connection, server_side=True) if self._tls else connection)
                self.ended.put(None)

    def _serve(self, connection: socket.socket) -> None:
        with connection:
            while request := connection.recv(100_000):
                self.requests.append(request)
                if self._script and self._script[0] != CLOSE:
                    connection.sendall(self._script.pop(0))
                if self._script[:1] == [CLOSE]:
                    self._script.pop(0)
                    return

    def close(self) -> None:
        """Stop accepting. If a client is still connected, the thread ends when that client leaves."""
        # On Linux, closing the socket does not end accept(), but a shutdown does. Other systems
        # refuse the shutdown, and do not need it.
        with suppress(OSError):
            self._listening.shutdown(socket.SHUT_RDWR)
        self._listening.close()


Serve = Callable[..., ScriptedSocketServer]
