"""A TLS connection whose bytes the test carries. The other side is pyOpenSSL."""

import ssl
from contextlib import suppress
from pathlib import Path
from unittest.mock import Mock

import pytest
from OpenSSL import SSL
from twisted.internet.error import ConnectionDone, ConnectionLost
from twisted.internet.interfaces import IHalfCloseableProtocol
from twisted.internet.protocol import Factory, connectionDone
from twisted.internet.testing import AccumulatingProtocol, StringTransport
from zope.interface import implementer

from minicloud.common.tls.connection import TlsFactory
from minicloud.common.tls.contexts import new_context
from tests.support.certificates import Authority

LONG = bytes(range(256)) * 200


@implementer(IHalfCloseableProtocol)
class HalfCloseable(AccumulatingProtocol):
    has_input_ended = False

    def readConnectionLost(self) -> None:
        self.has_input_ended = True


class ShortRecords(ssl.SSLObject):
    """Writes as OpenSSL does if the other side has asked for short records (RFC 6066, section 4)."""

    def write(self, data: bytes) -> int:
        return super().write(data[:512])


class TlsPair:
    """Our side dials. Nothing is carried yet."""

    def __init__(
        self, folder: Path, protocol=AccumulatingProtocol, version=SSL.TLS1_3_VERSION, kind=ssl.SSLObject, expired=False
    ) -> None:
        authority = Authority(folder)
        cert, key = authority.issue("node", expired=expired)
        theirs = SSL.Context(SSL.TLS_METHOD)
        theirs.set_max_proto_version(version)
        theirs.use_certificate_file(cert)
        theirs.use_privatekey_file(key)
        self.other = SSL.Connection(theirs)
        self.other.set_accept_state()
        self.other_received = b""
        self.other_has_close_notify = False

        ours = new_context(is_server=False)
        ours.check_hostname = False
        ours.sslobject_class = kind
        ours.load_verify_locations(authority.file)
        self.tls = TlsFactory(Factory.forProtocol(protocol), lambda: ours).buildProtocol(None)
        self.protocol = self.tls.wrapped
        self.protocol.factory = None
        self.tcp = StringTransport()
        self.tls.makeConnection(self.tcp)

    def output_of_other(self) -> bytes:
        with suppress(SSL.WantReadError):
            return self.other.bio_read(1_000_000)
        return b""

    def carry(self) -> "TlsPair":
        """Carry bytes in both directions until there are none."""
        while (sent := self.output_of_other()) or self.tcp.value():
            if sent:
                self.tls.dataReceived(sent)
            if self.tcp.value():
                self.other.bio_write(self.tcp.value())
                self.tcp.clear()
                self._let_other_read()
        return self

    def _let_other_read(self) -> None:
        try:
            while True:
                self.other_received += self.other.recv(100_000)
        except SSL.ZeroReturnError:
            self.other_has_close_notify = True
        except SSL.WantReadError:
            pass

    def reason_at_the_end_of_tcp(self) -> BaseException:
        self.tls.connectionLost(connectionDone)
        return self.protocol.closedReason.value


@pytest.mark.parametrize("piece_bytes", [3, 1000, 20_000, 100_000])
def test_all_arrives_however_the_records_are_split(tmp_path: Path, piece_bytes: int) -> None:
    pair = TlsPair(tmp_path).carry()
    for data in (LONG, b"a", b"b"):
        pair.other.sendall(data)
    pair.other.shutdown()
    sent = pair.output_of_other()
    for start in range(0, len(sent), piece_bytes):
        pair.tls.dataReceived(sent[start : start + piece_bytes])
    assert pair.protocol.data == LONG + b"ab"
    assert pair.tcp.disconnecting
    assert pair.carry().other_has_close_notify
    assert isinstance(pair.reason_at_the_end_of_tcp(), ConnectionDone)


def test_all_is_sent_in_short_records_too(tmp_path: Path) -> None:
    pair = TlsPair(tmp_path, kind=ShortRecords).carry()
    pair.tls.write(LONG)
    assert pair.carry().other_received == LONG


