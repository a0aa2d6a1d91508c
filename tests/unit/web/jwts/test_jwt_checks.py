"""Which JWTs a node accepts, and for how long."""

import hmac

import pytest
from hypothesis import given, seed
from hypothesis import strategies as st

from minicloud.kv.commands import Put, RevokeToken
from minicloud.node import node as node_module
from minicloud.raft.messages import AppendEntries
from minicloud.web.jwts import verifier
from minicloud.web.jwts.issuers import PAUSE_S, REFRESH_S
from minicloud.web.jwts.key_sets import PublicKey, read_key_set
from tests.sim.stage import Traffic, settle
from tests.support.audit_files import lines_in
from tests.support.issuers import AUDIENCE, SUBJECT, base64url, key
from tests.support.world import ROLES, hold_entries
from tests.unit.web.credentials import BEARER, TOKEN, listed
from tests.unit.web.jwts.trusting import JSON_VALUES, bearer, issuers_of, new_jwt_token, trust
from tests.unit.web.watchers import Watcher

pytestmark = pytest.mark.medium(but_first=1)


def read(world, jwt, node="follower"):
    return world.ask("GET", "/kv/shop/pool", bearer(jwt), node=node)


def refusal(world, jwt, node="follower"):
    response = read(world, jwt, node)
    assert response.code == 401, response
    return response.json["detail"]


def test_a_jwt_has_the_rights_and_the_name_of_its_token(world, issuer):
    jwt = bearer(issuer.jwt())
    for role in ROLES:
        world.put("shop/a", headers=jwt, node=role)
        assert world.ask("GET", "/kv/bank/a", jwt, node=role).code == 403
    assert world.ask("GET", "/history/shop/a", jwt).json["versions"][0]["by"] == "ci"
    rights = world.ask("GET", "/rights", jwt).json
    assert (rights["name"], rights["issuer"], rights["subject"]) == ("ci", issuer.url, SUBJECT)
    assert world.ask("PUT", "/v1/kv/shop/b", {"X-Consul-Token": issuer.jwt()}, b"v", node="follower").code == 200
    assert world.ask("GET", f"/v1/kv/shop/b?token={issuer.jwt()}").code == 200


@pytest.mark.parametrize("algorithm", ["ES256", "RS256", "ES384", "ES512"])
def test_each_kind_of_key_works(world, algorithm):
    issuer = trust(world, keys=[key("k", algorithm)])
    new_jwt_token(world, issuer)
    assert read(world, issuer.jwt()).code == 200


def test_a_list_of_audiences_and_a_slow_clock_are_accepted(world, issuer):
    assert read(world, issuer.jwt(aud=["other", AUDIENCE], nbf=issuer.now() + 55, iat=issuer.now() + 999)).code == 200


def test_the_401_says_what_is_wrong(world, issuer):
    stranger = key("first", "ES256", 0)
    by_hmac = {"header": {"alg": "HS256"}, "sign": lambda data: hmac.digest(issuer.jwks(), data, "sha256")}
    for changes, words in (
        ({"lasts_s": -0.5}, "expired"),
        ({"nbf": issuer.now() + 70}, "not valid yet"),
        ({"aud": AUDIENCE + ".other"}, f"must be {AUDIENCE!r}"),
        ({"aud": None}, f"must be {AUDIENCE!r}"),
        ({"aud": []}, f"must be {AUDIENCE!r}"),
        ({"iss": issuer.url + "/"}, f"jwt_issuers of {world.id_of('follower')}"),
        ({"sub": SUBJECT.upper()}, f"the issuer {issuer.url!r} and the subject {SUBJECT.upper()!r}"),
        ({"sub": None}, "`sub`"),
        ({"exp": None}, "`exp`"),
        ({"exp": "never"}, "exp`"),
        ({"exp": float("inf")}, "malformed"),
        ({"header": {"kid": None}}, "`kid`"),
        ({"header": {"crit": ["exp"]}}, "crit`"),
        ({"header": {"alg": "none"}, "sign": lambda _: b""}, "algorithm"),
        (by_hmac, "algorithm"),
        ({"signer": stranger, "header": {"jwk": stranger.jwk(), "jku": f"{issuer.url}/elsewhere"}}, "signature"),
        ({"padding": "x" * 3000}, "4096 bytes"),
    ):
        assert words in refusal(world, issuer.jwt(**changes)), changes
    assert "/elsewhere" not in issuer.asked


