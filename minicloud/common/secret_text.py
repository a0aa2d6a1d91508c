"""Text and bytes whose ``repr`` hides them, because Sentry records the variables of a traceback."""

from __future__ import annotations


class SecretText(str):
    """Text that is or contains a token. Any text that is derived from it is not hidden."""

    __slots__ = ()

    def __repr__(self) -> str:
        return "<secret>"


class SecretBytes(bytes):
    def __repr__(self) -> str:
        return "<secret>"


def hidden(token: str) -> str:
    """Return a token that no traceback shows. Assign it to the variable that holds the original."""
    if isinstance(token, bytes):  # a mistake, which raises TypeError later
        return SecretBytes(token)
    return SecretText(token) if isinstance(token, str) and not isinstance(token, SecretText) else token
