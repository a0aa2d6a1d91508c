"""Issuers of JWTs for tests. They sign without PyJWT, so that a mistake in its use cannot cancel out."""

from __future__ import annotations

import json
import threading
import time
from base64 import urlsafe_b64encode
from contextlib import contextmanager
from functools import cache
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from itertools import count

from attrs import define, field, frozen
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import ec, padding, rsa, utils

from tests.support.certificates import Authority

AUDIENCE = "https://kv.example.com"
SUBJECT = "repo:acme@17/shop@42:environment:production"
DISCOVERY_PATH = "/.well-known/openid-configuration"

_CURVES = {
    "ES256": ("P-256", ec.SECP256R1(), hashes.SHA256()),
    "ES384": ("P-384", ec.SECP384R1(), hashes.SHA384()),
    "ES512": ("P-521", ec.SECP521R1(), hashes.SHA512()),
}
_serial_numbers = count()


def base64url(content):
    """Anything but bytes is written as JSON first."""
    data = content if isinstance(content, bytes) else json.dumps(content).encode()
    return urlsafe_b64encode(data).rstrip(b"=").decode()


def _bytes_of(number, bits=0):
    return number.to_bytes(((bits or number.bit_length()) + 7) // 8)


@frozen
class Key:
    kid: str
    algorithm: str
    private: object

    def jwk(self, **changes):
        public = self.private.public_key().public_numbers()
        if self.algorithm == "RS256":
            fields = {"kty": "RSA", "n": base64url(_bytes_of(public.n)), "e": base64url(_bytes_of(public.e))}
        else:
            x, y = (base64url(_bytes_of(each, self.private.key_size)) for each in (public.x, public.y))
            fields = {"kty": "EC", "crv": _CURVES[self.algorithm][0], "x": x, "y": y}
        return {"kid": self.kid, "use": "sig", "alg": self.algorithm} | fields | changes

    def sign(self, data):
        if self.algorithm == "RS256":
            return self.private.sign(data, padding.PKCS1v15(), hashes.SHA256())
        pair = utils.decode_dss_signature(self.private.sign(data, ec.ECDSA(_CURVES[self.algorithm][2])))
        return b"".join(_bytes_of(each, self.private.key_size) for each in pair)


@cache
def key(kid, algorithm="ES256", bits=2048):
    """The same arguments give the same key, because making one for RSA is slow."""
    if algorithm == "RS256":
        return Key(kid, algorithm, rsa.generate_private_key(65537, bits))
    return Key(kid, algorithm, ec.generate_private_key(_CURVES[algorithm][1]))


@define
class MockIssuer:
    url: str = "https://issuer.test"
    now: object = time.time
    keys: list = field(factory=lambda: [key("first")])
    asked: list = field(factory=list)
    """The path of each request."""
    overrides: dict = field(factory=dict)
    """Maps a path to the status and the body that replace its usual response."""

    def jwks(self):
        return json.dumps({"keys": [each.jwk() for each in self.keys]}).encode()

    def jwt(self, subject=SUBJECT, lasts_s=900, *, signer=None, header=None, sign=None, **claims):
        """The newest key signs by default. A claim or a header of None is left out."""
        signer = signer or self.keys[-1]
        usual = {"iss": self.url, "sub": subject, "aud": AUDIENCE, "exp": self.now() + lasts_s}
        parts = (
            {"typ": "JWT", "alg": signer.algorithm, "kid": signer.kid} | (header or {}),
            usual | {"jti": next(_serial_numbers)} | claims,
        )
        text = ".".join(base64url({name: each for name, each in part.items() if each is not None}) for part in parts)
        return f"{text}.{base64url((sign or signer.sign)(text.encode()))}"

    def respond(self, path):
        self.asked.append(path)
        origin = "/".join(self.url.split("/")[:3])
        discovery = json.dumps({"issuer": self.url, "jwks_uri": f"{origin}/keys"}).encode()
        own_path = self.url.removeprefix(origin).removesuffix("/")
        usual = {own_path + DISCOVERY_PATH: (200, discovery), "/keys": (200, self.jwks())}
        return (usual | self.overrides).get(path, (404, b""))


@contextmanager
def issuer_on_loopback(folder, issuer_class=MockIssuer):
    """Serve an issuer over HTTPS. Yield it, and its entry for ``jwt_issuers``."""
    issuer = issuer_class()

    class Handler(BaseHTTPRequestHandler):
        def do_GET(self):
            status, body = issuer.respond(self.path)
            self.send_response(status)
            self.send_header("Content-Length", str(len(body)))
            self.end_headers()
            self.wfile.write(body)

        def log_message(self, *_arguments): ...

    authority = Authority(folder, "issuer-ca")
    with ThreadingHTTPServer(("127.0.0.1", 0), Handler) as server:
        server.handle_error = lambda *_: None  # A node may refuse the certificate.
        context = authority.server_context("issuer")
        server.socket = context.wrap_socket(server.socket, server_side=True, do_handshake_on_connect=False)
        issuer.url = f"https://127.0.0.1:{server.server_address[1]}"
        thread = threading.Thread(target=server.serve_forever, args=(0.05,))
        thread.start()
        try:
            yield issuer, {"issuer": issuer.url, "audience": AUDIENCE, "ca_file": str(authority.file)}
        finally:
            server.shutdown()
            thread.join()
