"""What the ``cloudctl`` fixture takes and returns."""

import io
from collections.abc import Callable

import pytest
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


class RecordingTerminal(io.StringIO):
    """A terminal that records its output."""

    encoding = "utf-8"

    def isatty(self) -> bool:
        return True


def answer(monkeypatch: pytest.MonkeyPatch, text: str) -> None:
    """Type an answer."""

    def ask(question: str) -> str:
        print(question, end="")
        return text

    monkeypatch.setattr("sys.stdin", RecordingTerminal())
    monkeypatch.setattr("click.termui.visible_prompt_func", ask)


class _Pipe(io.BytesIO):
    def seekable(self) -> bool:
        return False


def pipe_in(monkeypatch: pytest.MonkeyPatch, content: bytes) -> None:
    """Make stdin a pipe with this content."""
    monkeypatch.setattr("sys.stdin", io.TextIOWrapper(_Pipe(content)))
