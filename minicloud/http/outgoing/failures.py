"""Explains why a request failed, and whether the server may have received any of it."""

from __future__ import annotations

from socket import gaierror
from typing import Any

from twisted.internet.defer import CancelledError
from twisted.internet.error import (
    ConnectError,
    ConnectingCancelledError,
    ConnectionRefusedError,
    DNSLookupError,
    UnsupportedAddressFamily,
    UserError,
)
from twisted.python.failure import Failure
from twisted.web._newclient import ParseError, RequestNotSent

from minicloud.common.text import one_line
from minicloud.http.outgoing.tls_endpoint import HandshakeFailed


class InvalidRequest(Exception):
    """The URL or a header is invalid, so no connection was attempted."""


# Errors that occur before anything is written to a connection. Twisted wraps all later errors in
# other types, such as ``ResponseFailed``.
_NEVER_SENT = (
    InvalidRequest,
    HandshakeFailed,
    ConnectError,
    ConnectingCancelledError,
    DNSLookupError,
    gaierror,
    UnsupportedAddressFamily,
    RequestNotSent,
)


def never_sent(error: BaseException) -> bool:
    """Return True only if it is certain that no byte of the request was sent."""
    return isinstance(error, _NEVER_SENT)


def was_cancelled(error: BaseException) -> bool:
    return any(isinstance(cause, CancelledError | ConnectingCancelledError) for cause in _causes(error))


def reason_of(error: BaseException, connect_timeout_s: float) -> str:
    """Return in a few words what went wrong."""
    if isinstance(error, InvalidRequest | HandshakeFailed):
        return one_line(error)
    if isinstance(error, ConnectionRefusedError):
        return "connection refused"
    if isinstance(error, DNSLookupError | gaierror):
        return "no such host"
    if isinstance(error, UserError):  # such as Twisted's TimeoutError
        return f"no connection within {connect_timeout_s:g} s"
    if isinstance(error, ConnectError):
        return f"no connection: {one_line(error)}"
    cause = _causes(error)[-1]
    if isinstance(cause, ParseError):
        return "the response is not HTTP; is that the HTTP port of a node?"
    return f"the connection closed before the response: {one_line(cause)}"


def _causes(error: BaseException) -> list[BaseException]:
    reasons: list[Any] = list(getattr(error, "reasons", None) or ())
    return [error, *(reason.value for reason in reasons if isinstance(reason, Failure) and reason.value is not None)]
