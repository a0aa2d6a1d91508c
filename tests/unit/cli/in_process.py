"""What the ``cloudctl`` fixture takes and returns."""

import io
from collections.abc import Callable

from attrs import frozen

SERVER = "127.0.0.1:9001"
"""The server that ``cloudctl`` uses by default."""


@frozen
class Result:
    """The result of a command."""

    status: int
    out: bytes
    err: str


Cloudctl = Callable[..., Result]


class Terminal(io.StringIO):
    """A terminal that records its output."""

    encoding = "utf-8"

    def isatty(self) -> bool:
        return True
