"""Rejects one kind of certificate that OpenSSL accepts with the settings in ``contexts``.

That is a certificate whose subject alternative names are IP addresses or URIs, and which matches
the host name only through its common name. Any code that connects with one of those contexts must
call ``check_peer`` after the handshake, before it sends anything.
"""

from __future__ import annotations

import ssl
import sys
from typing import Any, TypeAlias

from minicloud.common.addresses import ip_version
from minicloud.common.tls.errors import HOST_MISMATCH, UntrustedCertificate

TlsObject: TypeAlias = ssl.SSLObject | ssl.SSLSocket


def check_peer(tls: TlsObject) -> None:
    if _matches_only_by_common_name(tls):
        raise UntrustedCertificate(HOST_MISMATCH)


def verified_chain(tls: TlsObject) -> list[bytes]:
    """Return the other side's certificate and its signers in DER, also after a failed handshake."""
    if sys.version_info >= (3, 13):  # pragma: no cover (depends on the version of Python)
        return tls.get_verified_chain()
    # Python 3.11 and 3.12 have the same method, but only on an inner object.
    chain = tls._sslobj.get_verified_chain() or ()  # type: ignore[union-attr]  # noqa: SLF001 (see above)
    return [ssl.PEM_cert_to_DER_cert(each.public_bytes()) for each in chain]


def _matches_only_by_common_name(tls: TlsObject) -> bool:
    """OpenSSL may match the host with the common name, despite alternative names.

    It does so if none of those is a DNS name, as in a certificate for an IP address.
    """
    host = tls.server_hostname
    if host is None or ip_version(host) is not None:
        return False
    certificate: Any = tls.getpeercert()
    kinds = {kind for kind, _ in certificate.get("subjectAltName", ())}
    return "DNS" not in kinds and bool(kinds & {"IP Address", "URI"})
