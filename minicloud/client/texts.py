"""Decodes values as text. No error contains the value, which may be a secret."""

from __future__ import annotations

from collections.abc import Mapping
from contextlib import suppress
from typing import TypeVar, overload

_Default = TypeVar("_Default")


class NotText(ValueError, AttributeError):
    """The error of a property ``text``.

    Mocks and ``inspect.getmembers`` read every property, and tolerate only an AttributeError.
    """


def text_of(key: str, value: bytes, error: type[ValueError] = ValueError) -> str:
    with suppress(UnicodeDecodeError):  # That error contains the value.
        return value.decode("utf-8")
    raise error(f"the value of the key {key!r} is not text in UTF-8")


class MappingWithText(Mapping[str, bytes]):
    @overload
    def get_text(self, key: str) -> str | None: ...

    @overload
    def get_text(self, key: str, default: _Default) -> str | _Default: ...

    def get_text(self, key: str, default: object = None) -> object:
        """Return the value of ``key`` as text, or ``default`` if there is no such key.

        Raises ValueError if the value is not UTF-8.
        """
        value = self.get(key)
        return default if value is None else text_of(key, value)
