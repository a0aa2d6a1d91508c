"""Parses TOML into the values that ``json_text`` has. The text may hold secrets, so no error quotes a value."""

from __future__ import annotations

import re
import tomllib
from contextlib import suppress
from typing import Any

from minicloud.inputs.json_text import NUMBER_OR_BOOLEAN, Literal
from minicloud.inputs.text import WINDOWS_PATH, BadInput

_PLACE = re.compile(r"(.*?)(?: \(at (?:line (\d+), column (\d+)|end of document)\))?", re.DOTALL)
_STRING_OR_COMMENT = re.compile(
    r'''"""(?:[^\\]|\\.)*?"{3,5}|'{3}.*?'{3,5}|"(?:[^"\\]|\\.)*+"|'[^']*'|#[^\n]*''', re.DOTALL
)
_TIME = re.compile(r"(?:\d{4}-\d\d-\d\d[Tt ])?\d\d:\d\d:\d\d(?:\.\d+)?(?:[Zz]|[-+]\d\d:\d\d)?")

_BACKSLASH = "in double quotes, a backslash begins an escape; put the value in single quotes"
_REASONS = {
    "Unescaped": _BACKSLASH,
    "Invalid hex": _BACKSLASH,
    "Invalid value": "text needs straight quotes",
    "Cannot overwrite": "this name occurs twice",
    "Expected '='": "expected NAME = value",
    "Illegal character '\\n'": "expected a closing quote",
}
"""What to say instead of tomllib's messages that begin with these words."""


def parse(text: str) -> dict[str, Any]:
    """Return the document. Fractions and times stay as they are written; whole numbers become decimal. Raises BadInput."""
    try:
        document = tomllib.loads(text, parse_float=_fraction)
    except ValueError as error:
        found = _PLACE.fullmatch(str(error))
        assert found is not None
        reason = next((said for words, said in _REASONS.items() if found[1].startswith(words)), found[1])
        line, column = int(found[2] or 0), int(found[3] or 0)
        if line and text.split("\n")[line - 1][column - 1 : column] == "\xa0":
            reason = "found a no-break space, as in text from a web page"
        raise BadInput(f"expected valid TOML: {reason}", line, column) from None
    for string in _STRING_OR_COMMENT.finditer(text):
        if string[0].startswith('"') and WINDOWS_PATH.match(string[0].lstrip('"')):
            raise BadInput(_BACKSLASH, text.count("\n", 0, string.start()) + 1)
    times = {}
    for written in _TIME.findall(_STRING_OR_COMMENT.sub("", text)):
        with suppress(ValueError):
            times[tomllib.loads(f"time = {written}")["time"].isoformat()] = written
    return dict(_as_written(document, times))


def _fraction(text: str) -> str:
    text = text.replace("_", "").removeprefix("+")
    return Literal(text) if NUMBER_OR_BOOLEAN.fullmatch(text) else text


def _as_written(value: Any, times: dict[str, str]) -> Any:
    if isinstance(value, dict):
        return {name: _as_written(item, times) for name, item in value.items()}
    if isinstance(value, list):
        return [_as_written(item, times) for item in value]
    if isinstance(value, int):
        return Literal(str(value).lower())
    return value if isinstance(value, str) else times.get(value.isoformat(), value.isoformat())
