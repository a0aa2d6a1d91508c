"""Reads a JWKS, the JSON document in which an issuer publishes its public keys (RFC 7517)."""

from __future__ import annotations

from typing import Any, Literal, TypeAlias

import msgspec
from attrs import field, frozen
from msgspec import Struct

MAX_JWKS_BYTES = 512 * 1024  # Real ones have a few kB.

MAX_KEYS = 256  # Real issuers have a few. Loading this many blocks a node for some 20 ms.

MIN_RSA_BITS = 2048  # RFC 7518, section 3.3

# With a longer key or exponent, each check of a stranger's signature would block the node.
MAX_RSA_BITS = 16384
MAX_EXPONENT_BITS = 64

_ALGORITHMS_BY_CURVE = {"P-256": "ES256", "P-384": "ES384", "P-521": "ES512"}


@frozen
class PublicKey:
    """Two objects are equal if they hold the same key, even if they come from different fetches."""

    _numbers: dict[str, str]
    _loaded: Any = field(eq=False)  # a ``jwt.PyJWK``

    def has_signed(self, text: str) -> bool:
        """PyJWT does not get to check the claims: it has its own clock, and only one leeway."""
        import jwt

        try:
            jwt.PyJWS().decode(text, self._loaded, [self._loaded.algorithm_name])
        except (jwt.PyJWTError, ValueError, RecursionError):
            return False
        return True


# The keys by their ``kid`` and their algorithm. Keys of different types may share a ``kid``
# (RFC 7517, section 4.5).
KeySet: TypeAlias = dict[str, dict[str, PublicKey]]


class _Jwks(Struct):
    keys: list[Any]


class _Jwk(Struct):
    """A public key for signatures. Other entries do not fit this type."""

    kid: str
    kty: Literal["RSA", "EC"]
    use: Literal["sig"] = "sig"
    key_ops: tuple[str, ...] = ("verify",)
    alg: str = ""
    d: None = None  # Whoever reads a published private key can sign with it.
    n: str = ""
    e: str = ""
    crv: str = ""
    x: str = ""
    y: str = ""

    @property
    def algorithm(self) -> str:
        """The only algorithm for this key (RFC 8725, section 3.1). Empty if we have none."""
        own = "RS256" if self.kty == "RSA" else _ALGORITHMS_BY_CURVE.get(self.crv, "")
        return own if self.alg in ("", own) and "verify" in self.key_ops else ""


def read_key_set(content: bytes | str) -> KeySet:
    """Skip the keys that we cannot use (RFC 7517, section 5). Raises ValueError."""
    try:
        entries = msgspec.json.decode(content, type=_Jwks).keys
    except (ValueError, RecursionError):
        raise ValueError('expected a JWKS, which is a JSON object with a list "keys"') from None
    candidates = [jwk for entry in entries if (jwk := _as_jwk(entry)) and jwk.algorithm]
    if len(candidates) > MAX_KEYS:
        raise ValueError(f"expected a JWKS with at most {MAX_KEYS} keys")
    keys: KeySet = {}
    for jwk in candidates:
        if (key := _public_key(jwk)) is not None:
            keys.setdefault(jwk.kid, {}).setdefault(jwk.algorithm, key)
    return keys


def _as_jwk(entry: object) -> _Jwk | None:
    try:
        return msgspec.convert(entry, _Jwk)
    except ValueError:
        return None


def _public_key(jwk: _Jwk) -> PublicKey | None:
    """Return None for a key that is malformed or too weak."""
    import jwt

    numbers = {"n": jwk.n, "e": jwk.e} if jwk.kty == "RSA" else {"crv": jwk.crv, "x": jwk.x, "y": jwk.y}
    try:
        loaded = jwt.PyJWK({"kty": jwk.kty, **numbers}, jwk.algorithm)
    except (jwt.PyJWTError, ValueError):
        return None
    return PublicKey(numbers, loaded) if jwk.kty == "EC" or _has_usable_size(loaded.key) else None


def _has_usable_size(rsa_key: Any) -> bool:
    exponent: int = rsa_key.public_numbers().e
    return MIN_RSA_BITS <= rsa_key.key_size <= MAX_RSA_BITS and exponent.bit_length() <= MAX_EXPONENT_BITS
