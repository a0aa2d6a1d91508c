"""What makes a key or a prefix valid."""

from __future__ import annotations

import re

MAX_KEY_BYTES = 1024  # The length counts in UTF-8. Keys must be short, because every listing contains them.

_CONTROL_CHARACTER = re.compile(r"[\x00-\x1f\x7f-\x9f]")


def key_problem(key: bytes) -> str | None:
    """Return what is wrong with a percent-decoded key, or None.

    A key is 1 to MAX_KEY_BYTES bytes of UTF-8 without control characters (U+0000 to U+001F, U+007F
    to U+009F).
    """
    if not 1 <= len(key) <= MAX_KEY_BYTES:
        return f"a key has 1 to {MAX_KEY_BYTES} bytes, this one has {len(key)}"
    try:
        text = key.decode("utf-8")
    except UnicodeDecodeError as error:
        return f"a key must be UTF-8 text, but byte {error.start} of this one is invalid"
    return _control_problem("a key", text)


def prefix_problem(name: str, text: str) -> str | None:
    """Like ``key_problem``, for a prefix or a listing's start position, which may be empty."""
    length = len(text.encode("utf-8"))
    if length > MAX_KEY_BYTES:
        return f"{name} has at most {MAX_KEY_BYTES} bytes, this one has {length}"
    return _control_problem(name, text)


def _control_problem(name: str, text: str) -> str | None:
    control = _CONTROL_CHARACTER.search(text)
    if control is None:
        return None
    return f"{name} must not have control characters, but has U+{ord(control[0]):04X} at character {control.start()}"
