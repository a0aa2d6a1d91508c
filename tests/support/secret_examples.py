"""Reads ``secret_examples.json``: what both ``cloudctl`` and the dashboard must mask."""

import json
from collections.abc import Sequence
from pathlib import Path

from attrs import frozen


@frozen
class MarkedValue:
    """A key and its value. What must be masked stands between « and »."""

    key: str
    value: str

    @property
    def text(self) -> str:
        """The value as it is stored."""
        return self.value.replace("«", "").replace("»", "")

    def marked_at(self, spans: Sequence[tuple[int, int]]) -> str:
        """Return the stored value with « and » around these parts."""
        text = self.text
        for start, end in reversed(spans):
            text = f"{text[:start]}«{text[start:end]}»{text[end:]}"
        return text


_TABLE = json.loads(Path(__file__).with_suffix(".json").read_text(encoding="utf-8"))

SECRET_KEYS: list[str] = _TABLE["secret_keys"]
PLAIN_KEYS: list[str] = _TABLE["plain_keys"]
VALUES = [MarkedValue(**row) for row in _TABLE["values"]]
