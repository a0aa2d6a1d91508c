"""Refuses two kinds of certificate that OpenSSL accepts with the settings in ``contexts``.

Whoever connects with one of those contexts calls ``check_peer`` before sending anything.
"""

from __future__ import annotations

import ssl
import sys
from typing import Any, TypeAlias

from minicloud.common.addresses import ip_version
from minicloud.common.tls.errors import HOST_MISMATCH, UNKNOWN_ISSUER, UntrustedCertificate

TlsObject: TypeAlias = ssl.SSLObject | ssl.SSLSocket


def check_peer(tls: TlsObject) -> None:
    """Raise UntrustedCertificate if we refuse the other side, although the handshake succeeded."""
    if _is_trusted_without_its_ca(tls):
        raise UntrustedCertificate(UNKNOWN_ISSUER)
    if _matches_only_by_common_name(tls):
        raise UntrustedCertificate(HOST_MISMATCH)


def verified_chain(tls: TlsObject) -> list[bytes]:
    """Return the other side's certificate and its signers in DER, also after a failed handshake."""
    if sys.version_info >= (3, 13):  # pragma: no cover (depends on the version of Python)
        return tls.get_verified_chain()
    # Python 3.11 and 3.12 have the same method, but only on an inner object.
    chain = tls._sslobj.get_verified_chain() or ()  # type: ignore[union-attr]
    return [ssl.PEM_cert_to_DER_cert(each.public_bytes()) for each in chain]


def _is_trusted_without_its_ca(tls: TlsObject) -> bool:
    """Return whether OpenSSL accepted the certificate only because the CA file has a copy of it.

    VERIFY_X509_PARTIAL_CHAIN lets a chain end in any certificate of that file. We require it to end
    in a CA, unless the certificate is self-signed.
    """
    counts = tls.context.cert_store_stats()
    if counts["x509"] == counts["x509_ca"]:  # The usual case: the file has only CAs.
        return False
    certificate: Any = tls.getpeercert()
    if certificate["subject"] == certificate["issuer"]:
        return False
    return verified_chain(tls)[-1] not in tls.context.get_ca_certs(binary_form=True)


def _matches_only_by_common_name(tls: TlsObject) -> bool:
    """Return whether OpenSSL matched the host with the common name, despite alternative names.

    OpenSSL does that if no alternative name is a DNS name, as in a certificate for an IP address.
    """
    host = tls.server_hostname
    if host is None or ip_version(host) is not None:
        return False
    certificate: Any = tls.getpeercert()
    kinds = {kind for kind, _ in certificate.get("subjectAltName", ())}
    return "DNS" not in kinds and bool(kinds & {"IP Address", "URI"})
