"""Errors that prove that nothing of a request was sent, and other errors."""

from socket import gaierror
from ssl import SSLError

import pytest
from twisted.internet import error
from twisted.internet.defer import CancelledError
from twisted.python.failure import Failure
from twisted.web._newclient import ParseError, RequestNotSent
from twisted.web.client import RequestGenerationFailed, RequestTransmissionFailed, ResponseFailed, ResponseNeverReceived

from minicloud.http.outgoing.bodies import BodyCancelled, BodyTooLong
from minicloud.http.outgoing.failures import InvalidRequest, never_sent, reason_of, was_cancelled
from minicloud.http.outgoing.tls_endpoint import HandshakeFailed
from tests.support.scripted_servers import Network

REJECTED_CERTIFICATE = SSLError(1, "certificate verify failed")


def wrapped(wrapper: type[Exception], cause: BaseException) -> BaseException:
    return wrapper([Failure(cause)])


@pytest.mark.parametrize(
    ("failed", "reason"),
    [
        (InvalidRequest("a header is not text"), "a header is not text"),
        (error.ConnectionRefusedError(), "connection refused"),
        (error.DNSLookupError("node1"), "no such host"),
        (gaierror(-2, "Name or service not known"), "no such host"),
        (error.TimeoutError(), "no connection within 2 s"),
        (error.NoRouteError(113, "No route to host"), "no connection: "),
        (error.ConnectingCancelledError(None), ""),
        (error.UnsupportedAddressFamily(), ""),
        (RequestNotSent(), ""),
        (HandshakeFailed("its TLS certificate is not trusted"), "its TLS certificate is not trusted"),
    ],
)
def test_these_errors_prove_that_nothing_was_sent(failed: BaseException, reason: str) -> None:
    assert never_sent(failed)
    assert reason_of(failed, 2.0).startswith(reason)


@pytest.mark.parametrize(
    "failed",
    [
        wrapped(ResponseNeverReceived, error.ConnectionLost()),
        wrapped(ResponseNeverReceived, error.ConnectionRefusedError()),
        wrapped(ResponseNeverReceived, REJECTED_CERTIFICATE),
        wrapped(ResponseNeverReceived, HandshakeFailed()),
        wrapped(ResponseNeverReceived, error.ConnectingCancelledError(None)),
        wrapped(ResponseFailed, CancelledError()),
        wrapped(ResponseFailed, ParseError("wrong number of parts", b"certificate verify failed")),
        wrapped(ResponseFailed, SSLError(1, "tlsv1 alert unknown ca")),
        wrapped(RequestTransmissionFailed, error.ConnectionDone()),
        wrapped(RequestGenerationFailed, ValueError()),
        CancelledError(),
        BodyCancelled(),
        BodyTooLong(),
        error.ConnectionLost(),
        ValueError("certificate verify failed"),
    ],
)
def test_after_other_errors_the_request_may_have_been_sent(failed: BaseException) -> None:
    assert not never_sent(failed)


def test_the_reason_tells_an_invalid_response_from_a_closed_connection() -> None:
    no_http = wrapped(ResponseFailed, ParseError("wrong number of parts", b"SSH-2.0-OpenSSH_9.6"))
    assert reason_of(no_http, 2.0) == "the response is not HTTP; is that the HTTP port of a node?"
    ended = wrapped(ResponseNeverReceived, error.ConnectionLost())
    assert reason_of(ended, 2.0).startswith("the connection closed before the response: ")


def test_a_cancelled_request_is_recognised_at_every_stage() -> None:
    cancelled = [CancelledError(), BodyCancelled(), error.ConnectingCancelledError(None)]
    assert all(was_cancelled(failed) and was_cancelled(wrapped(ResponseFailed, failed)) for failed in cancelled)
    assert not was_cancelled(error.ConnectionLost())


def test_a_response_with_the_text_of_a_certificate_error_does_not_prove_that_nothing_was_sent() -> None:

    def reply(request: object) -> int:
        network.links[0][1].serverIO.write(b"certificate verify failed\r\n\r\n")
        return 1

    network = Network()
    network.serve("a:1", always=reply)
    outcome: list[Failure] = []
    network.start(network.client("a:1").remove("node4")).addErrback(outcome.append)
    network.advance(1.0)
    assert (type(outcome[0].value).__name__, len(network.seen)) == ("OutcomeUnknown", 1)
