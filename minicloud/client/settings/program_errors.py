"""Decides whether the exception that ends a Python program's settings is a crash."""

from __future__ import annotations

import sys
import threading

from minicloud.client.transports.interface import Transport

# The last two are the statuses of a program that has been told to stop, by SIGINT or SIGTERM.
_ORDERLY_STATUSES = (None, 0, 130, 143)


def is_crash(error: object) -> bool:
    """``error`` has left the settings' ``with`` block, or is the result of ``ending_error``."""
    if isinstance(error, SystemExit):
        return error.code not in _ORDERLY_STATUSES
    # Twisted's CancelledError asks for an orderly end, as asyncio's does, but it is an Exception.
    defer = sys.modules.get("twisted.internet.defer")
    return isinstance(error, Exception) and not (defer and isinstance(error, defer.CancelledError))


def ending_error(transport: Transport) -> Exception | None:
    """Return the uncaught exception because of which a client's cleanups are running, if any.

    An exception that leaves the client's ``with`` block counts, because a closed client cannot
    report it once it has turned out to be uncaught.
    """
    error = transport.block_error
    # An interactive interpreter keeps its last error, although it goes on.
    if error is None and not threading.main_thread().is_alive() and not hasattr(sys, "ps1"):
        error = getattr(sys, "last_value", None)
    return error if isinstance(error, Exception) else None
