"""Reads the file of ``--token-file``."""

from __future__ import annotations

from minicloud.common.limits import MAX_SECRETS, is_token
from minicloud.inputs.secret_lines import first_of, secrets_in
from minicloud.inputs.text import BadInput, to_utf8

_MAX_FILE_BYTES = 1024 * 1024
"""How much of the file is read. It may be a ``.env`` file with other variables."""


def read_token_file(path: str) -> str:
    """Return the token. Raises ValueError, which names the file but never shows the token."""
    try:
        with open(path, "rb") as file:
            token = _token_in(to_utf8(file.read(_MAX_FILE_BYTES)).decode("utf-8", "replace"))
    except OSError as error:
        raise ValueError(f"--token-file: cannot read {path!r}: {error.strerror or error}") from None
    except BadInput as error:
        raise ValueError(f"--token-file: {path!r}: AUTH_TOKEN: {error.reason}") from None
    if not is_token(token):
        expected = "a token: one line of printable ASCII without spaces"
        raise ValueError(f"--token-file: {path!r} must contain {expected}")
    return token


def _token_in(text: str) -> str:
    """Return the first token of a file such as a node's ``auth_token_file``, or "". Raises BadInput."""
    tokens = [first_of(each) for each in secrets_in(text, "auth_token")]
    if not tokens and text.lstrip().startswith("#"):
        # A file with a single word that begins with # holds a token, not a comment.
        return text.strip()
    return tokens[0] if 0 < len(tokens) <= MAX_SECRETS and all(map(is_token, tokens)) else ""
