"""Escapes the characters of an export that could control a terminal, or reorder its text."""

from __future__ import annotations

import codecs
import json
import re

from minicloud.common.text import printable

_MAYBE_UNPRINTABLE = re.compile(r"[^\t\n -~]")


class TerminalEscaper:
    """Escapes UTF-8 text that arrives in pieces. Tabs and line breaks stay.

    In JSON, we use JSON's escapes, such as ``\\u009b``. In other text, we use the same escapes as
    ``cloudctl list``, such as ``\\x9b``, which YAML also reads in double quotes.
    """

    def __init__(self, *, is_json: bool) -> None:
        self._is_json = is_json
        # A piece may end in the middle of a character.
        self._decoder = codecs.getincrementaldecoder("utf-8")("backslashreplace")

    def escape(self, piece: bytes) -> bytes:
        """Return the next piece for the terminal."""
        return _MAYBE_UNPRINTABLE.sub(self._escape_character, self._decoder.decode(piece)).encode()

    def _escape_character(self, match: re.Match[str]) -> str:
        character = match[0]
        if self._is_json and not character.isprintable():
            return json.dumps(character).strip('"')
        return printable(character)
