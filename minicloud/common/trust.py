"""Which certificate authorities (CAs) HTTPS clients trust by default, and how to say that a certificate is out of date.

Links between peers never use the default CAs.
"""

from __future__ import annotations

import os
import ssl
import sys
from datetime import UTC, datetime
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from cryptography import x509

NOT_YET_VALID = 9
"""OpenSSL's ``X509_V_ERR_CERT_NOT_YET_VALID``."""

EXPIRED = 10
"""OpenSSL's ``X509_V_ERR_CERT_HAS_EXPIRED``."""


def openssl_finds_authorities() -> bool:
    """Return whether OpenSSL's default paths lead to the authorities. Windows and macOS keep theirs elsewhere."""
    return sys.platform not in ("win32", "darwin") or any(map(os.environ.get, ("SSL_CERT_FILE", "SSL_CERT_DIR")))


def system_context() -> ssl.SSLContext:
    """Return a context that trusts public certificates, and those that the system is set up to trust.

    Python does not read the keychain of macOS. It reads the store of Windows, but that gets a public authority only once a
    program of the system has needed it. So Mozilla's list is added on both.
    """
    context = ssl.create_default_context()
    if not openssl_finds_authorities():
        context.load_verify_locations(public_authorities())
    return context


def public_authorities() -> str:
    """Return the path of Mozilla's list of CAs."""
    import certifi

    return certifi.where()


def shown_date(moment: datetime) -> str:
    """Return a date of a certificate, as all messages show it."""
    return f"{moment.astimezone(UTC):%Y-%m-%d %H:%M} UTC"


def date_flaw(certificate: x509.Certificate, now: datetime) -> str:
    """Return why a certificate is not valid at that time, in words that follow "the certificate". Return "" if it is valid."""
    if certificate.not_valid_after_utc < now:
        return f"has expired on {shown_date(certificate.not_valid_after_utc)}"
    if now < certificate.not_valid_before_utc:
        return f"is not valid yet, but only from {shown_date(certificate.not_valid_before_utc)}"
    return ""


def why_out_of_date(certificate: x509.Certificate, *, is_ca: bool) -> str:
    """Return why the other side of a connection is refused, and what to do. Return "" if the certificate's dates are right.

    ``is_ca``: the certificate is not that side's own, but one that has signed it.
    """
    now = datetime.now(UTC)
    flaw = date_flaw(certificate, now)
    if not flaw:
        return ""
    subject = "the CA of its TLS certificate" if is_ca else "its TLS certificate"
    if now < certificate.not_valid_before_utc:
        remedy = "check the clocks of this machine, and of the one that made it"
    elif is_ca:
        remedy = "change the CA"
    else:
        remedy = "renew it, as with cloudctl init --renew"
    return f"{subject} {flaw} ({remedy})"
