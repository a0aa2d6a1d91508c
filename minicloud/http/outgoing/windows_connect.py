"""Makes Windows report a closed local port at once."""

from __future__ import annotations

import ipaddress
import struct
import sys
from typing import Any

_SIO_TCP_INITIAL_RTO = 0x98000011

# Tells Windows not to resend a SYN. This is a ``TCP_INITIAL_RTO_PARAMETERS`` struct: 0xFFFF keeps
# the default round-trip time, and 0xFE is ``TCP_INITIAL_RTO_NO_SYN_RETRANSMISSIONS``.
_NO_RETRANSMISSION = struct.pack("HBx", 0xFFFF, 0xFE)


class WindowsConnectReactor:
    """For Windows: a reactor wrapper that makes connections to closed local ports fail at once.

    Windows retries a refused connection for two seconds, so the caller gets a timeout instead of a
    refusal. A starting node needs the refusal to know that its peers are down. Without it, the node
    would keep waiting, and never bootstrap a cluster.
    """

    def __init__(self, reactor: Any) -> None:
        self._reactor = reactor

    def __getattr__(self, name: str) -> Any:
        return getattr(self._reactor, name)

    def connectTCP(self, host: str, *arguments: Any, **named: Any) -> Any:
        connector = self._reactor.connectTCP(host, *arguments, **named)
        # Twisted connects in the next reactor turn, so there is still time to configure the socket.
        # There is no socket if file descriptors ran out, or if the reactor is simulated.
        socket = getattr(getattr(connector, "transport", None), "socket", None)
        if socket is not None and ipaddress.ip_address(host).is_loopback:
            _connect_without_retransmission(socket.fileno())
        return connector


def _connect_without_retransmission(descriptor: int) -> None:
    if sys.platform == "win32":  # pragma: no cover (the tests run on POSIX)
        import ctypes

        options = _NO_RETRANSMISSION
        size = len(_NO_RETRANSMISSION)
        code = ctypes.c_ulong(_SIO_TCP_INITIAL_RTO)
        returned = ctypes.byref(ctypes.c_ulong())
        ctypes.WinDLL("ws2_32").WSAIoctl(
            ctypes.c_void_p(descriptor), code, options, size, None, 0, returned, None, None
        )
