"""TLS for the HTTP port, from PEM files."""

from __future__ import annotations

from collections.abc import Callable
from pathlib import Path

from attrs import frozen
from cryptography import x509
from cryptography.hazmat.primitives import serialization
from OpenSSL import SSL
from twisted.internet.interfaces import IOpenSSLServerConnectionCreator
from twisted.protocols.tls import TLSMemoryBIOProtocol
from zope.interface import implementer

from minicloud.config import TlsSettings
from minicloud.peer.tls import tls_reason
from minicloud.service.errors import StartError


class _TlsConnection(SSL.Connection):
    """Accepts the end of the TCP connection as the end of the TLS session.

    Many clients disconnect without ending TLS. Without this class, each such disconnect would raise an error in Twisted
    and leave 80 kB in a reference cycle.
    """

    def recv(self, bufsiz: int, flags: int | None = None) -> bytes:
        try:
            return super().recv(bufsiz, flags)
        except SSL.SysCallError:
            raise SSL.ZeroReturnError from None


@implementer(IOpenSSLServerConnectionCreator)
@frozen(eq=False)
class HttpsConnections:
    """Makes the TLS side of each connection to the HTTP port."""

    context: SSL.Context

    def serverConnectionForTLS(self, tlsProtocol: TLSMemoryBIOProtocol) -> SSL.Connection:
        """Return the TLS side of a connection that was accepted."""
        return _TlsConnection(self.context, None)


def server_tls(tls: TlsSettings) -> HttpsConnections | None:
    """Return the factory for the server side of HTTPS connections; None for plain HTTP.

    Raises StartError if a file is invalid.
    """
    if tls.cert is None or tls.key is None:
        return None
    context = SSL.Context(SSL.TLS_SERVER_METHOD)
    context.set_min_proto_version(SSL.TLS1_2_VERSION)
    context.set_options(SSL.OP_NO_COMPRESSION)
    context.set_mode(SSL.MODE_RELEASE_BUFFERS)  # otherwise, each idle client would take 34 kB
    _load("cert", "certificates in PEM", tls.cert, context.use_certificate_chain_file)
    # Check this first, because OpenSSL would ask for a passphrase on the terminal and wait.
    _load("key", "a private key in PEM without a passphrase", tls.key, _parse_key)
    _load("key", f"the private key of the certificate in {tls.cert}", tls.key, context.use_privatekey_file)
    return HttpsConnections(context)


def authority_pem(tls: TlsSettings) -> bytes:
    """Return the CA certificates for HTTPS requests to other members; empty for the system's own list.

    Raises StartError if the file is invalid.
    """
    if tls.ca is None:
        return b""
    try:
        pem = tls.ca.read_bytes()
        x509.load_pem_x509_certificates(pem)
    except (OSError, ValueError):
        raise StartError(f"tls.ca: expected certificates in PEM, but cannot read any from {tls.ca}") from None
    return pem


def _load(key: str, expected: str, path: Path, load: Callable[[str], object]) -> None:
    try:
        load(str(path))
    except (SSL.Error, OSError, ValueError, TypeError) as error:
        raise StartError(f"tls.{key}: expected {expected}, but cannot use {path} ({tls_reason(error)})") from None


def _parse_key(path: str) -> object:
    return serialization.load_pem_private_key(Path(path).read_bytes(), None)
