"""Reads the text of a JWT (RFC 7519), without checking its signature.

Anybody can write such a text, so only a node's check makes its claims true.
"""

from __future__ import annotations

import json
import re
from base64 import urlsafe_b64decode
from contextlib import suppress
from functools import lru_cache

# The header, the claims and the signature, each in base64url. The header is a JSON object, so it
# begins with a brace.
_PARTS = re.compile(r"(e[wy][\w-]*)\.([\w-]*)\.[\w-]*", re.ASCII)


def has_jwt_form(token: str) -> bool:
    return _PARTS.fullmatch(token) is not None


def header_and_claims(token: str) -> tuple[bytes, bytes]:
    """Return both as JSON, which may be malformed. Raises ValueError."""
    if (parts := _PARTS.fullmatch(token)) is None:
        raise ValueError("expected three parts in base64url")
    return urlsafe_b64decode(parts[1] + "=="), urlsafe_b64decode(parts[2] + "==")


@lru_cache(maxsize=16)  # A client asks for each attempt of a write.
def claimed_identity(token: str, *, with_audience: bool = False) -> str:
    """Return a text that all JWTs with this issuer and subject share. It is empty for a secret."""
    with suppress(ValueError, RecursionError):
        match claims := json.loads(header_and_claims(token)[1]):
            case {"iss": str(issuer), "sub": str(subject)}:
                return json.dumps([issuer, subject, claims.get("aud") if with_audience else None])
    return ""


def is_jwt(token: str) -> bool:
    """Unlike ``has_jwt_form``, this does not take a secret such as ``eyes.only.42`` for a JWT."""
    return bool(claimed_identity(token))
