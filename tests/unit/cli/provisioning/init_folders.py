"""Examines the folders that ``cloudctl init`` writes."""

import ssl
from contextlib import suppress
from pathlib import Path

from cryptography import x509
from cryptography.x509.verification import PolicyBuilder, Store
from twisted.internet.task import Clock
from twisted.logger import capturedLogs

from minicloud.cli.provisioning import authority
from minicloud.common.system.stopwatch import Stopwatch
from minicloud.config import Settings, load_settings
from minicloud.service.credentials import Credentials

THREE = [f"--node=node{n}=10.0.0.{n}" for n in (1, 2, 3)]


def files(folder: Path) -> dict[str, bytes]:
    return {each.relative_to(folder).as_posix(): each.read_bytes() for each in folder.rglob("*") if each.is_file()}


def changed(before: dict[str, bytes], folder: Path) -> set[str]:
    return {name for name, _ in before.items() ^ files(folder).items()}


def started(folder: Path) -> Settings:
    """Return a node's settings, after it has loaded its files without a warning."""
    settings = load_settings(folder / "node.yaml", {})
    with capturedLogs() as events:
        Credentials(settings, Clock(), []).start(lambda: None, Stopwatch(lambda: 0.0))
    assert events == []
    return settings


def verify_strictly(folder: Path, host: str, ca_file: Path) -> None:
    """Check a node's HTTPS certificate by the rules of browsers, and in a handshake with those of Python 3.13."""
    store = Store(x509.load_pem_x509_certificates(ca_file.read_bytes()))
    verifier = PolicyBuilder().store(store).build_server_verifier(authority.host_name(host))
    verifier.verify(x509.load_pem_x509_certificate((folder / "https.pem").read_bytes()), [])
    trusting, serving = ssl.create_default_context(cafile=ca_file), ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    trusting.verify_flags |= ssl.VERIFY_X509_STRICT
    serving.load_cert_chain(folder / "https.pem", folder / "https-key.pem")
    up, down = ssl.MemoryBIO(), ssl.MemoryBIO()
    client = trusting.wrap_bio(down, up, server_hostname=host)
    for side in (client, serving.wrap_bio(up, down, server_side=True)):
        with suppress(ssl.SSLWantReadError):
            side.do_handshake()
    client.do_handshake()
