"""Creates a node's links (its connections to peers), and the diallers that open and reopen them."""

from __future__ import annotations

import random
import secrets
from collections.abc import Callable, Sequence
from typing import Any

from attrs import frozen
from twisted.internet.defer import Deferred
from twisted.internet.interfaces import IListeningPort
from twisted.python.failure import Failure

from minicloud.peer.dialling import Dialler, QuietFactory
from minicloud.peer.endpoints import Endpoints
from minicloud.peer.handshake import AcceptorHandshake, CertificateNames, DiallerHandshake, RejectionReason
from minicloud.peer.identity import LocalPeer, RemotePeer
from minicloud.peer.interface import PeerAddress
from minicloud.peer.link import Link, LinkClosed, LinkOwner
from minicloud.peer.proofs import Keyring
from minicloud.wire.handshake import NONCE_BYTES


@frozen
class LinkFactory:
    """For the fields, see the arguments of PeerLinks."""

    reactor: Any
    local: LocalPeer
    keyring: Keyring
    jitter: random.Random
    new_nonce: Callable[[], str]
    endpoints: Endpoints
    owner: LinkOwner

    def dialler(self, node_id: str, address: PeerAddress, elsewhere: Callable[[], Sequence[str]]) -> Dialler:
        """The caller must start the dialler."""

        def begin(names: CertificateNames) -> DiallerHandshake:
            return DiallerHandshake(
                self.local, self.keyring, node_id, made.address.instance_id, self.new_nonce(), names
            )

        def attempt_failed(raft_addr: str, failure: Failure) -> None:
            error = failure.value
            if not (isinstance(error, LinkClosed) and error.is_explained):
                self.owner.unreachable(node_id, f"at {raft_addr}: {failure.getErrorMessage()}")

        made = Dialler(
            address=address,
            elsewhere=elsewhere,
            endpoint=self.endpoints.client,
            make_link=lambda raft_addr: Link(self.owner, self.reactor, begin, node_id, raft_addr),
            clock=self.reactor,
            jitter=self.jitter,
            attempt_failed=attempt_failed,
        )
        return made

    def listen(self, raft_addr: str, admit: Callable[[RemotePeer], RejectionReason | None]) -> Deferred[IListeningPort]:
        """Fails with CannotListenError.

        ``admit`` accepts or rejects each peer that has proved that it knows the cluster secret.
        """

        def begin(names: CertificateNames) -> AcceptorHandshake:
            return AcceptorHandshake(self.local, self.keyring, self.new_nonce(), names, admit)

        return self.endpoints.listen(raft_addr, QuietFactory.forProtocol(lambda: Link(self.owner, self.reactor, begin)))


def fresh_nonce() -> str:
    """Return hex digits from the system's random source, which make each handshake unique."""
    return secrets.token_hex(NONCE_BYTES)
