"""What a terminal can show."""

from __future__ import annotations

import os
from contextlib import suppress
from typing import TextIO

DEFAULT_WIDTH = 80  # for a terminal that does not report its size


def has_colors(stream: TextIO) -> bool:
    return stream.isatty() and not os.environ.get("NO_COLOR") and os.environ.get("TERM") != "dumb"


def width(stream: TextIO) -> int | None:
    """Return the width of the stream's terminal in columns, or None if it is not a terminal."""
    if not stream.isatty():
        return None
    with suppress(ValueError):
        return max(int(os.environ.get("COLUMNS", "")), 1)
    with suppress(OSError, ValueError):
        return os.get_terminal_size(stream.fileno()).columns or DEFAULT_WIDTH
    return DEFAULT_WIDTH


def keep_urls_whole(text: str, stream: TextIO) -> str:
    """Begin a new line before each URL that the terminal's edge would cut in two."""
    # The terminal wraps all other text itself, so that a command in it can be copied as one line.
    columns = width(stream)
    if columns is None:
        return text
    lines = []
    for line in text.split("\n"):
        first, *words = line.split(" ")
        lines.append(first)
        for word in words:
            start = (len(lines[-1]) + 1) % columns
            if "://" in word and start > 0 and start + len(word) > columns:
                lines.append(word)
            else:
                lines[-1] += f" {word}"
    return "\n".join(lines)
