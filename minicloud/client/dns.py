"""Looks up one host name with the system's resolver."""

from __future__ import annotations

import socket
from collections.abc import Callable
from typing import TypeAlias

from minicloud.client.guards.forks import start_thread

# Starts the lookup of a host name, and later calls its second argument with the addresses or the
# error.
Resolver: TypeAlias = Callable[[str, Callable[[list[str] | OSError], None]], None]


def resolve_in_thread(name: str, done: Callable[[list[str] | OSError], None]) -> None:
    """``getaddrinfo`` cannot be interrupted.

    So it runs in a daemon thread, which does not delay the shutdown of an event loop or of the
    process.
    """

    def resolve() -> None:
        try:
            found = socket.getaddrinfo(name, None, type=socket.SOCK_STREAM)
        except (OSError, UnicodeError) as error:
            done(error if isinstance(error, OSError) else OSError(str(error)))
        else:  # A link-local IPv6 address needs its zone.
            done([f"{each[0]}%{each[3]}" if len(each) == 4 and each[3] else str(each[0]) for *_, each in found])

    try:
        start_thread(resolve, "minicloud lookup")
    except RuntimeError:  # No thread can be started.
        resolve()
