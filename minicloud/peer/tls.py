"""Mutual TLS between peers.

The cluster's own CA issues a certificate for each node. The certificate lists the node id as a DNS name (subject alternative name,
RFC 5280, section 4.2.1.6). Both sides check the issuer and the node id, so node 3's key cannot be used to impersonate node 1.
Host names are not checked, because the acceptor cannot know the dialler's host name.
"""

from __future__ import annotations

from collections.abc import Callable
from contextlib import suppress
from pathlib import Path
from typing import TypeAlias

from attrs import frozen
from cryptography import x509
from cryptography.exceptions import UnsupportedAlgorithm
from cryptography.hazmat.primitives import serialization
from cryptography.hazmat.primitives.asymmetric import ec, ed448, ed25519, rsa
from OpenSSL import SSL, crypto
from twisted.internet.interfaces import IOpenSSLClientConnectionCreator, IOpenSSLServerConnectionCreator
from twisted.protocols.tls import TLSMemoryBIOProtocol
from zope.interface import implementer

from minicloud.common.trust import EXPIRED, NOT_YET_VALID, why_out_of_date

_Key: TypeAlias = rsa.RSAPrivateKey | ec.EllipticCurvePrivateKey | ed25519.Ed25519PrivateKey | ed448.Ed448PrivateKey

RECORD_TYPES = (b"\x15", b"\x16")
"""The first byte of an alert, and of a handshake (RFC 8446, section 5.1)."""

_SAME_ON_ALL = "Set tls.peer_cert, peer_key and peer_ca on all nodes, or on none"
ONLY_THEY_USE_TLS = f"it uses TLS between peers, and this node does not. {_SAME_ON_ALL}"

_NOT_TLS = ("wrong version number", "packet length too long", "record layer failure", "http request")
"""What OpenSSL says of plain text."""

_FLAWS = {
    NOT_YET_VALID: "is not valid yet",
    EXPIRED: "has expired",
    26: "lacks serverAuth or clientAuth in its extendedKeyUsage",
}
"""By OpenSSL's ``X509_V_ERR_…``."""


class _Untrusted(SSL.Error):
    """Why we refuse a certificate. OpenSSL's own error says only that we do. Twisted needs it in OpenSSL's form."""


class PeerTlsError(Exception):
    """A file for TLS between peers is missing or invalid. The message is one line that names the file."""


@frozen
class PeerTls:
    """Paths of the files, all in PEM."""

    certificate_file: str
    """This node's certificate, followed by any intermediate certificates between it and ``ca_file``."""
    key_file: str
    """Its private key, without a passphrase."""
    ca_file: str
    """The certificate of the cluster's CA. That CA must issue certificates only to members."""

    def load(self) -> SSL.Context:
        """Read the files.

        Raises:
            PeerTlsError: one of them cannot be used.
        """
        context = SSL.Context(SSL.TLS_METHOD)
        # Both sides are minicloud: older versions of TLS are not needed, and sessions are never resumed.
        context.set_min_proto_version(SSL.TLS1_3_VERSION)
        context.set_options(SSL.OP_NO_TICKET | SSL.OP_NO_COMPRESSION)
        context.set_session_cache_mode(SSL.SESS_CACHE_OFF)
        _load("certificate", self.certificate_file, context.use_certificate_chain_file)
        key = f"unencrypted private key of {self.certificate_file}"
        _load(key, self.key_file, lambda path: context.use_privatekey(_read_key(path)))
        _load(key, self.key_file, lambda _: context.check_privatekey())
        _load("CA certificate", self.ca_file, context.load_verify_locations)
        context.set_verify(SSL.VERIFY_PEER | SSL.VERIFY_FAIL_IF_NO_PEER_CERT, _as_openssl_says)
        return context


@implementer(IOpenSSLClientConnectionCreator, IOpenSSLServerConnectionCreator)
class PeerConnections:
    """Makes the TLS side of each connection, in both directions. Raises PeerTlsError if a file cannot be used."""

    def __init__(self, files: PeerTls) -> None:
        self.context = files.load()
        """Replace it when the files are renewed. Open connections keep the old one."""

    def clientConnectionForTLS(self, protocol: TLSMemoryBIOProtocol) -> SSL.Connection:
        """Return the TLS side of a connection that this node dialled."""
        return SSL.Connection(self.context, None)

    def serverConnectionForTLS(self, protocol: TLSMemoryBIOProtocol) -> SSL.Connection:
        """Return the TLS side of a connection that this node accepted."""
        return SSL.Connection(self.context, None)


def certificate_names(certificate: crypto.X509 | None) -> frozenset[str]:
    """Return the DNS names in the other side's certificate; empty without a certificate."""
    if certificate is None:
        return frozenset()
    try:
        extension = certificate.to_cryptography().extensions.get_extension_for_class(x509.SubjectAlternativeName)
    except (x509.ExtensionNotFound, x509.DuplicateExtension, ValueError):
        return frozenset()
    return frozenset(extension.value.get_values_for_type(x509.DNSName))


def _load(what: str, path: str, load: Callable[[str], object]) -> None:
    try:
        load(path)
    except (SSL.Error, OSError, ValueError, TypeError, UnsupportedAlgorithm) as error:
        raise PeerTlsError(
            f"{path}: expected the {what} for TLS between peers, in PEM ({tls_reason(error)})"
        ) from error


def tls_reason(error: Exception) -> str:
    """Return the reason of an error. OpenSSL's errors are lists of (library, function, reason)."""
    reasons = error.args[0] if error.args and isinstance(error.args[0], list) else []
    text = ", ".join(str(reason[-1]) for reason in reasons) or str(error) or type(error).__name__
    return " ".join(text.split())


def why_tls_failed(error: BaseException | None) -> str:
    """Return what is wrong with TLS between two nodes; empty if the connection has ended for another reason."""
    if isinstance(error, _Untrusted):
        return tls_reason(error)
    if not isinstance(error, SSL.Error) or isinstance(error, SSL.SysCallError | SSL.ZeroReturnError):
        return ""
    reason = tls_reason(error)
    if any(words in reason for words in _NOT_TLS):
        return f"this node uses TLS between peers, and it does not. {_SAME_ON_ALL}"
    if " alert " in reason:
        return f"it refuses this node's TLS certificate ({reason}). Check tls.peer_cert here, and tls.peer_ca there"
    return "" if "unexpected eof" in reason else f"TLS has failed ({reason})"


def _read_key(path: str) -> _Key:
    """Read a private key. OpenSSL's own function would ask for a passphrase on the terminal and block."""
    key = serialization.load_pem_private_key(Path(path).read_bytes(), password=None)
    if not isinstance(key, _Key):
        raise ValueError(f"{type(key).__name__} cannot be used for TLS")
    return key


def _as_openssl_says(connection: object, certificate: crypto.X509, error: int, depth: int, is_good: int) -> bool:
    if is_good:
        return True
    if error in (NOT_YET_VALID, EXPIRED):
        with suppress(ValueError, x509.InvalidVersion):  # OpenSSL is the more lenient of the two parsers.
            if reason := why_out_of_date(certificate.to_cryptography(), is_ca=depth > 0):
                raise _Untrusted([("", "", reason)])
    flaw = _FLAWS.get(error, "is not signed by a CA in this node's tls.peer_ca")
    raise _Untrusted([("", "", f"its TLS certificate{', or its CA,' if depth and error in _FLAWS else ''} {flaw}")])
