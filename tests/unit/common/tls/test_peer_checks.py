"""The rows of the table of TLS that matter most, in memory. ``tests/releases/tls`` tries them all."""

from pathlib import Path

import pytest

from minicloud.common.tls.contexts import ca_file_context, new_context
from minicloud.common.tls.errors import HOST_MISMATCH
from minicloud.common.tls.session import TlsSession
from tests.releases.tls.setups import Setup, write_files
from tests.releases.tls.table import TABLE

UNKNOWN_ISSUER = 20
"""OpenSSL's ``X509_V_ERR_UNABLE_TO_GET_ISSUER_CERT_LOCALLY``."""


def client_after_handshake(folder: Path, setup: Setup) -> TlsSession:
    files = write_files(folder / "files", Setup(own=setup.other, trusted=setup.trusted))
    serving = new_context(is_server=True)
    serving.load_cert_chain(files.cert, files.key)
    server = TlsSession(serving)
    client = TlsSession(ca_file_context(files.ca), setup.host)
    client.decrypt(b"")
    while not (client.is_established or client.error):
        server.decrypt(client.take_output())
        assert server.error is None
        client.decrypt(server.take_output())
    return client


@pytest.mark.parametrize(
    "row",
    [
        "all in order",
        "the host as common name",
        "only the intermediate in the CA file",
        "the intermediate and a leaf in the CA file",
        "only the leaf in the CA file",
        "only the leaf of a chain in the CA file",
        "self-signed, and in the CA file",
    ],
)
def test_a_good_certificate_is_accepted(tmp_path: Path, row: str) -> None:
    client = client_after_handshake(tmp_path, TABLE[row].setup)
    assert (client.is_established, client.error) == (True, None)


@pytest.mark.parametrize(
    ("row", "code"),
    [
        ("the common name beside an address", HOST_MISMATCH),
        ("the common name beside another name", HOST_MISMATCH),
        ("another intermediate of the same root", UNKNOWN_ISSUER),
        ("another leaf of the same CA in the CA file", UNKNOWN_ISSUER),
    ],
)
def test_a_refused_server_gets_no_data(tmp_path: Path, row: str, code: int) -> None:
    client = client_after_handshake(tmp_path, TABLE[row].setup)
    assert not client.is_established
    assert client.error.code == code
    client.take_output()
    client.encrypt(b"a token")
    assert client.take_output() == b""