def test_only_the_keys_and_the_audience_of_the_named_issuer_count(world, issuer):
    other = trust(world, "https://other.test", audience="other", keys=[key("first", "ES256", 0)])
    assert "signature" in refusal(world, other.jwt(iss=issuer.url))
    assert "audience" in refusal(world, issuer.jwt(aud="other"))
    assert "no token has" in refusal(world, other.jwt(aud="other"))


def test_the_leader_checks_a_forwarded_jwt_itself(world, issuer):
    issuers_of(world, "leader").clear()
    response = world.ask("PUT", "/kv/shop/a", bearer(issuer.jwt()), b"v", node="follower")
    assert (response.code, f"jwt_issuers of {world.id_of('leader')}" in response.json["detail"]) == (401, True)


def test_a_follower_that_lacks_a_new_token_catches_up_first(world, issuer):
    held = hold_entries(world)
    new_jwt_token(world, issuer, "new", "new")
    connection = world.connect("follower")
    connection.request("GET", "/rights", bearer(issuer.jwt("new")))
    world.pass_time(0.05)
    held.end()
    assert connection.response().json["name"] == "new"


def test_a_follower_that_is_far_behind_trusts_no_remembered_jwt(world, issuer, monkeypatch):
    monkeypatch.setattr(node_module, "FAR_BEHIND_ENTRIES", 2)
    jwt = issuer.jwt()
    assert read(world, jwt).code == 200
    settle(world.cluster)
    world.pass_time(0.1)
    traffic = Traffic(world.cluster)
    held = traffic.hold(AppendEntries, target=world.id_of("follower"))
    world.apply(Put("a", b""), Put("b", b""), RevokeToken("ci"))
    world.apply(Put("c", b""))
    traffic.deliver(held.held[-1])  # It cannot append this, but sees the gap.
    connection = world.connect("follower")
    connection.request("GET", "/kv/shop/pool?stale", bearer(jwt))
    held.end()
    assert connection.response().code == 401


def test_a_revocation_ends_a_remembered_jwt_and_a_new_token_revives_it(world, issuer):
    jwt = issuer.jwt()
    watcher = Watcher(world, "?prefix=shop/", headers=bearer(jwt))
    world.ask("DELETE", "/tokens/ci", BEARER)
    assert (watcher.connection.closing, read(world, jwt, "leader").code) == (True, 401)
    new_jwt_token(world, issuer, "again")
    assert world.ask("GET", "/rights", bearer(jwt)).json["name"] == "again"


def test_a_jwt_ends_at_exp_with_its_open_requests(world, issuer, node):
    short, long = bearer(issuer.jwt(lasts_s=3)), bearer(issuer.jwt())
    world.ask("POST", "/locks/shop/l?ttl=1h", BEARER)
    ending, lasting = (Watcher(world, "?prefix=shop/", node=node, headers=each) for each in (short, long))
    waiting = world.connect(node)
    waiting.request("POST", "/locks/shop/l?ttl=1h&ticket=mine", short)
    world.wait_for(lambda: world.node().store.queues.first("shop/l"), "the request has a place")
    world.pass_time(2)
    assert not ending.connection.closing
    world.pass_time(2.1)
    assert (ending.connection.closing, lasting.connection.closing) == (True, False)
    assert "expired" in waiting.response().json["detail"]
    assert world.node().store.queues.first("shop/l") == "mine"
    assert world.ask("GET", "/kv/shop/pool", short, node=node).code == 401


def test_a_read_of_the_history_ends_at_exp_even_if_other_reads_need_no_token(make_world):
    world = make_world(auth_token=TOKEN, auth_reads=False)
    issuer = trust(world, from_file=True)
    new_jwt_token(world, issuer)
    world.put("k", headers=BEARER)
    revision = world.node().store.revision
    waiting = world.connect("leader")
    waiting.request(
        "GET", f"/kv/k?at={revision}&min_revision={revision + 99}&timeout=9s", bearer(issuer.jwt(lasts_s=2))
    )
    world.pass_time(3.1)
    assert "expired" in waiting.response().json["detail"]


