"""How a node gets and keeps the keys of an issuer."""

import json

import pytest
from hypothesis import given, seed
from hypothesis import strategies as st

from minicloud.web.jwts.issuers import FETCH_TIMEOUT_S, PAUSE_S, REFRESH_S, Issuer
from minicloud.web.jwts.key_sets import MAX_JWKS_BYTES, MAX_KEYS, read_key_set
from tests.support.issuers import AUDIENCE, DISCOVERY_PATH, MockIssuer, base64url, key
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
        (DISCOVERY_PATH, document(issuer="https://issuer.test", jwks_uri="http://issuer.test:443/keys"), "no https://"),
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


@pytest.mark.medium
def test_other_keys_of_a_jwks_are_skipped():
    rsa, ecdsa = key("k", "RS256"), key("k")
    others = [
        key("k", "RS256", 1024).jwk(),
        rsa.jwk(alg="RS512"),
        rsa.jwk(alg="HS256"),
        rsa.jwk(n=base64url(b"\xff" * 4096)),
        rsa.jwk(e=base64url(b"\xff" * 100)),
        rsa.jwk(e="AQ"),
        ecdsa.jwk(alg="ES384"),
        ecdsa.jwk(use="enc"),
        ecdsa.jwk(key_ops=["encrypt"]),
        ecdsa.jwk(d="AAAA"),
        ecdsa.jwk(kid=None),
        ecdsa.jwk(x=ecdsa.jwk()["y"]),
        {"kty": "OKP", "kid": "k", "crv": "Ed25519", "x": ecdsa.jwk()["x"]},
        "text",
    ]
    assert [each for each in others if read_key_set(json.dumps({"keys": [each]}))] == []
    without_alg = {name: each for name, each in rsa.jwk(x5c=["unused"]).items() if name not in ("alg", "use")}
    assert list(read_key_set(json.dumps({"keys": [*others, without_alg, ecdsa.jwk()]}))["k"]) == ["RS256", "ES256"]


def jwks_with(changes):
    return {"keys": [key("k").jwk(**changes), {"kty": "RSA", "kid": "r", "n": "_" * 342, "e": "AQAB"} | changes]}


DISCOVERY = {"issuer": "https://issuer.test", "jwks_uri": "https://issuer.test/keys"}
ANY_BODY = st.binary() | JSON_VALUES
JWK_CHANGES = st.dictionaries(st.sampled_from(["kty", "kid", "alg", "crv", "x", "y", "n", "e", "key_ops"]), JSON_VALUES)
URLS = st.text("a:/[]@%#?.-0\\ä ").map("https://".__add__)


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
