"""Examines a node's own certificates: when they expire, and whether clients and peers accept them.

A *flaw* is a reason why a client or peer would reject a certificate. A *chain* is a certificate
together with its intermediate certificates.
"""

from __future__ import annotations

import re
import warnings
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import suppress
from datetime import UTC, datetime
from ipaddress import ip_address
from pathlib import Path
from typing import TypeVar

from attrs import frozen
from cryptography import x509
from cryptography.exceptions import InvalidSignature, UnsupportedAlgorithm
from cryptography.hazmat.primitives.serialization import Encoding
from cryptography.utils import CryptographyDeprecationWarning
from cryptography.x509.oid import ExtendedKeyUsageOID
from OpenSSL import crypto

from minicloud.common.addresses import Address
from minicloud.common.limits import CERTIFICATE_WARNING_S
from minicloud.common.tls.contexts import split_certificates
from minicloud.common.tls.dates import date_flaw
from minicloud.peer.tls import certificate_names

_NO_CHECK_TIME = 0x200000  # OpenSSL's ``X509_V_FLAG_NO_CHECK_TIME``.

# As in OpenSSL, ``*`` stands for the whole first label, and at least two labels must follow.
_WILDCARD_NAME = re.compile(r"\*(\.[a-z0-9-]+){2,}")

# The expiry warnings begin when this share of a certificate's lifetime is left. Automatic renewal
# tools have renewed the certificate by then. The warnings begin at most CERTIFICATE_WARNING_S
# before it expires.
WARNING_SHARE = 1 / 3

_Extension = TypeVar("_Extension", bound=x509.ExtensionType)

# The kind of a flaw. Unlike the message, it contains no date, so it tells whether two certificates
# have the same flaw.
Flaw = str

EXPIRED: Flaw = "expired"
NOT_VALID_YET: Flaw = "not valid yet"
WRONG_NAME: Flaw = "wrong name"

Usages = Mapping[str, x509.ObjectIdentifier]  # Extended key usages, by their names in messages.

FOR_HTTPS = {"serverAuth": ExtendedKeyUsageOID.SERVER_AUTH}

# A peer certificate needs both usages, because a node both accepts connections from its peers and
# connects to them.
FOR_PEERS = FOR_HTTPS | {"clientAuth": ExtendedKeyUsageOID.CLIENT_AUTH}


@frozen
class CertificateExpiry:
    """When a group of certificates expires, and when to start warning, in Unix time."""

    at: float
    warn_at: float

    @classmethod
    def of(cls, certificates: Sequence[x509.Certificate]) -> CertificateExpiry:
        """Return the earliest expiry of these certificates, and when the first warning is due."""
        ends = []
        warning_times = []
        for certificate in certificates:
            end = certificate.not_valid_after_utc.timestamp()
            lifetime_s = end - certificate.not_valid_before_utc.timestamp()
            ends.append(end)
            warning_times.append(end - min(CERTIFICATE_WARNING_S, lifetime_s * WARNING_SHARE))
        return cls(at=min(ends), warn_at=min(warning_times))


