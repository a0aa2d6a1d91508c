"""The other side of a connection. It blocks, and uses pyOpenSSL, which can also renegotiate."""

from __future__ import annotations

import select
import socket
from contextlib import suppress
from pathlib import Path

from OpenSSL import SSL

from tests.releases.tls.setups import Leaf, Setup, write_files

REQUEST = b"GET / HTTP/1.1\r\n\r\n"
RESPONSE = b"HTTP/1.1 200 OK\r\nContent-Length: 2\r\nConnection: close\r\n\r\n{}"

_VERSIONS = {
    "1.0": SSL.TLS1_VERSION,
    "1.1": SSL.TLS1_1_VERSION,
    "1.2": SSL.TLS1_2_VERSION,
    "1.3": SSL.TLS1_3_VERSION,
}


class OtherSide:
    """Offers only what the set-up says, however weak that is. So each refusal is minicloud's."""

    def __init__(self, folder: Path, setup: Setup) -> None:
        self._renegotiates = setup.renegotiates
        context = SSL.Context(SSL.TLS_METHOD)
        context.set_min_proto_version(_VERSIONS[setup.version])
        context.set_max_proto_version(_VERSIONS[setup.version])
        context.set_cipher_list(f"{setup.ciphers}:@SECLEVEL=0".encode())
        if setup.suites:
            context.set_tls13_ciphersuites(setup.suites.encode())
        if setup.curve:
            context.set_tmp_ecdh(setup.curve)
        files = write_files(folder, Setup(own=setup.other or Leaf()))
        if setup.other is not None:
            context.use_certificate_chain_file(files.cert)
            context.use_privatekey_file(files.key)
        context.load_verify_locations(files.ca)
        context.set_verify(SSL.VERIFY_PEER)
        context.set_session_id(b"other side")
        self._context = context

    def ask(self, port: int) -> str:
        """Send a request. Return why that fails, or "" after the response."""
        with socket.create_connection(("127.0.0.1", port)) as plain:
            connection = SSL.Connection(self._context, plain)
            connection.set_connect_state()
            try:
                connection.do_handshake()
                self._renegotiate(connection)
                connection.sendall(REQUEST)
                assert connection.recv(1000) == RESPONSE
            except SSL.Error as error:
                return repr(error)
        return ""

    def respond(self, listener: socket.socket) -> None:
        """Accept one connection, and respond to its request."""
        plain, _ = listener.accept()
        with plain, suppress(SSL.Error):
            connection = SSL.Connection(self._context, plain)
            connection.set_accept_state()
            connection.recv(10_000)
            self._renegotiate(connection)
            connection.sendall(RESPONSE)
            connection.recv(1)  # waits for the end

    def _renegotiate(self, connection: SSL.Connection) -> None:
        if not self._renegotiates:
            return
        connection.renegotiate()
        connection.do_handshake()
        # A server has only asked for the handshake so far. Reading carries it out.
        connection.setblocking(False)
        while connection.renegotiate_pending():
            select.select([connection], [], [])
            with suppress(SSL.WantReadError):
                connection.recv(1)
        connection.setblocking(True)
