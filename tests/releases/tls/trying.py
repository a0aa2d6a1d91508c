"""``python -m tests.releases.tls.trying ROLE FOLDER`` tries each row of the table, over real sockets.

It writes ``outcomes.json`` into FOLDER.
"""

from __future__ import annotations

import asyncio
import json
import os
import socket
import ssl
import sys
import threading
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from pathlib import Path

from twisted.internet import reactor, task
from twisted.internet.address import IPv4Address
from twisted.internet.defer import Deferred
from twisted.internet.protocol import Factory, Protocol
from twisted.internet.threads import deferToThread

import minicloud
from minicloud.client import AsyncClient, Client, ClientError, TwistedClient
from minicloud.client.runtime import Runtime
from minicloud.config import TlsSettings
from minicloud.http.outgoing.sender import NotSent, Sender
from minicloud.peer.endpoints import TcpEndpoints
from minicloud.peer.tls import PeerConnections, PeerTls, PeerTlsError, certificate_names, why_tls_failed
from minicloud.service.ports import Address, HttpPort
from tests.releases.tls.other_side import REQUEST, RESPONSE, OtherSide
from tests.releases.tls.setups import NODE_ID, Files, Setup, pem_of, write_files
from tests.releases.tls.table import NO, TABLE, WRONG_NODE, YES
from tests.support.ports import free_ports

if Path(minicloud.__file__).with_name("service").joinpath("tls").is_dir():
    from minicloud.service.tls.https import StartError, authority_pem, server_tls
else:  # This script also runs on the releases up to 0.17.
    from minicloud.service.https import StartError, authority_pem, server_tls

TIMEOUT_S = 60

ROOT_IN_A_FOLDER = "dcaaf7f0.0"
"""OpenSSL looks for a CA by a hash of its name (``openssl x509 -hash``)."""


class LoopbackResolver:
    """Gives each name the address 127.0.0.1."""

    def resolveHostName(self, receiver, hostName, portNumber=0, *_, **__):
        receiver.resolutionBegan(None)
        receiver.addressResolved(IPv4Address("TCP", "127.0.0.1", portNumber))
        receiver.resolutionComplete()


class Responder(Protocol):
    """Stands in for the HTTP server."""

    def dataReceived(self, data):
        self.transport.write(RESPONSE)

    def readConnectionLost(self):
        self.transport.abortConnection()


class Peer(Protocol):
    """Stands in for a link."""

    def __init__(self):
        self.problem = Deferred()

    def dataReceived(self, data):
        names = certificate_names(self.transport.getPeerCertificate())
        self.transport.write(RESPONSE)
        self.problem.callback("" if NODE_ID in names else WRONG_NODE)

    def connectionLost(self, reason):
        if not self.problem.called:
            self.problem.callback(why_tls_failed(reason.value) or "closed")


@asynccontextmanager
async def listening(other: OtherSide) -> AsyncIterator[int]:
    with socket.create_server(("127.0.0.1", 0)) as listener:
        is_over = threading.Event()

        def respond_to_all() -> None:
            while not is_over.is_set():  # A client may connect again to read a refused certificate.
                other.respond(listener)

        responding = deferToThread(respond_to_all)
        try:
            yield listener.getsockname()[1]
        finally:
            is_over.set()
            socket.create_connection(listener.getsockname()).close()  # ends the wait in ``accept``
            await responding


def peer_endpoints(files: Files) -> TcpEndpoints:
    return TcpEndpoints(reactor, PeerConnections(PeerTls(str(files.cert), str(files.key), str(files.ca))))


# The roles. Each returns or raises why the connection is refused, and returns "" if it is not.


async def https(files: Files, other: OtherSide, host: str) -> str:
    (number,) = free_ports(1)
    port = HttpPort(reactor, Address("127.0.0.1", number), server_tls(TlsSettings(cert=files.cert, key=files.key)))
    port.serve(Factory.forProtocol(Responder))
    return await deferToThread(other.ask, number)