@frozen
class Chain:
    """A node's certificate with its intermediates, and the CAs that the node trusts."""

    certificates: list[x509.Certificate]
    authorities: list[x509.Certificate]  # The CAs that ``cryptography`` can parse, for checking dates and usages.
    authority_pems: list[bytes]  # all certificates of the CA file, for OpenSSL; empty for the system's CAs

    @classmethod
    def read(cls, certificate_file: Path, ca_file: Path | None) -> Chain:
        """Raises OSError or ValueError."""
        certificates = x509.load_pem_x509_certificates(certificate_file.read_bytes())
        authority_pems = [] if ca_file is None else split_certificates(ca_file.read_bytes())
        return cls(certificates, _parse_authorities(authority_pems), authority_pems)

    @property
    def expiry(self) -> CertificateExpiry:
        return CertificateExpiry.of(self.certificates)

    @property
    def authority_expiry(self) -> CertificateExpiry | None:
        """None if the CA that signed the chain is not in ``authorities``.

        The other CAs in the file are ignored, because this node's certificate does not depend on
        them.
        """
        return CertificateExpiry.of(issuer) if (issuer := self._issuer()) else None

    def _issuer(self) -> list[x509.Certificate]:
        """Return a list with the latest-expiring certificate of the CA that signed the chain.

        The list is empty if that CA is not in ``authorities``.
        """
        issuers = [each for each in self.authorities if any(_has_issued(each, own) for own in self.certificates)]
        return sorted(issuers, key=lambda each: each.not_valid_after_utc)[-1:]

    def flaws(
        self, now: float, name: str, has_name: Callable[[x509.Certificate], bool], usages: Usages
    ) -> dict[Flaw, str]:
        """Return why a client or peer would reject the certificate at the Unix time ``now``.

        Each text completes a sentence that begins with "the certificate".
        """
        moment = datetime.fromtimestamp(now, UTC)
        own = self.certificates[0]
        found: dict[Flaw, str] = {}
        for certificate in self.certificates:
            if certificate.not_valid_after_utc < moment:
                found.setdefault(EXPIRED, date_flaw(certificate, moment))
        if moment < own.not_valid_before_utc:
            found[NOT_VALID_YET] = date_flaw(own, moment)
        for issuer in self._issuer():
            if issuer.not_valid_after_utc < moment:
                found["expired CA"] = f"is signed by a CA that {date_flaw(issuer, moment)}"
        if self.authority_pems and not self._is_trusted():
            found["unknown CA"] = "is not signed by a CA in the CA file"
        if not has_name(own):
            found[WRONG_NAME] = f"does not name {name}"
        return found | {text: text for text in self._missing_usages(usages)}

    def _missing_usages(self, usages: Usages) -> Iterator[str]:
        own = self.certificates[0]
        signers = [*self.certificates[1:], *self._issuer()]
        for word, usage in usages.items():
            if not _allows(own, usage):
                yield f"lacks {word} in its extendedKeyUsage"
            if not all(_allows(signer, usage) for signer in signers):
                yield f"is signed by a CA whose extendedKeyUsage lacks {word}"
        key_usage = _extension(own, x509.KeyUsage)
        if key_usage is not None and not key_usage.digital_signature:
            yield "lacks digitalSignature in its keyUsage"

    def _is_trusted(self) -> bool:
        """Return whether the chain leads to a CA in the CA file. That CA need not be a root CA."""
        store = crypto.X509Store()
        store.set_flags(_NO_CHECK_TIME | crypto.X509StoreFlags.PARTIAL_CHAIN)
        own, *intermediates = map(crypto.X509.from_cryptography, self.certificates)
        is_self_signed = self.certificates[0].subject == self.certificates[0].issuer
        for pem in self.authority_pems:
            with suppress(crypto.Error):
                authority = crypto.load_certificate(crypto.FILETYPE_PEM, pem)
                # Do not count the node's own certificate as a CA, unless it is self-signed. A CA
                # file with only that certificate would pass this check, but would trust no other
                # node.
                if is_self_signed or authority.digest("sha256") != own.digest("sha256"):
                    store.add_cert(authority)
        try:
            crypto.X509StoreContext(store, own, intermediates).verify_certificate()
        except crypto.X509StoreContextError:
            return False
        return True


def names_node(node_id: str, certificate: x509.Certificate) -> bool:
    """Return whether peers accept the certificate for that node."""
    return node_id in certificate_names(certificate.public_bytes(Encoding.DER))


def names_host(address: Address, certificate: x509.Certificate) -> bool:
    """Like HTTPS clients, we match each name in the certificate separately.

    So one malformed name does not keep the other names from matching.
    """
    names = _extension(certificate, x509.SubjectAlternativeName)
    if names is None:
        return False
    if address.is_ip:
        without_zone = address.host.partition("%")[0]
        return ip_address(without_zone) in names.get_values_for_type(x509.IPAddress)
    return any(_matches_host(name.lower(), address.host.lower()) for name in names.get_values_for_type(x509.DNSName))


def _matches_host(name: str, host: str) -> bool:
    """``name`` and ``host`` are in lower case."""
    without_dot = host.removesuffix(".")
    if _WILDCARD_NAME.fullmatch(name):
        return without_dot.partition(".")[2] == name.removeprefix("*.")
    return name in (host, without_dot)


def _parse_authorities(pems: Sequence[bytes]) -> list[x509.Certificate]:
    """Skip what ``cryptography`` cannot parse.

    Some public CAs have the serial number 0. OpenSSL accepts them, but ``cryptography`` warns that
    it will refuse them in a future version.
    """
    parsed = []
    with warnings.catch_warnings(action="ignore", category=CryptographyDeprecationWarning):
        for pem in pems:
            with suppress(ValueError, x509.InvalidVersion):
                parsed.append(x509.load_pem_x509_certificate(pem))
    return parsed


def _extension(certificate: x509.Certificate, kind: type[_Extension]) -> _Extension | None:
    with suppress(x509.ExtensionNotFound, x509.DuplicateExtension, x509.UnsupportedGeneralNameType, ValueError):
        return certificate.extensions.get_extension_for_class(kind).value
    return None


def _allows(certificate: x509.Certificate, usage: x509.ObjectIdentifier) -> bool:
    """Without extendedKeyUsage, all usages are allowed.

    With it, the usage must be listed: OpenSSL does not accept ``anyExtendedKeyUsage`` in its place.
    """
    allowed = _extension(certificate, x509.ExtendedKeyUsage)
    return allowed is None or usage in allowed


def _has_issued(authority: x509.Certificate, certificate: x509.Certificate) -> bool:
    with suppress(ValueError, TypeError, InvalidSignature, UnsupportedAlgorithm):
        certificate.verify_directly_issued_by(authority)
        return True
    return False
