"""Explains why Windows refuses a port on which nothing seems to listen."""

from __future__ import annotations

RESERVED_PORT = (
    "is reserved by Windows for Hyper-V, WSL or Docker, or held by another program. "
    "To see the reserved ports, run 'netsh interface ipv4 show excludedportrange protocol=tcp'"
)

_WSAEACCES = 10013


def is_reserved_port(error: OSError | None) -> bool:
    """Python translates the error's ``errno`` to EACCES.

    So only ``winerror`` has Windows' number.
    """
    return getattr(error, "winerror", None) == _WSAEACCES
