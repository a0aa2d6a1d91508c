"""A node judges its own certificates as its clients and peers do."""

import ssl
import warnings
from ipaddress import ip_address
from pathlib import Path

import pytest
from cryptography import x509
from cryptography.hazmat.primitives.serialization import Encoding

from minicloud.common.addresses import Address
from minicloud.config import TlsSettings
from minicloud.service.tls.certificates import FOR_PEERS, Chain, names_host
from minicloud.service.tls.https import authority_pem
from tests.releases.tls.setups import Setup, write_files
from tests.releases.tls.table import TABLE, YES
from tests.support.certificates import Authority

NOW = 1_900_000_000.0

UNUSUAL_NAMES = [
    x509.DNSName("*.minicloud-peers"),
    x509.DNSName("a.*.test"),
    x509.DNSName("10.0.0.9"),
    x509.UniformResourceIdentifier("urn:uuid:f81d4fae-7dec-11d0-a765-00a0c91e6bf6"),
    x509.UniformResourceIdentifier("spiffe://cluster.test/ns/kv"),
    x509.OtherName(x509.ObjectIdentifier("1.3.6.1.5.5.7.8.7"), b"\x0c\x02kv"),
]


def certificate_for(folder: Path, *names: x509.GeneralName) -> x509.Certificate:
    cert, _ = Authority(folder).issue(extension=x509.SubjectAlternativeName(names))
    return x509.load_pem_x509_certificate(cert.read_bytes())


@pytest.mark.parametrize("unusual", UNUSUAL_NAMES, ids=repr)
def test_an_unusual_name_neither_spoils_the_others_nor_matches(tmp_path: Path, unusual: x509.GeneralName) -> None:
    certificate = certificate_for(tmp_path, unusual, x509.DNSName("kv.test"), x509.IPAddress(ip_address("10.0.0.1")))
    hosts = ["kv.test", "10.0.0.1", "other.test", "10.0.0.9", "kv.minicloud-peers", "a.b.test", "cluster.test"]
    assert [host for host in hosts if names_host(Address(host, 9001), certificate)] == ["kv.test", "10.0.0.1"]


@pytest.mark.parametrize(
    ("name", "host", "matches"),
    [
        (x509.DNSName("KV.test"), "kv.TEST", True),
        (x509.DNSName("kv.test"), "kv.test.", True),
        (x509.DNSName("kv.test."), "kv.test.", True),
        (x509.DNSName("kv.test."), "kv.test", False),
        (x509.DNSName("*.cluster.test"), "kv.cluster.test.", True),
        (x509.DNSName("*.cluster.test"), "kv.cluster.test", True),
        (x509.DNSName("*.cluster.test"), "cluster.test", False),
        (x509.DNSName("*.cluster.test"), "a.kv.cluster.test", False),
        (x509.DNSName("k*.cluster.test"), "kv.cluster.test", False),
        (x509.IPAddress(ip_address("fe80::1")), "fe80:0::1%eth0", True),
    ],
)
def test_a_name_matches_as_for_clients(tmp_path: Path, name: x509.GeneralName, host: str, matches: bool) -> None:
    assert names_host(Address(host, 9001), certificate_for(tmp_path, name)) is matches


@pytest.mark.parametrize(
    "name",
    [
        "only the intermediate in the CA file",
        "the intermediate only in the CA file",
        "the intermediate and a leaf in the CA file",
        "another intermediate of the same root",
        "self-signed, and in the CA file",
    ],
)
def test_a_chain_is_trusted_exactly_if_peers_trust_it(tmp_path: Path, name: str) -> None:
    row = TABLE[name]
    files = write_files(tmp_path / "files", Setup(own=row.setup.other, trusted=row.setup.trusted))
    flaws = Chain.read(files.cert, files.ca).flaws(NOW, "node1", lambda _: True, FOR_PEERS)
    assert list(flaws) == ([] if row.peers == YES else ["unknown CA"])


@pytest.mark.parametrize("name", ["only the leaf in the CA file", "only the leaf of a chain in the CA file"])
def test_a_ca_file_with_only_the_nodes_own_certificate_is_reported(tmp_path: Path, name: str) -> None:
    setup = TABLE[name].setup
    files = write_files(tmp_path / "files", Setup(own=setup.other, trusted=setup.trusted))
    assert list(Chain.read(files.cert, files.ca).flaws(NOW, "node1", lambda _: True, FOR_PEERS)) == ["unknown CA"]


def with_negative_serial_number(pem: bytes) -> bytes:
    """Set the sign bit of a root's serial number. OpenSSL does not check a root's own signature."""
    certificate = x509.load_pem_x509_certificate(pem)
    der = bytearray(certificate.public_bytes(Encoding.DER))
    serial = certificate.serial_number.to_bytes(certificate.serial_number.bit_length() // 8 + 1)
    der[der.index(serial) : der.index(serial) + 1] = b"\x80"
    return ssl.DER_cert_to_PEM_cert(bytes(der)).encode()


def refuse_negative_serial_numbers(monkeypatch: pytest.MonkeyPatch) -> None:
    """Make ``cryptography`` raise where it warns today, as it has announced."""

    def refusing(load):
        def load_or_refuse(pem):
            with warnings.catch_warnings(action="error"):
                try:
                    return load(pem)
                except Warning as warning:
                    raise ValueError(str(warning)) from None

        return load_or_refuse

    for name in ("load_pem_x509_certificate", "load_pem_x509_certificates"):
        monkeypatch.setattr(x509, name, refusing(getattr(x509, name)))


@pytest.mark.filterwarnings("error")
@pytest.mark.parametrize("is_refused", [False, True], ids=["with a warning", "with an error"])
def test_a_ca_with_a_negative_serial_number_does_not_spoil_its_bundle(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, is_refused: bool
) -> None:
    ours = Authority(tmp_path, "ours")
    odd = Authority(tmp_path, "odd")
    bundle = tmp_path / "bundle.pem"
    bundle.write_bytes(with_negative_serial_number(odd.file.read_bytes()) + ours.file.read_bytes())
    if is_refused:
        refuse_negative_serial_numbers(monkeypatch)

    assert authority_pem(TlsSettings(ca=bundle)) == bundle.read_bytes()
    chain = Chain.read(ours.issue("node1")[0], bundle)
    assert chain.authority_expiry.at == chain.certificates[0].not_valid_after_utc.timestamp()
    for authority in (ours, odd):
        chain = Chain.read(authority.issue("node1")[0], bundle)
        assert chain.flaws(NOW, "node1", lambda _: True, FOR_PEERS) == {}
