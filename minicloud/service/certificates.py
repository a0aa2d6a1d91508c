"""Examines a node's own certificates: when they expire, and whether others would accept them."""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from datetime import UTC, datetime
from pathlib import Path
from typing import TypeVar

from attrs import frozen
from cryptography import x509
from cryptography.exceptions import InvalidSignature, UnsupportedAlgorithm
from cryptography.x509.oid import ExtendedKeyUsageOID
from OpenSSL import crypto
from service_identity import CertificateError, VerificationError
from service_identity.cryptography import verify_certificate_hostname, verify_certificate_ip_address

from minicloud.addresses import Address
from minicloud.limits import CERTIFICATE_WARNING_S
from minicloud.peer.tls import certificate_names

_NO_CHECK_TIME = 0x200000
"""OpenSSL's ``X509_V_FLAG_NO_CHECK_TIME``."""

WARNING_SHARE = 1 / 3
"""The warnings begin when this share of a certificate's lifetime is left, if that is less than CERTIFICATE_WARNING_S. Tools that
renew certificates do so by then."""

_Extension = TypeVar("_Extension", bound=x509.ExtensionType)

Usages = Mapping[str, x509.ObjectIdentifier]

FOR_HTTPS = {"serverAuth": ExtendedKeyUsageOID.SERVER_AUTH}
FOR_PEERS = FOR_HTTPS | {"clientAuth": ExtendedKeyUsageOID.CLIENT_AUTH}
"""The usages that a certificate needs. A node both accepts and dials peer links."""


@frozen
class CertificateExpiry:
    """The end of some certificates, in Unix time."""

    at: float
    warn_at: float

    @classmethod
    def of(cls, certificates: Sequence[x509.Certificate]) -> CertificateExpiry:
        """Return when the first one expires, and when the first warning is due."""
        spans = [(each.not_valid_before_utc.timestamp(), each.not_valid_after_utc.timestamp()) for each in certificates]
        warnings = (end - min(CERTIFICATE_WARNING_S, (end - start) * WARNING_SHARE) for start, end in spans)
        return cls(min(end for _, end in spans), min(warnings))


@frozen
class Chain:
    """A node's certificate with its intermediates, and the CAs that the node trusts."""

    certificates: list[x509.Certificate]
    authorities: list[x509.Certificate]
    """Empty if the system's own list applies."""

    @classmethod
    def read(cls, certificate_file: Path, ca_file: Path | None) -> Chain:
        """Read the files. Raises OSError or ValueError."""
        authorities = [] if ca_file is None else x509.load_pem_x509_certificates(ca_file.read_bytes())
        return cls(x509.load_pem_x509_certificates(certificate_file.read_bytes()), authorities)

    @property
    def expiry(self) -> CertificateExpiry:
        """The end of ``certificates``."""
        return CertificateExpiry.of(self.certificates)

    @property
    def authority_expiry(self) -> CertificateExpiry | None:
        """When the CA that signed the chain expires; None if it is not in ``authorities``. Other CAs do not matter to this node."""
        return CertificateExpiry.of(issuer) if (issuer := self._issuer()) else None

    def _issuer(self) -> list[x509.Certificate]:
        """Return the newest certificate of the CA that signed the chain, or none."""
        issuers = [each for each in self.authorities if any(_has_issued(each, own) for own in self.certificates)]
        return sorted(issuers, key=lambda each: each.not_valid_after_utc)[-1:]

    def flaws(self, now: float, name: str, has_name: Callable[[x509.Certificate], bool], usages: Usages) -> set[str]:
        """Return why others would reject the certificate at that Unix time. Each text follows "the certificate"."""
        authority = self.authority_expiry
        checks = {
            "has expired": self.expiry.at < now,
            "is not valid yet": self.certificates[0].not_valid_before_utc > datetime.fromtimestamp(now, UTC),
            "is signed by a CA that has expired": authority is not None and authority.at < now,
            "is not signed by a CA in the CA file": bool(self.authorities) and not self._is_trusted(),
            f"does not name {name}": not has_name(self.certificates[0]),
        }
        own, *signers = *self.certificates, *self._issuer()
        for word, usage in usages.items():
            checks[f"lacks {word} in its extendedKeyUsage"] = not _allows(own, usage)
            checks[f"is signed by a CA whose extendedKeyUsage lacks {word}"] = not all(
                _allows(each, usage) for each in signers
            )
        key_usage = _extension(own, x509.KeyUsage)
        checks["lacks digitalSignature in its keyUsage"] = key_usage is not None and not key_usage.digital_signature
        return {flaw for flaw, applies in checks.items() if applies}

    def _is_trusted(self) -> bool:
        store = crypto.X509Store()
        store.set_flags(_NO_CHECK_TIME)
        for authority in self.authorities:
            store.add_cert(crypto.X509.from_cryptography(authority))
        own, *intermediates = map(crypto.X509.from_cryptography, self.certificates)
        try:
            crypto.X509StoreContext(store, own, intermediates).verify_certificate()
        except crypto.X509StoreContextError:
            return False
        return True


def names_node(node_id: str, certificate: x509.Certificate) -> bool:
    """Return whether peers accept the certificate for that node."""
    return node_id in certificate_names(crypto.X509.from_cryptography(certificate))


def names_host(address: Address, certificate: x509.Certificate) -> bool:
    """Return whether HTTPS clients accept the certificate at that address."""
    verify = verify_certificate_ip_address if address.is_ip else verify_certificate_hostname
    with suppress(CertificateError, VerificationError, ValueError, x509.DuplicateExtension):
        verify(certificate, address.host)
        return True
    return False


def _extension(certificate: x509.Certificate, kind: type[_Extension]) -> _Extension | None:
    with suppress(x509.ExtensionNotFound, x509.DuplicateExtension, ValueError):
        return certificate.extensions.get_extension_for_class(kind).value
    return None


def _allows(certificate: x509.Certificate, usage: x509.ObjectIdentifier) -> bool:
    """Without the extension, all usages are allowed. With it, OpenSSL takes ``anyExtendedKeyUsage`` for none of them."""
    allowed = _extension(certificate, x509.ExtendedKeyUsage)
    return allowed is None or usage in allowed


def _has_issued(authority: x509.Certificate, certificate: x509.Certificate) -> bool:
    with suppress(ValueError, TypeError, InvalidSignature, UnsupportedAlgorithm):
        certificate.verify_directly_issued_by(authority)
        return True
    return False
