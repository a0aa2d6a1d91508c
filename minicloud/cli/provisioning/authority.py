"""The certificate authority (CA) of ``cloudctl init``.

Strict verifiers, such as Python since 3.13, require everything that RFC 5280 asks for: both key
identifiers, a key usage, and critical basic constraints. Keys are on the curve P-256, the only kind
besides RSA that browsers and Windows accept.
"""

from __future__ import annotations

import ipaddress
import secrets
from collections.abc import Iterable
from datetime import datetime, timedelta

import idna
from attrs import frozen
from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.hazmat.primitives.asymmetric.types import CertificatePublicKeyTypes
from cryptography.x509.oid import ExtendedKeyUsageOID, NameOID

CA_LIFETIME = timedelta(days=3653)

# A certificate is valid from this long before its creation, in case another clock is behind.
BACKDATED = timedelta(hours=1)

FOR_HTTPS = x509.ExtendedKeyUsage([ExtendedKeyUsageOID.SERVER_AUTH])
FOR_PEERS = x509.ExtendedKeyUsage([ExtendedKeyUsageOID.SERVER_AUTH, ExtendedKeyUsageOID.CLIENT_AUTH])

_OTHER_KEY_USAGES = {
    "content_commitment": False,
    "key_encipherment": False,
    "data_encipherment": False,
    "key_agreement": False,
    "encipher_only": False,
    "decipher_only": False,
}
_SIGNS_HANDSHAKES = x509.KeyUsage(digital_signature=True, key_cert_sign=False, crl_sign=False, **_OTHER_KEY_USAGES)
_SIGNS_CERTIFICATES = x509.KeyUsage(digital_signature=False, key_cert_sign=True, crl_sign=True, **_OTHER_KEY_USAGES)


@frozen
class Authority:
    """A CA, which signs the nodes' certificates. No certificate outlasts the CA's own."""

    certificate: x509.Certificate
    key: ec.EllipticCurvePrivateKey

    @classmethod
    def create(cls, now: datetime) -> Authority:
        """The new CA's name is unique, so that one file can hold the CAs of several clusters."""
        key = new_key()
        name = f"minicloud CA {secrets.token_hex(4)}"
        builder = _builder(name, key.public_key(), now, now + CA_LIFETIME).issuer_name(_common_name(name))
        builder = builder.add_extension(x509.BasicConstraints(ca=True, path_length=0), critical=True)
        return cls(builder.add_extension(_SIGNS_CERTIFICATES, critical=True).sign(key, hashes.SHA256()), key)

    @classmethod
    def load(cls, certificate: x509.Certificate, key_pem: bytes) -> Authority:
        """Raises ValueError, or TypeError for a key with a passphrase."""
        key = serialization.load_pem_private_key(key_pem, None)
        if not isinstance(key, ec.EllipticCurvePrivateKey) or key.public_key() != certificate.public_key():
            raise ValueError("the key does not belong to the certificate")
        return cls(certificate, key)

    def has_signed(self, certificate: x509.Certificate) -> bool:
        return certificate.issuer == self.certificate.subject

    def sign(
        self,
        subject: str,
        key: CertificatePublicKeyTypes,
        names: Iterable[x509.GeneralName],
        usage: x509.ExtendedKeyUsage,
        now: datetime,
        lifetime: timedelta,
    ) -> x509.Certificate:
        # The backdating counts towards the lifetime, because verifiers limit the whole validity
        # period.
        until = min(now - BACKDATED + lifetime, self.certificate.not_valid_after_utc)
        return (
            _builder(subject, key, now, until)
            .issuer_name(self.certificate.subject)
            .add_extension(x509.AuthorityKeyIdentifier.from_issuer_public_key(self.key.public_key()), critical=False)
            .add_extension(x509.BasicConstraints(ca=False, path_length=None), critical=True)
            .add_extension(_SIGNS_HANDSHAKES, critical=True)
            .add_extension(usage, critical=False)
            .add_extension(x509.SubjectAlternativeName(dict.fromkeys(names)), critical=False)
            .sign(self.key, hashes.SHA256())
        )


def new_key() -> ec.EllipticCurvePrivateKey:
    return ec.generate_private_key(ec.SECP256R1())


def pem(item: x509.Certificate | ec.EllipticCurvePrivateKey) -> bytes:
    if isinstance(item, x509.Certificate):
        return item.public_bytes(serialization.Encoding.PEM)
    return item.private_bytes(
        serialization.Encoding.PEM, serialization.PrivateFormat.PKCS8, serialization.NoEncryption()
    )


def host_name(host: str) -> x509.GeneralName:
    try:
        return x509.IPAddress(ipaddress.ip_address(host))
    except ValueError:
        return x509.DNSName(host)


def fits_in_certificate(host: str) -> bool:
    """Return whether clients accept the name. Twisted applies the same check when it connects."""
    try:
        return host.isascii() and not idna.encode(host).endswith(b".")
    except idna.IDNAError:
        return False


def names_in(certificate: x509.Certificate) -> list[x509.GeneralName]:
    """Return the hosts or the node that the certificate names. Raises x509.ExtensionNotFound."""
    return list(certificate.extensions.get_extension_for_class(x509.SubjectAlternativeName).value)


def _builder(subject: str, key: CertificatePublicKeyTypes, now: datetime, until: datetime) -> x509.CertificateBuilder:
    builder = x509.CertificateBuilder().subject_name(_common_name(subject)).serial_number(x509.random_serial_number())
    builder = builder.not_valid_before(now - BACKDATED).not_valid_after(until).public_key(key)
    return builder.add_extension(x509.SubjectKeyIdentifier.from_public_key(key), critical=False)


def _common_name(name: str) -> x509.Name:
    return x509.Name([x509.NameAttribute(NameOID.COMMON_NAME, name)])
