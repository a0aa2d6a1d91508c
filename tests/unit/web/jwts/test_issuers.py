"""How a node gets and keeps the keys of an issuer."""

import json
from itertools import count

import pytest
from cryptography.hazmat.primitives.asymmetric import ec
from hypothesis import given, seed
from hypothesis import strategies as st
from twisted.internet.protocol import Factory, Protocol

from minicloud.web.jwts.issuers import FETCH_TIMEOUT_S, PAUSE_S, REFRESH_S, Issuer
from minicloud.web.jwts.key_sets import MAX_JWKS_BYTES, MAX_KEYS, Jwks, read_key_set
from tests.support.issuers import AUDIENCE, DISCOVERY_PATH, Key, MockIssuer, base64url, key
from tests.support.memory_http import MemoryNetwork
from tests.unit.web.jwts.trusting import JSON_VALUES, serve


class Fetcher:
    """An issuer, and a node's view of it after the first fetch."""

    def __init__(self, url="https://issuer.test"):
        self.network = MemoryNetwork()
        self.mock = MockIssuer(url)
        serve(self.network, self.mock)
        self.issuer = Issuer(url, AUDIENCE, self.network.sender(self.network.clock), self.network.clock)
        self.issuer.refresh()
        self.wait(0)

    def wait(self, seconds):
        self.network.clock.advance(seconds)
        for _ in range(5):
            self.network.settle()
            self.network.clock.advance(0)


def document(**fields):
    return 200, json.dumps(fields).encode()


@pytest.mark.parametrize("url", ["https://issuer.test", "https://issuer.test/", "https://issuer.test/id/17"])
def test_the_keys_are_found_by_discovery(url):
    issuer = Fetcher(url).issuer
    assert (list(issuer.keys), issuer.problem) == (["first"], "")


def test_keys_are_fetched_hourly_and_on_demand_but_not_too_often():
    fetcher = Fetcher()
    fetcher.wait(PAUSE_S - 1)
    fetcher.issuer.refresh()
    fetcher.wait(1)
    assert fetcher.mock.asked.count("/keys") == 1
    fetcher.issuer.refresh()
    fetcher.wait(0)
    fetcher.wait(REFRESH_S - 1)
    assert fetcher.mock.asked.count("/keys") == 2
    fetcher.wait(1)
    assert fetcher.mock.asked.count("/keys") == 3


@pytest.mark.parametrize(
    ("path", "response", "words"),
    [
        ("/keys", (503, b""), "/keys: status 503"),
        ("/keys", (302, b""), "status 302"),
        ("/keys", (200, None), "/keys: "),
        ("/keys", (200, b"<html>"), "expected a JWKS"),
        ("/keys", document(keys={}), "expected a JWKS"),
        ("/keys", (200, b'{"keys":' + b"[" * 100_000), "expected a JWKS"),
        ("/keys", document(keys=[], padding="x" * MAX_JWKS_BYTES), "longer than"),
        ("/keys", document(keys=[key("k").jwk()] * (MAX_KEYS + 1)), f"at most {MAX_KEYS} keys"),
        (DISCOVERY_PATH, (200, b"[]"), "expected a discovery document"),
        (
            DISCOVERY_PATH,
            document(issuer="https://issuer.test/", jwks_uri="https://issuer.test/keys"),
            "another issuer",
        ),
        (
            DISCOVERY_PATH,
            document(issuer="https://issuer.test", jwks_uri="http://issuer.test:443/keys"),
            "not an https://",
        ),
    ],
    ids=lambda each: each if isinstance(each, str) else "",
)
def test_a_failure_keeps_the_last_keys_until_a_retry_succeeds(path, response, words):
    fetcher = Fetcher()
    fetcher.mock.keys, fetcher.mock.overrides = [key("second")], {path: response}
    fetcher.wait(REFRESH_S)
    fetcher.wait(FETCH_TIMEOUT_S)
    assert (list(fetcher.issuer.keys), words in fetcher.issuer.problem) == (["first"], True)
    fetcher.mock.overrides = {}
    fetcher.wait(PAUSE_S)
    assert (list(fetcher.issuer.keys), fetcher.issuer.problem) == (["second"], "")
    assert "/elsewhere" not in fetcher.mock.asked


