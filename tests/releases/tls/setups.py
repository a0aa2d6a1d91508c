"""The set-up of one TLS connection: the certificates, their files, and what the other side offers."""

from __future__ import annotations

import ipaddress
from collections.abc import Callable, Sequence
from datetime import UTC, datetime
from functools import cache
from pathlib import Path
from typing import Any

from attrs import frozen
from cryptography import x509
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import ec, ed25519, rsa
from cryptography.hazmat.primitives.serialization import Encoding, NoEncryption, PrivateFormat

_KEYS = {
    "P-256": lambda: ec.generate_private_key(ec.SECP256R1()),
    "P-384": lambda: ec.generate_private_key(ec.SECP384R1()),
    "P-521": lambda: ec.generate_private_key(ec.SECP521R1()),
    "secp256k1": lambda: ec.generate_private_key(ec.SECP256K1()),
    "RSA-1024": lambda: rsa.generate_private_key(65537, 1024),
    "RSA-2048": lambda: rsa.generate_private_key(65537, 2048),
    "Ed25519": ed25519.Ed25519PrivateKey.generate,
}

NODE_ID = "node1"
HOST = "kv.cluster.test"


@frozen
class HandMadeAuthority:
    """A CA. Like many that are made by hand, it lacks what ``VERIFY_X509_STRICT`` demands."""

    common_name: str
    issuer: HandMadeAuthority | None = None
    """None if it has signed itself."""
    key: str = "P-256"
    since: int = 2020
    until: int = 2100
    names: tuple[str, ...] = ()
    extensions: tuple[x509.ExtensionType, ...] = (x509.BasicConstraints(ca=True, path_length=None),)


ROOT = HandMadeAuthority("root")


@frozen(kw_only=True)
class Leaf(HandMadeAuthority):
    """The certificate of a node or a server."""

    common_name: str = "a node"
    issuer: HandMadeAuthority | None = ROOT
    names: tuple[str, ...] = (NODE_ID, HOST, "127.0.0.1")
    extensions: tuple[x509.ExtensionType, ...] = ()
    sends_intermediates: bool = True


@frozen
class Setup:
    """By default, all is in order."""

    own: Leaf = Leaf()
    other: Leaf | None = Leaf()
    """The certificates of minicloud, and of the other side."""
    trusted: Sequence[HandMadeAuthority] = (ROOT,)
    """What minicloud's CA file has. If this is empty, there is no such file."""
    system: HandMadeAuthority | None = None
    """The system's CA."""
    system_variable: str = "SSL_CERT_FILE"
    saved: Callable[[bytes], bytes] = bytes
    """Changes each of minicloud's files."""
    key_format: PrivateFormat = PrivateFormat.PKCS8
    has_one_file: bool = False
    """Whether the key and the certificate share a file."""
    host: str = HOST
    """What an HTTPS client connects to."""

    # The other side
    version: str = "1.3"
    ciphers: str = "ALL"
    suites: str = ""
    """The ciphers of TLS 1.3."""
    curve: ec.EllipticCurve | None = None
    renegotiates: bool = False


@frozen
class Files:
    """The files of one side."""

    cert: Path
    key: Path
    ca: Path | None


def write_files(folder: Path, setup: Setup) -> Files:
    """Write the files for ``setup.own``."""
    folder.mkdir()

    def write(name: str, pem: bytes) -> Path:
        (folder / name).write_bytes(setup.saved(pem))
        return folder / name

    key = _key_of(setup.own).private_bytes(Encoding.PEM, setup.key_format, NoEncryption())
    chain = pem_of(*_chain_of(setup.own))
    cert = write("cert.pem", key + chain if setup.has_one_file else chain)
    return Files(
        cert=cert,
        key=cert if setup.has_one_file else write("key.pem", key),
        ca=write("ca.pem", pem_of(*setup.trusted)) if setup.trusted else None,
    )


def pem_of(*subjects: HandMadeAuthority) -> bytes:
    """Return certificates in PEM."""
    return b"".join(_certificate_of(each).public_bytes(Encoding.PEM) for each in subjects)


def _chain_of(leaf: Leaf) -> list[HandMadeAuthority]:
    chain: list[HandMadeAuthority] = [leaf]
    signer = leaf.issuer
    while leaf.sends_intermediates and signer is not None and signer.issuer is not None:
        chain.append(signer)
        signer = signer.issuer
    return chain


@cache
def _key_of(subject: HandMadeAuthority) -> Any:
    return _KEYS[subject.key]()


@cache
def _certificate_of(subject: HandMadeAuthority) -> x509.Certificate:
    issuer = subject.issuer or subject
    builder = x509.CertificateBuilder(
        issuer_name=x509.Name.from_rfc4514_string(f"CN={issuer.common_name}"),
        subject_name=x509.Name.from_rfc4514_string(f"CN={subject.common_name}"),
        public_key=_key_of(subject).public_key(),
        serial_number=x509.random_serial_number(),
    )
    builder = builder.not_valid_before(datetime(subject.since, 1, 1, tzinfo=UTC))
    builder = builder.not_valid_after(datetime(subject.until, 1, 1, tzinfo=UTC))
    for extension in subject.extensions:
        builder = builder.add_extension(extension, critical=False)
    if subject.names:
        names = x509.SubjectAlternativeName(map(_general_name, subject.names))
        builder = builder.add_extension(names, critical=False)
    return builder.sign(_key_of(issuer), hashes.SHA256())


def _general_name(name: str) -> x509.GeneralName:
    try:
        return x509.IPAddress(ipaddress.ip_address(name))
    except ValueError:
        return x509.DNSName(name.removeprefix("DNS:"))