@pytest.mark.parametrize("next_keys", [[], [key("first", "ES256", 0)]], ids=["no key", "another key with its kid"])
def test_a_jwt_ends_when_its_key_is_withdrawn(world, issuer, next_keys):
    jwt, own = issuer.jwt(lasts_s=2 * REFRESH_S), issuers_of(world, "follower")[issuer.url]
    watcher = Watcher(world, "?prefix=shop/", node="follower", headers=bearer(jwt))
    issuer.keys.append(key("second"))
    own.use(read_key_set(issuer.jwks()))
    world.pass_time(PAUSE_S)
    assert not watcher.connection.closing
    issuer.keys = next_keys
    own.use(read_key_set(issuer.jwks()))
    assert read(world, jwt).code == 401
    world.pass_time(1.1)
    assert watcher.connection.closing


@pytest.mark.medium
@pytest.mark.parametrize("target", ["/kv/shop/pool", "/rights", "/v1/kv/shop/pool"])
def test_the_first_jwt_with_a_new_key_waits_for_the_fetch(world, issuer, target):
    world.pass_time(PAUSE_S)
    issuer.keys.append(key("second"))
    assert world.ask("GET", target, bearer(issuer.jwt()), node="follower").code == 200


@pytest.mark.medium
@pytest.mark.parametrize("new_key", [("ES256", 0), ("ES384",)], ids=["same algorithm", "another one"])
def test_the_first_jwt_with_a_new_key_under_the_old_kid_waits_for_the_fetch(world, issuer, new_key):
    old = issuer.jwt()
    assert read(world, old).code == 200
    world.pass_time(PAUSE_S + 1)
    issuer.keys = [key("first", *new_key)]
    world.put("shop/a", headers=bearer(issuer.jwt()), node="follower")
    assert read(world, old).code == 401


@pytest.mark.medium
@pytest.mark.parametrize("response", [None, (500, b""), (200, None)], ids=["issuer up", "failing", "frozen"])
def test_wrong_signatures_get_401_and_cause_one_fetch_in_ten_seconds(world, issuer, response):
    forged = issuer.jwt(signer=key("first", "ES256", 0))
    world.pass_time(PAUSE_S + 1)
    issuer.asked.clear()
    issuer.overrides = {"/keys": response} if response else {}
    end_s = world.clock.seconds() + 1.5 * PAUSE_S
    while (began_s := world.clock.seconds()) < end_s:
        flood = [world.connect("leader") for _ in range(5)]
        for connection in flood:
            connection.request("GET", "/kv/shop/pool", bearer(forged))
        world.put("k", headers=BEARER)
        assert world.clock.seconds() - began_s < 0.5
        assert [connection.response().code for connection in flood] == [401] * len(flood)
        assert world.clock.seconds() - began_s < 1.2
        world.pass_time(1)
    assert issuer.asked.count("/keys") == 2


@pytest.mark.medium
def test_a_wrong_signature_is_checked_only_once_although_it_waits_for_a_fetch(make_world, monkeypatch):
    checked = []
    monkeypatch.setattr(PublicKey, "has_signed", lambda _key, text: checked.append(text))
    world = make_world(auth_token=TOKEN, auth_reads=True, has_audit_logs=True)
    issuer = trust(world)
    world.pass_time(PAUSE_S + 1)
    issuer.asked.clear()
    assert ("signature" in refusal(world, issuer.jwt()), "/keys" in issuer.asked, len(checked)) == (True, True, 1)


@pytest.mark.medium
@pytest.mark.parametrize("from_file", [False, True])
def test_the_401_says_why_a_key_is_skipped(world, from_file):
    issuer = trust(world, from_file=from_file, keys=[key("good"), key("weak", "RS256", 1024)])
    assert "is unusable: its modulus n has 1024 bits" in refusal(world, issuer.jwt())


@pytest.mark.medium
def test_an_unknown_kid_gets_401_only_from_current_keys(world, issuer):
    unknown = issuer.jwt(signer=key("unknown"))
    issuer.asked.clear()
    assert (read(world, unknown).code, issuer.asked) == (503, [])
    world.pass_time(PAUSE_S)
    assert "no usable key" in refusal(world, unknown)
    assert (read(world, unknown).code, len(issuer.asked)) == (503, 2)
    world.pass_time(PAUSE_S)
    issuer.overrides["/keys"] = (500, b"")
    failed = read(world, unknown)
    assert (failed.code, "status 500" in failed.json["detail"], read(world, issuer.jwt()).code) == (503, True, 200)


@pytest.mark.medium
def test_an_unknown_kid_waits_only_a_second_for_a_frozen_issuer(world, issuer):
    world.pass_time(PAUSE_S)
    issuer.overrides["/keys"] = (200, None)
    began_s = world.clock.seconds()
    assert read(world, issuer.jwt(signer=key("unknown"))).code == 503
    assert 0.9 < world.clock.seconds() - began_s < 1.2


