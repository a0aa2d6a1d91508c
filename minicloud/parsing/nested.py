"""Turns nested settings into keys and values.

For example, ``{"db": {"port": 5432}}`` becomes the key ``db/port`` with the value ``5432``.

The same rules apply to the files that ``cloudctl`` reads, and to the mappings that are given to the
Python clients.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any

from minicloud.common.keys import MAX_KEY_BYTES
from minicloud.parsing import entries, json_text
from minicloud.parsing.text import BadInput


def flat_settings(document: dict[str, Any], max_value_bytes: int) -> Iterator[tuple[str, bytes]]:
    """The names of nested objects are joined by slashes. Raises BadInput."""
    seen: set[str] = set()
    for key, value in _flatten(document, ""):
        if key in seen:
            raise BadInput(f"two settings have the key {json_text.describe(key)}")
        # Do not add a key to ``seen`` if it is too long to be stored. Such a key normally causes an
        # error later. But if the option --only filters it out, we keep going, and remembering many
        # such keys would fill the memory.
        if len(key) <= MAX_KEY_BYTES:
            seen.add(key)
        try:
            data = _stored_value(value, max_value_bytes)
        except BadInput as error:
            raise BadInput(f"{json_text.describe(key)}: {error.reason}") from None
        yield key, data


def _flatten(document: dict[str, Any], path: str) -> Iterator[tuple[str, Any]]:
    for name, value in document.items():
        if isinstance(value, dict) and value:
            yield from _flatten(value, f"{path}{name}/")
        else:
            yield path + name, value


def _stored_value(value: Any, max_value_bytes: int) -> bytes:
    """Text is stored as it is, null as an empty value, and a list as JSON. Raises BadInput."""
    if value is None:
        return b""
    if isinstance(value, bytes):
        return value
    text = json_text.as_text(value)
    if text is not None:
        return entries.to_bytes(text)
    data = bytearray()
    for piece in json_text.dump_in_pieces(value):
        data += entries.to_bytes(piece)
        if len(data) > max_value_bytes:
            raise BadInput(f"a value has at most {max_value_bytes} bytes, and this list has more")
    return bytes(data)
