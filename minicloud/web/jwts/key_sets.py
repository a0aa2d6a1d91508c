"""Reads a JWKS, the JSON document in which an issuer publishes its public keys (RFC 7517)."""

from __future__ import annotations

from base64 import urlsafe_b64decode, urlsafe_b64encode
from typing import Any, NamedTuple, TypeAlias

import msgspec
from attrs import field, frozen
from msgspec import Struct

MAX_JWKS_BYTES = 512 * 1024  # Real ones have a few kB.

MAX_KEYS = 256  # Real issuers have a few. Loading this many blocks a node for some 20 ms.

MIN_RSA_BITS = 2048  # RFC 7518, section 3.3

# With a longer key or exponent, each check of a stranger's signature would block the node.
MAX_RSA_BITS = 16384
MAX_EXPONENT_BITS = 64

_SIGNING_USES = ("sig", "jwt-svid")  # A bundle of SPIFFE has the second one.


class _Curve(NamedTuple):
    algorithm: str
    coordinate_bytes: int


_CURVES = {"P-256": _Curve("ES256", 32), "P-384": _Curve("ES384", 48), "P-521": _Curve("ES512", 66)}


@frozen
class PublicKey:
    """Two objects are equal if they hold the same key, even if they come from different fetches."""

    _numbers: object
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


@frozen
class Jwks:
    keys: KeySet
    skipped: dict[str, str]  # Why we cannot use a key, by its ``kid``.


class _Document(Struct):
    keys: list[Any]


class _Jwk(Struct):
    kid: str
    kty: str
    use: str = "sig"
    key_ops: tuple[str, ...] = ()
    alg: str = ""
    d: Any = None
    n: str = ""
    e: str = ""
    crv: str = ""
    x: str = ""
    y: str = ""

    @property
    def algorithm(self) -> str:
        """The only algorithm for this key (RFC 8725, section 3.1)."""
        return "RS256" if self.kty == "RSA" else _CURVES[self.crv].algorithm


def read_key_set(content: bytes | str) -> Jwks:
    """Skip the keys that we cannot use (RFC 7517, section 5). Raises ValueError."""
    try:
        entries = msgspec.json.decode(content, type=_Document).keys
    except (ValueError, RecursionError):
        raise ValueError('expected a JWKS, which is a JSON object with a list "keys"') from None
    jwks = Jwks({}, {})
    candidates = []
    for entry in entries:
        if isinstance(entry, dict) and isinstance(kid := entry.get("kid"), str):
            try:
                candidates.append(_as_signing_key(entry))
            except ValueError as error:
                jwks.skipped[kid] = str(error)
    if len(candidates) > MAX_KEYS:
        raise ValueError(f"expected a JWKS with at most {MAX_KEYS} keys")
    for jwk in candidates:
        try:
            key = _rsa_key(jwk) if jwk.kty == "RSA" else _ecdsa_key(jwk)
        except ValueError as error:
            jwks.skipped[jwk.kid] = str(error)
        else:
            jwks.keys.setdefault(jwk.kid, {}).setdefault(jwk.algorithm, key)
    return jwks


def _as_signing_key(entry: dict[str, Any]) -> _Jwk:
    """Raises ValueError. For an absent member, .NET writes null, or an empty ``key_ops``."""
    jwk = msgspec.convert({name: value for name, value in entry.items() if value is not None}, _Jwk)
    if jwk.d is not None:
        raise ValueError("its private part d is published, so anybody can sign with it")
    if jwk.use not in _SIGNING_USES:
        raise ValueError(f"its use is {jwk.use!r}, not 'sig'")
    if jwk.key_ops and "verify" not in jwk.key_ops:
        raise ValueError("its key_ops lack 'verify'")
    if jwk.kty not in ("RSA", "EC"):
        raise ValueError(f"its kty is {jwk.kty!r}, not 'RSA' or 'EC'")
    if jwk.kty == "EC" and jwk.crv not in _CURVES:
        raise ValueError(f"its crv is {jwk.crv!r}, not one of {', '.join(_CURVES)}")
    if jwk.alg not in ("", jwk.algorithm):
        raise ValueError(f"its alg is {jwk.alg!r}, not {jwk.algorithm!r}")
    return jwk


def _rsa_key(jwk: _Jwk) -> PublicKey:
    """Raises ValueError."""
    import jwt

    try:
        loaded = jwt.PyJWK({"kty": "RSA", "n": jwk.n, "e": jwk.e}, jwk.algorithm)
    except (jwt.PyJWTError, ValueError):
        raise ValueError("its n and e are not the numbers of a key") from None
    numbers = loaded.key.public_numbers()
    if not MIN_RSA_BITS <= (bits := numbers.n.bit_length()) <= MAX_RSA_BITS:
        raise ValueError(f"its modulus n has {bits} bits, not {MIN_RSA_BITS} to {MAX_RSA_BITS}")
    if numbers.e.bit_length() > MAX_EXPONENT_BITS:
        raise ValueError(f"its exponent e has over {MAX_EXPONENT_BITS} bits")
    return PublicKey(numbers, loaded)


def _ecdsa_key(jwk: _Jwk) -> PublicKey:
    """Raises ValueError."""
    import jwt

    size = _CURVES[jwk.crv].coordinate_bytes
    try:
        point = {"x": _resized(jwk.x, size), "y": _resized(jwk.y, size)}
        loaded = jwt.PyJWK({"kty": "EC", "crv": jwk.crv, **point}, jwk.algorithm)
    except (jwt.PyJWTError, ValueError, OverflowError):
        raise ValueError(f"its coordinates x and y are not a point of {jwk.crv}") from None
    return PublicKey(loaded.key.public_numbers(), loaded)


def _resized(coordinate: str, size: int) -> str:
    """Write the same number with ``size`` bytes, as PyJWT and RFC 7518, section 6.2.1.2 demand.

    Issuers in Java drop a leading zero, or add one as a sign.
    """
    number = int.from_bytes(urlsafe_b64decode(coordinate + "=="))
    return urlsafe_b64encode(number.to_bytes(size)).rstrip(b"=").decode("ascii")