def test_a_jwks_without_a_usable_key_withdraws_all_keys():
    fetcher = Fetcher()
    fetcher.mock.overrides["/keys"] = document(keys=[{"kty": "oct", "kid": "first", "k": "AAAA"}])
    fetcher.wait(REFRESH_S)
    assert (fetcher.issuer.keys, "has no key" in fetcher.issuer.problem) == ({}, True)


def test_a_stop_ends_a_fetch_and_leaves_no_timer():
    fetcher = Fetcher()
    fetcher.mock.overrides["/keys"] = (200, None)
    fetcher.wait(REFRESH_S)
    results = []
    fetcher.issuer.wait_for_fetch(1).addCallback(results.append)
    fetcher.issuer.wait_for_fetch(1).addErrback(lambda _cancelled: None).cancel()
    fetcher.issuer.stop()
    fetcher.wait(0)
    assert (results, fetcher.network.clock.getDelayedCalls()) == ([False], [])


def jwks_of(*entries):
    return read_key_set(json.dumps({"keys": entries}))


@pytest.mark.medium
def test_other_keys_of_a_jwks_are_skipped_with_a_reason():
    rsa, ecdsa = key("k", "RS256"), key("k")
    others = [
        (key("k", "RS256", 1024).jwk(), "1024 bits"),
        (rsa.jwk(alg="RS512"), "'RS512'"),
        (rsa.jwk(alg="HS256"), "'HS256'"),
        (rsa.jwk(n=base64url(b"\xff" * 4096)), "32768 bits"),
        (rsa.jwk(n=base64url(bytes(128) + b"\xff" * 128)), "1024 bits"),
        (rsa.jwk(e=base64url(b"\xff" * 100)), "exponent"),
        (rsa.jwk(e="AQ"), "n and e"),
        (rsa.jwk(n=None), "n and e"),
        (rsa.jwk(n=7), "$.n"),
        (ecdsa.jwk(alg="ES384"), "'ES384'"),
        (ecdsa.jwk(use="enc"), "'enc'"),
        (ecdsa.jwk(use="x509-svid"), "'x509-svid'"),
        (ecdsa.jwk(key_ops=["encrypt"]), "key_ops"),
        (ecdsa.jwk(d="AAAA"), "private"),
        (ecdsa.jwk(crv="secp256k1"), "'secp256k1'"),
        (ecdsa.jwk(x=ecdsa.jwk()["y"]), "not a point"),
        (ecdsa.jwk(x="AQAA" + ecdsa.jwk()["x"]), "not a point"),
        ({"kty": "OKP", "kid": "k", "crv": "Ed25519", "x": ecdsa.jwk()["x"]}, "'OKP'"),
    ]
    for entry, words in others:
        jwks = jwks_of(entry)
        assert (jwks.keys, words in jwks.skipped["k"]) == ({}, True), jwks
    assert jwks_of(ecdsa.jwk(kid=None), "text") == Jwks({}, {})
    without_alg = {name: each for name, each in rsa.jwk(x5c=["unused"]).items() if name not in ("alg", "use")}
    assert list(jwks_of(*(entry for entry, _ in others), without_alg, ecdsa.jwk()).keys["k"]) == ["RS256", "ES256"]


@pytest.mark.parametrize("algorithm", ["ES256", pytest.param("RS256", marks=pytest.mark.medium)])
def test_null_and_empty_members_and_the_use_of_spiffe_do_not_matter(algorithm):
    jwk = key("k", algorithm).jwk()
    nulls = dict.fromkeys(("d", "n", "e", "crv", "x", "y", "key_ops", "x5c"))
    for entry in (nulls | jwk, jwk | {"use": None, "alg": None}, jwk | {"key_ops": []}, jwk | {"use": "jwt-svid"}):
        assert (jwks_of(entry), list(jwks_of(entry).keys)) == (jwks_of(jwk), ["k"])


