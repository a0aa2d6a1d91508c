"""Sends a large body at the client's pace, building one piece per reactor turn."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from typing import Protocol

from minicloud.http.output import Stream


class Pieces(Protocol):
    """A large body."""

    def next_piece(self) -> bytes | None:
        """Return the next piece, which may be empty, or None at the end. Must not take more than a few milliseconds."""

    def free_in_steps(self) -> Iterator[None]:
        """Free the remaining data, a little per iteration. Called once, even if the whole body was sent."""


class PieceSender:
    """Sends one body and ends the stream. If the client disconnects, the unsent data is freed.

    If the callback ``then`` is given, it is called after the body, and the stream stays open.
    """

    def __init__(self, pieces: Pieces, stream: Stream, then: Callable[[], object] | None = None) -> None:
        self._pieces = pieces
        self._stream = stream
        self._then = then
        self._rest: Iterator[None] | None = None
        """Frees the rest of the body, step by step. None while the body is being sent."""
        self._is_scheduled = False
        stream.has_end = then is None
        stream.on_room = self._continue
        stream.on_end = self._begin_to_free
        self._continue()

    def _continue(self) -> None:
        if not self._is_scheduled:
            self._is_scheduled = True
            self._stream.turns.do_next_turn(self._take_turn)

    def _take_turn(self) -> None:
        self._stream.turns.do_costly(self._step)

    def _step(self) -> None:
        self._is_scheduled = False
        if self._rest is not None:
            self._free(self._rest)
        elif self._stream.has_room:
            self._send_piece()

    def _send_piece(self) -> None:
        try:
            piece = self._pieces.next_piece()
        except Exception:
            self._stream.abort()  # otherwise the client would wait forever
            raise
        if piece is None and self._then is not None:
            self._begin_to_free()
            self._then()
        elif piece is None:
            self._stream.end()
        else:
            self._stream.write(piece)
            self._continue()

    def _begin_to_free(self) -> None:
        self._rest = self._pieces.free_in_steps()
        self._continue()

    def _free(self, rest: Iterator[None]) -> None:
        for _ in rest:
            if not self._stream.turns.has_time():
                self._continue()
                return
