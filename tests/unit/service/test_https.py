"""The certificates and keys for HTTPS."""

import contextlib
import gc
import ssl
from pathlib import Path

import pytest
from cryptography.hazmat.primitives import serialization
from cryptography.hazmat.primitives.asymmetric import rsa
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey
from OpenSSL import SSL
from twisted.internet.protocol import Factory, Protocol
from twisted.internet.testing import StringTransport
from twisted.python.failure import Failure

from minicloud.common.errors import StartError
from minicloud.common.tls.files import check_key
from minicloud.common.tls.session import TlsSession
from minicloud.config import TlsSettings
from minicloud.service.tls.https import HttpsConnections, authority_pem, server_tls
from tests.releases.tls.setups import Leaf, Setup, write_files
from tests.support.certificates import Authority


def error_of(tls: TlsSettings) -> str:
    with pytest.raises(StartError) as caught:
        server_tls(tls)
    assert "\n" not in str(caught.value)
    return str(caught.value)


def received_certificates(connections: HttpsConnections, authority: Path) -> list[object]:
    """Return the certificate chain that a client receives, after a handshake in memory."""
    context = SSL.Context(SSL.TLS_CLIENT_METHOD)
    context.load_verify_locations(str(authority))
    context.set_verify(SSL.VERIFY_PEER, lambda *arguments: bool(arguments[-1]))
    client = SSL.Connection(context, None)
    client.set_connect_state()
    server = TlsSession(connections.context)
    while not server.is_established:
        with contextlib.suppress(SSL.WantReadError):
            client.do_handshake()
        server.decrypt(client.bio_read(65536))
        client.bio_write(server.take_output())
    return list(client.get_peer_cert_chain() or ())


def test_tls_is_off_without_a_certificate() -> None:
    assert server_tls(TlsSettings()) is None
    assert authority_pem(TlsSettings()) == b""


def test_clients_receive_the_whole_certificate_chain(tmp_path: Path) -> None:
    authority = Authority(tmp_path)
    cert, key = authority.issue("node1")
    chain = tmp_path / "chain.pem"
    chain.write_bytes(cert.read_bytes() + authority.file.read_bytes())
    connections = server_tls(TlsSettings(cert=chain, key=key))
    assert connections is not None
    assert len(received_certificates(connections, authority.file)) == 2
    assert authority_pem(TlsSettings(ca=authority.file)) == authority.file.read_bytes()


def test_an_invalid_file_is_named_in_the_error(tmp_path: Path) -> None:
    authority = Authority(tmp_path)
    cert, key = authority.issue("node1")
    _, other_key = authority.issue("node2")
    assert error_of(TlsSettings(cert=key, key=key)).startswith("tls.cert: expected certificates in PEM, ")
    assert error_of(TlsSettings(cert=cert, key=cert)).startswith("tls.key: expected a private key in PEM without a")
    assert error_of(TlsSettings(cert=cert, key=other_key)).startswith("tls.key: expected the private key of the")
    assert error_of(TlsSettings(cert=tmp_path, key=key)).startswith("tls.cert: expected certificates in PEM, ")
    with pytest.raises(StartError, match=r"tls\.ca: expected certificates in PEM"):
        authority_pem(TlsSettings(ca=key))


def test_a_key_of_another_type_than_the_certificate_is_rejected(tmp_path: Path) -> None:
    cert, key = Authority(tmp_path).issue("node1")
    pem, pkcs8 = serialization.Encoding.PEM, serialization.PrivateFormat.PKCS8
    key.write_bytes(Ed25519PrivateKey.generate().private_bytes(pem, pkcs8, serialization.NoEncryption()))
    assert error_of(TlsSettings(cert=cert, key=key)).startswith("tls.key: expected the private key of the")


def test_an_rsa_key_of_another_certificate_is_rejected(tmp_path: Path) -> None:
    own = write_files(tmp_path / "own", Setup(own=Leaf(key="RSA-2048")))
    other = write_files(tmp_path / "other", Setup(own=Leaf(key="RSA-2048", common_name="another node")))
    assert server_tls(TlsSettings(cert=own.cert, key=own.key)) is not None
    assert error_of(TlsSettings(cert=own.cert, key=other.key)).startswith("tls.key: expected the private key of the")


def write_rsa_key(path: Path, p: int, q: int, corrupt: str = "") -> str:
    """Write the key with these factors. ``corrupt`` names a number of the key that is to be wrong."""
    d = pow(65537, -1, (p - 1) * (q - 1))
    numbers = {"d": d, "dmp1": d % (p - 1), "dmq1": d % (q - 1), "iqmp": pow(q, -1, p)}
    if corrupt:
        numbers[corrupt] += 2
    key = rsa.RSAPrivateNumbers(p, q, **numbers, public_numbers=rsa.RSAPublicNumbers(65537, p * q))
    pem = key.private_key(unsafe_skip_rsa_key_validation=True).private_bytes(
        serialization.Encoding.PEM, serialization.PrivateFormat.PKCS8, serialization.NoEncryption()
    )
    path.write_bytes(pem)
    return str(path)


PRIMES = (2**521 - 1, 2**607 - 1)


def test_the_factors_of_an_rsa_key_are_not_tested_for_primality(tmp_path: Path) -> None:
    """That test would block a node for a large part of an election timeout."""
    path = write_rsa_key(tmp_path / "key.pem", PRIMES[0], 3 * PRIMES[1])
    with pytest.raises(ValueError, match="Invalid private key"):
        serialization.load_pem_private_key(Path(path).read_bytes(), None)
    check_key(path)


@pytest.mark.parametrize("number", ["d", "dmp1", "dmq1", "iqmp"])
def test_a_corrupt_rsa_key_is_rejected(tmp_path: Path, number: str) -> None:
    with pytest.raises(ValueError, match="corrupt"):
        check_key(write_rsa_key(tmp_path / "key.pem", *PRIMES, corrupt=number))


def test_a_key_with_a_passphrase_is_rejected_without_a_prompt(tmp_path: Path) -> None:
    cert, key = Authority(tmp_path).issue("node1")
    loaded = serialization.load_pem_private_key(key.read_bytes(), None)
    key.write_bytes(
        loaded.private_bytes(
            serialization.Encoding.PEM,
            serialization.PrivateFormat.PKCS8,
            serialization.BestAvailableEncryption(b"passphrase"),
        )
    )
    assert "without a passphrase" in error_of(TlsSettings(cert=cert, key=key))


@pytest.mark.thorough
@pytest.mark.parametrize("received", [b"", b"GET / HTTP/1.1\r\n\r\n"])
def test_an_aborted_handshake_leaves_no_garbage(tmp_path: Path, received: bytes) -> None:
    cert, key = Authority(tmp_path).issue("node1")
    factory = server_tls(TlsSettings(cert=cert, key=key)).wrap(Factory.forProtocol(Protocol))

    def tls_sides() -> int:
        return sum(isinstance(each, ssl.SSLObject) for each in gc.get_objects())

    gc.collect()
    before = tls_sides()
    gc.disable()
    try:
        protocol = factory.buildProtocol(None)
        protocol.makeConnection(StringTransport())
        protocol.dataReceived(received)
        assert tls_sides() == before + 1
        protocol.connectionLost(Failure(ConnectionResetError()))
        assert tls_sides() == before
    finally:
        gc.enable()
