"""Examines a node's own certificates: when they expire, and whether others would accept them."""

from __future__ import annotations

from collections.abc import Callable
from contextlib import suppress
from datetime import UTC, datetime
from pathlib import Path

from attrs import frozen
from cryptography import x509
from cryptography.exceptions import InvalidSignature, UnsupportedAlgorithm
from OpenSSL import crypto
from service_identity import CertificateError, VerificationError
from service_identity.cryptography import verify_certificate_hostname, verify_certificate_ip_address

from minicloud.addresses import Address
from minicloud.peer.tls import certificate_names

_NO_CHECK_TIME = 0x200000
"""OpenSSL's ``X509_V_FLAG_NO_CHECK_TIME``."""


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
    def expires_at(self) -> float:
        """When the first of ``certificates`` expires, in Unix time."""
        return min(each.not_valid_after_utc for each in self.certificates).timestamp()

    @property
    def authority_expires_at(self) -> float | None:
        """When the CA that signed the chain expires; None if it is not in ``authorities``. Other CAs do not matter to this node."""
        issuers = [each for each in self.authorities if any(_has_issued(each, own) for own in self.certificates)]
        return max((each.not_valid_after_utc.timestamp() for each in issuers), default=None)

    def flaws(self, now: float, name: str, has_name: Callable[[x509.Certificate], bool]) -> set[str]:
        """Return why others would reject the certificate at that Unix time. Each text follows "the certificate"."""
        authority_expires_at = self.authority_expires_at
        checks = {
            "has expired": self.expires_at < now,
            "is not valid yet": self.certificates[0].not_valid_before_utc > datetime.fromtimestamp(now, UTC),
            "is signed by a CA that has expired": authority_expires_at is not None and authority_expires_at < now,
            "is not signed by a CA in the CA file": bool(self.authorities) and not self._is_trusted(),
            f"does not name {name}": not has_name(self.certificates[0]),
        }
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


def _has_issued(authority: x509.Certificate, certificate: x509.Certificate) -> bool:
    with suppress(ValueError, TypeError, InvalidSignature, UnsupportedAlgorithm):
        certificate.verify_directly_issued_by(authority)
        return True
    return False
