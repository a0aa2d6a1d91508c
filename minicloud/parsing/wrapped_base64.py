"""Recognizes a line of a secret in base64 that was pasted with its line breaks.

In an env file or a ``.properties`` file, a line such as ``c2VjcmV0IQ==`` is valid, and would become
the name of a key. No mask hides a name. ``static/folder/wrapped-base64.js`` has the same rules.
"""

from __future__ import annotations

import re

MIN_FULL_LINE = 40  # The length from which base64 counts as a full line. Tools wrap it at 60, 64 or 76 characters.

_FULL_LINE = re.compile(rf"(?<![\w+/-])[\w+/-]{{{MIN_FULL_LINE},}}+\Z", re.ASCII)

# Matches a line of base64. Only these characters can come before a single ``=``.
_LINE = re.compile(r"[\w+/-]++(?:==|(?<=[AEIMQUYcgkosw048])=)?", re.ASCII)
_ORDINARY_NAME = re.compile(r"(?:[A-Z]{4,}|[a-z]{4,}|[A-Z0-9]*+_[A-Z0-9_]*+|[a-z0-9]*+_[a-z0-9_]*+)=?")

# Matches the beginning of a name such as ``Serilog__WriteTo__0__Args__connectionString``.
_DOTNET_NAME = re.compile(r"[A-Z][a-z]{2}\w*__")
_UNLIKE_A_NAME = re.compile(r"[0-9+]|==|[A-Za-z]{64}")


def is_wrapped_base64(previous: str, line: str) -> bool:
    """Return whether a line continues the previous line's base64, or is a secret by itself."""
    # ``DB_PASSWORD=`` is an empty value, even below a long secret.
    if not _LINE.fullmatch(line := line.strip(" \t")) or _ORDINARY_NAME.fullmatch(line) or _DOTNET_NAME.match(line):
        return False
    above = _FULL_LINE.search(previous.rstrip(" \t").removesuffix("\\"))
    if above and (line.endswith("==") or _has_both_cases(above[0])):
        return not line.endswith("=") or len(line) % 4 == 0 or len(above[0] + line) % 4 == 0
    is_long = len(line) >= (MIN_FULL_LINE // 2 if line.endswith("==") else MIN_FULL_LINE)
    return is_long and len(line) % 4 == 0 and _has_both_cases(line) and _UNLIKE_A_NAME.search(line) is not None


def _has_both_cases(text: str) -> bool:
    return text not in (text.lower(), text.upper())