def test_a_stream_that_is_cut_short_does_not_end_cleanly(tmp_path: Path) -> None:
    pair = TlsPair(tmp_path).carry()
    pair.other.sendall(b"a part")
    assert isinstance(pair.carry().reason_at_the_end_of_tcp(), ConnectionLost)


def test_a_damaged_record_ends_the_connection_with_an_alert(tmp_path: Path) -> None:
    pair = TlsPair(tmp_path).carry()
    pair.other.sendall(b"whole")
    pair.other.sendall(b"damaged")
    sent = bytearray(pair.output_of_other())
    sent[-1] ^= 1
    pair.tls.dataReceived(bytes(sent))
    pair.tls.write(b"a response")
    pair.other.sendall(b"later")
    with pytest.raises(SSL.Error, match="bad record mac"):
        pair.carry()
    assert (pair.protocol.data, pair.other_received) == (b"whole", b"")
    assert pair.tcp.disconnecting
    assert isinstance(pair.reason_at_the_end_of_tcp(), ssl.SSLError)


def test_early_output_never_reaches_a_side_that_is_refused(tmp_path: Path) -> None:
    pair = TlsPair(tmp_path, expired=True)
    pair.tls.write(b"secret")
    with pytest.raises(SSL.Error, match="certificate expired"):
        pair.carry()
    assert pair.other_received == b""
    assert pair.tls.getPeerCertificate() is None
    assert pair.tcp.disconnecting


def test_closing_waits_for_the_handshake_and_then_for_the_other_side(tmp_path: Path) -> None:
    pair = TlsPair(tmp_path)
    pair.tls.writeSequence([b"last ", b"words"])
    pair.tls.loseConnection()
    pair.tls.write(b"too late")
    pair.carry()
    assert (pair.other_received, pair.other_has_close_notify) == (b"last words", True)
    pair.other.sendall(b"under way")
    assert not pair.carry().tcp.disconnecting
    pair.other.shutdown()
    assert pair.carry().tcp.disconnecting
    assert pair.protocol.data == b"under way"


@pytest.mark.parametrize("early", [b"", b"a 503"])
def test_closing_does_not_wait_for_a_useless_handshake(tmp_path: Path, early: bytes) -> None:
    pair = TlsPair(tmp_path, HalfCloseable)
    pair.tls.write(early)
    pair.tls.loseConnection()
    if early:
        pair.tls.readConnectionLost()
    assert pair.tcp.disconnecting


def test_output_waits_during_a_renegotiation_and_pauses_its_producer(tmp_path: Path) -> None:
    pair = TlsPair(tmp_path, version=SSL.TLS1_2_VERSION).carry()
    producer = Mock()
    pair.tls.registerProducer(producer, True)
    pair.other.renegotiate()
    pair.other.do_handshake()
    pair.tls.dataReceived(pair.output_of_other())
    pair.tls.write(LONG)
    pair.tls.write(b"more")
    producer.pauseProducing.assert_called()
    producer.resumeProducing.assert_not_called()
    assert pair.carry().other_received == LONG + b"more"
    producer.resumeProducing.assert_called_once()


@pytest.mark.parametrize("version", [SSL.TLS1_2_VERSION, SSL.TLS1_3_VERSION])
def test_a_protocol_may_respond_after_a_close_notify(tmp_path: Path, version: int) -> None:
    pair = TlsPair(tmp_path, HalfCloseable, version).carry()
    pair.other.shutdown()
    assert pair.carry().protocol.has_input_ended
    pair.tls.write(b"a response")
    assert pair.carry().other_received == b"a response"
    assert not pair.tcp.disconnecting
    pair.tls.dataReceived(b"after its end")
    assert pair.tcp.disconnected


def test_nothing_passes_after_an_abort(tmp_path: Path) -> None:
    pair = TlsPair(tmp_path).carry()
    pair.tls.abortConnection()
    pair.tls.write(b"out")
    pair.tls.loseConnection()
    pair.other.sendall(b"in")
    pair.carry()
    assert (pair.protocol.data, pair.other_received, pair.other_has_close_notify) == (b"", b"", False)
