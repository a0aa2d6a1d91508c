"""TLS for the HTTP port, from PEM files."""

from __future__ import annotations

import ssl
from collections.abc import Callable
from functools import partial
from pathlib import Path

from attrs import define, field
from twisted.internet.interfaces import IProtocolFactory

from minicloud.common.errors import StartError
from minicloud.common.tls.connection import TlsFactory
from minicloud.common.tls.contexts import new_context, split_certificates
from minicloud.common.tls.files import (
    BAD_FILE,
    check_authority_pem,
    check_certificates,
    check_key,
    use_certificate,
    why_file_is_bad,
)
from minicloud.config import TlsSettings
from minicloud.service.tls.handshake_budget import HandshakeBudget


@define(eq=False)
class HttpsConnections:
    # The owner replaces the context when the certificate files are renewed. Open connections keep
    # their old one.
    context: ssl.SSLContext
    budget: HandshakeBudget = field(factory=HandshakeBudget)

    def wrap(self, factory: IProtocolFactory) -> TlsFactory:
        return TlsFactory(factory, lambda: self.context, self.budget.spending)


def server_tls(tls: TlsSettings) -> HttpsConnections | None:
    """Return None for plain HTTP. Raises StartError if a file is invalid."""
    if tls.cert is None or tls.key is None:
        return None
    _load("cert", "certificates in PEM", tls.cert, check_certificates)
    _load("key", "a private key in PEM without a passphrase", tls.key, check_key)
    context = new_context(is_server=True)
    own_key = f"the private key of the certificate in {tls.cert}"
    _load("key", own_key, tls.key, partial(use_certificate, context, str(tls.cert)))
    return HttpsConnections(context)


def authority_pem(tls: TlsSettings) -> bytes:
    """Return the CA certificates for HTTPS requests to other members; empty to use the system's.

    Raises StartError if the file is invalid.
    """
    return read_authority("tls.ca", tls.ca)


def read_authority(setting: str, path: Path | None) -> bytes:
    """Like :func:`authority_pem`, for the file in any setting."""
    if path is None:
        return b""
    try:
        pem = path.read_bytes()
    except OSError:
        pem = b""
    if not split_certificates(pem):
        raise StartError(f"{setting}: expected certificates in PEM, but cannot read any from {path}")
    try:
        check_authority_pem(pem)
    except BAD_FILE as error:
        raise StartError(
            f"{setting}: expected whole certificates in PEM, but cannot use {path} ({why_file_is_bad(error)})"
        ) from None
    return pem


def _load(key: str, expected: str, path: Path, load: Callable[[str], object]) -> None:
    try:
        load(str(path))
    except BAD_FILE as error:
        raise StartError(f"tls.{key}: expected {expected}, but cannot use {path} ({why_file_is_bad(error)})") from None
