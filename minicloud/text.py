"""Makes text safe for one line of a log or a terminal."""

from __future__ import annotations


def printable(text: str) -> str:
    """Escape all characters that could end the line or control a terminal."""
    if text.isprintable():
        return text
    return "".join(
        character if character.isprintable() else character.encode("unicode_escape").decode() for character in text
    )


def one_line(error: object) -> str:
    """Return the message of an error on one line, or its type if it has no message."""
    return " ".join(str(error).split()) or type(error).__name__
