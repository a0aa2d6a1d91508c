"""Looks up one host name with the system's resolver."""

from __future__ import annotations

import socket
from collections.abc import Callable
from threading import Thread
from typing import TypeAlias

Resolver: TypeAlias = Callable[[str, Callable[[list[str] | OSError], None]], None]
"""Begins the lookup of a host name, and calls the function with the addresses or the error."""


def resolve_in_thread(name: str, done: Callable[[list[str] | OSError], None]) -> None:
    """Look a name up (a Resolver). ``getaddrinfo`` cannot be interrupted, so its thread must not delay the end of a loop or a process."""

    def resolve() -> None:
        try:
            found = socket.getaddrinfo(name, None, type=socket.SOCK_STREAM)
        except (OSError, UnicodeError) as error:
            done(error if isinstance(error, OSError) else OSError(str(error)))
        else:  # A link-local IPv6 address needs its zone.
            done([f"{each[0]}%{each[3]}" if len(each) == 4 and each[3] else str(each[0]) for *_, each in found])

    Thread(target=resolve, name="minicloud lookup", daemon=True).start()