async def acceptor(files: Files, other: OtherSide, host: str) -> str:
    (number,) = free_ports(1)
    peer = Peer()
    port = await peer_endpoints(files).listen(f"127.0.0.1:{number}", Factory.forProtocol(lambda: peer))
    await deferToThread(other.ask, number)
    await port.stopListening()
    return await peer.problem


async def dialler(files: Files, other: OtherSide, host: str) -> str:
    async with listening(other) as number:
        peer = await peer_endpoints(files).client(f"127.0.0.1:{number}").connect(Factory.forProtocol(Peer))
        peer.transport.write(REQUEST)
        return await peer.problem


async def forwarding(files: Files, other: OtherSide, host: str) -> str:
    sender = Sender(reactor, authority=authority_pem(TlsSettings(ca=files.ca)))
    async with listening(other) as number:
        await sender.fetch("GET", f"https://{host}:{number}/", timeout_s=TIMEOUT_S, max_bytes=1000)
    return ""


async def cloudctl(files: Files, other: OtherSide, host: str) -> str:
    async with listening(other) as number:
        server = f"https://{host}:{number}"
        async with TwistedClient(server, ca_file=files.ca, timeout_s=TIMEOUT_S) as client:
            await client.cluster_id()
    return ""


def client_options(files: Files) -> dict[str, object]:
    """Return the arguments of a ``Client`` or an ``AsyncClient``, for which each name is 127.0.0.1."""
    runtime = Runtime(resolver=lambda name, done: done(["127.0.0.1"]))
    return {"ca_file": files.ca, "timeout_s": TIMEOUT_S, "runtime": runtime}


async def client(files: Files, other: OtherSide, host: str) -> str:
    async with listening(other) as number:
        with Client(f"https://{host}:{number}", **client_options(files)) as kv:
            await deferToThread(kv.cluster_id)
    return ""


async def async_client(files: Files, other: OtherSide, host: str) -> str:
    async def ask(server: str) -> None:
        async with AsyncClient(server, **client_options(files)) as kv:
            await kv.cluster_id()

    async with listening(other) as number:
        await deferToThread(asyncio.run, ask(f"https://{host}:{number}"))
    return ""


ROLES = {role.__name__: role for role in (https, acceptor, dialler, forwarding, cloudctl, client, async_client)}


def set_system_authority(folder: Path, setup: Setup) -> None:
    places = {"SSL_CERT_FILE": folder / ROOT_IN_A_FOLDER, "SSL_CERT_DIR": folder}
    for variable in places:
        os.environ.pop(variable, None)
    if setup.system is not None:
        (folder / ROOT_IN_A_FOLDER).write_bytes(pem_of(setup.system))
        os.environ[setup.system_variable] = str(places[setup.system_variable])


async def outcome_of(role: str, setup: Setup, folder: Path) -> str:
    folder.mkdir()
    set_system_authority(folder, setup)
    files = write_files(folder / "Zürich", setup)
    other = OtherSide(folder / "other", setup)
    try:
        problem = await ROLES[role](files, other, setup.host)
    except (StartError, PeerTlsError, NotSent, ClientError, ssl.SSLError) as error:
        problem = str(error)
    return f"{NO}: {problem}" if problem else YES


async def main(_: object, role: str, folder: str) -> None:
    assert Path(minicloud.__file__).parent.parent.samefile("."), minicloud.__file__
    reactor.installNameResolver(LoopbackResolver())
    outcomes = {}
    for number, (name, row) in enumerate(TABLE.items()):
        if row.expected(role):
            outcomes[name] = await outcome_of(role, row.setup, Path(folder, str(number)))
    Path(folder, "outcomes.json").write_text(json.dumps(outcomes, indent=1), encoding="utf-8")


if __name__ == "__main__":
    task.react(main, sys.argv[1:])