def test_an_unknown_kid_gets_401_if_the_keys_come_from_a_file(world):
    issuer = trust(world, from_file=True)
    assert ("keys_file" in refusal(world, issuer.jwt(signer=key("unknown"))), issuer.asked) == (True, [])


@pytest.mark.medium
def test_only_jwts_with_a_token_are_remembered_and_only_so_many(world, issuer, monkeypatch):
    monkeypatch.setattr(verifier, "MAX_REMEMBERED", 2)
    remembered = world.servers[world.id_of("follower")].application.access_control.jwts.remembered
    refusal(world, issuer.jwt("a stranger"))
    assert not remembered
    watcher = Watcher(world, "?prefix=shop/", node="follower", headers=bearer(issuer.jwt(lasts_s=2)))
    assert ([read(world, issuer.jwt()).code for _ in range(3)], len(remembered)) == ([200] * 3, 2)
    world.pass_time(3.1)
    assert watcher.connection.closing


def test_no_log_has_a_jwt_or_the_claims_of_a_stranger(world, issuer, logged):
    jwts = [issuer.jwt("mallory"), issuer.jwt(iss="https://mallory.test"), issuer.jwt(lasts_s=-1)]
    for jwt in jwts:
        refusal(world, jwt)
    lines = lines_in(world.audit_files("follower"), "access")
    assert [line["by"] for line in lines if line.get("action") == "refused"] == ["(invalid)", "ci"]
    assert not any(text in f"{lines} {logged}" for text in ("mallory", *jwts))


def test_a_read_that_needs_no_token_is_recorded_under_the_name_of_its_jwt(make_world):
    world = make_world(auth_token=TOKEN, auth_reads=False, has_audit_logs=True)
    issuer = trust(world, from_file=True)
    new_jwt_token(world, issuer)
    world.put("shop/pool", headers=BEARER)
    assert read(world, issuer.jwt(), "leader").code == 200
    assert [line["by"] for line in lines_in(world.audit_files(), "access") if line["action"] == "read"] == ["ci"]


def test_a_use_of_a_jwt_counts_for_its_token(world, issuer):
    assert listed(world)["ci"]["last_used"] is None
    read(world, issuer.jwt(), "leader")
    assert listed(world)["ci"]["last_used"] is not None


@pytest.mark.parametrize("algorithm", ["ES256", "RS256"])
def test_no_changed_byte_is_accepted_with_other_claims(world, algorithm):
    """The last character of the signature has unused bits, so a change there may mean nothing."""
    issuer = trust(world, from_file=True, keys=[key("k", algorithm)])
    for name in ("job1", "job2", "job3"):
        new_jwt_token(world, issuer, name, name)
    jwt = issuer.jwt("job1")
    assert world.ask("GET", "/rights", bearer(jwt)).json["name"] == "job1"

    @seed(0)
    @given(
        st.integers(0, len(jwt) - 1), st.characters(min_codepoint=0x21, max_codepoint=0xFF, exclude_characters="\x7f")
    )
    def check(position, character):
        changed = jwt[:position] + character + jwt[position + 1 :]
        response = world.ask("GET", "/rights", bearer(changed))
        assert response.code == 401 or (changed[:-1] == jwt[:-1] and response.json["name"] == "job1")

    check()


def test_no_malformed_jwt_causes_a_500_or_a_stall(world, issuer):
    headers = st.dictionaries(st.sampled_from(["alg", "kid", "crit", "b64", "typ", "jwk"]), JSON_VALUES, max_size=2)
    claims = st.dictionaries(st.sampled_from(["iss", "sub", "aud", "exp", "nbf", "iat"]), JSON_VALUES, max_size=2)
    signed = st.builds(lambda header, changes: issuer.jwt(header=header, **changes), headers, claims)
    parts = st.one_of(
        JSON_VALUES, st.binary(), st.just(b'{"a":' + b"[" * 1400), st.just({"alg": "ES256", "kid": "first"})
    )
    unsigned = st.tuples(parts, parts, parts).map(lambda three: ".".join(map(base64url, three)))

    @seed(0)
    @given(signed | unsigned)
    def check(jwt):
        began_s = world.clock.seconds()
        assert read(world, jwt).code in (200, 401, 503)
        assert world.clock.seconds() - began_s < 1.2

    check()