@pytest.mark.parametrize(("algorithm", "curve"), [("ES256", ec.SECP256R1()), ("ES512", ec.SECP521R1())])
@pytest.mark.parametrize("name", ["x", "y"])
def test_a_coordinate_is_a_number_of_any_length(algorithm, curve, name):
    size = (curve.key_size + 7) // 8
    for secret in count(1):
        private = ec.derive_private_key(secret, curve)
        if (number := getattr(private.public_key().public_numbers(), name)) < 256 ** (size - 1):
            break
    signer = Key("k", algorithm, private)
    for length in (size - 1, size + 1):
        jwks = jwks_of(signer.jwk(**{name: base64url(number.to_bytes(length))}))
        assert jwks == jwks_of(signer.jwk())
        assert jwks.keys["k"][algorithm].has_signed(MockIssuer(keys=[signer]).jwt())


@pytest.mark.parametrize("encoding", ["utf-8-sig", "utf-16"])
def test_the_documents_may_have_a_byte_order_mark(encoding):
    fetcher = Fetcher()
    fetcher.mock.keys = [key("second")]
    for path in (DISCOVERY_PATH, "/keys"):
        fetcher.mock.overrides[path] = (200, fetcher.mock.respond(path)[1].decode().encode(encoding))
    fetcher.wait(REFRESH_S)
    assert (list(fetcher.issuer.keys), fetcher.issuer.problem) == (["second"], "")


@pytest.mark.parametrize(("end", "kid"), [(None, "second"), (-1, "first")], ids=["whole", "cut off"])
def test_a_reply_may_end_with_its_connection(end, kid):
    class WithoutLength(Protocol):
        def dataReceived(self, data):
            body = fetcher.mock.respond(data.split()[1].decode())[1]
            self.transport.write(b"HTTP/1.0 200 OK\r\n\r\n" + (body[:end] if b'"keys"' in body else body))
            self.transport.loseConnection()

    fetcher = Fetcher()
    fetcher.mock.keys = [key("second")]
    fetcher.network.servers["issuer.test:443"] = Factory.forProtocol(WithoutLength)
    fetcher.wait(REFRESH_S)
    assert (list(fetcher.issuer.keys), "expected a JWKS" in fetcher.issuer.problem) == ([kid], kid == "first")


def test_a_failed_connection_says_that_no_proxy_is_used(monkeypatch):
    def next_problem():
        fetcher.wait(REFRESH_S)
        return fetcher.issuer.problem

    fetcher = Fetcher()
    monkeypatch.delenv("https_proxy", raising=False)
    monkeypatch.setenv("HTTPS_PROXY", "http://ann:hush@proxy.invalid")
    fetcher.mock.overrides["/keys"] = (500, b"")
    assert next_problem().endswith("status 500")
    fetcher.network.servers.clear()
    assert next_problem().endswith("connection refused (a node uses no proxy, and ignores HTTPS_PROXY)")
    monkeypatch.delenv("HTTPS_PROXY")
    assert next_problem().endswith("connection refused")


def jwks_with(changes):
    return {"keys": [key("k").jwk(**changes), {"kty": "RSA", "kid": "r", "n": "_" * 342, "e": "AQAB"} | changes]}


DISCOVERY = {"issuer": "https://issuer.test", "jwks_uri": "https://issuer.test/keys"}
ANY_BODY = st.binary() | JSON_VALUES
JWK_CHANGES = st.dictionaries(st.sampled_from(["kty", "kid", "alg", "crv", "x", "y", "n", "e", "key_ops"]), JSON_VALUES)
URLS = st.text("a:/[]@%#?.-0\\ä ").map("https://".__add__)


@pytest.mark.medium
@seed(0)
@given(
    st.tuples(st.just("/keys"), ANY_BODY | JWK_CHANGES.map(jwks_with))
    | st.tuples(st.just(DISCOVERY_PATH), ANY_BODY | (JSON_VALUES | URLS).map(lambda url: DISCOVERY | {"jwks_uri": url}))
)
def test_no_malformed_document_causes_an_error_or_a_stall(case):
    path, body = case
    fetcher = Fetcher()
    fetcher.mock.overrides[path] = (200, body if isinstance(body, bytes) else json.dumps(body).encode())
    fetcher.wait(REFRESH_S)
    fetcher.wait(FETCH_TIMEOUT_S)
    assert fetcher.issuer.problem or "first" not in fetcher.issuer.keys
    fetcher.mock.overrides = {}
    fetcher.wait(REFRESH_S)
    assert (list(fetcher.issuer.keys), fetcher.issuer.problem) == (["first"], "")
