"""Tokens with an issuer and a subject, and names with ``@`` and ``+``: their creation, backups and upgrades."""

import json

import pytest

from minicloud.audit.events import EVENTS
from minicloud.kv.commands import CreateToken
from minicloud.kv.outcomes import TokenDone
from minicloud.web.jwts.key_sets import Jwks
from minicloud.web.middleware.access import digest_of
from tests.support.issuers import SUBJECT
from tests.support.tokens import for_all_keys_by_default
from tests.unit.web.backups import NDJSON, download, lines_of, restore, with_checksum
from tests.unit.web.credentials import BEARER, JSON, edit, listed, new_token
from tests.unit.web.jwts.trusting import bearer, issuers_of, new_jwt_token, trust

pytestmark = pytest.mark.medium(but_first=1)

MAIL = "ann+kv@example.com"


def create(world, node="follower", **body):
    return world.ask("POST", "/tokens", BEARER | JSON, json.dumps(for_all_keys_by_default(body)).encode(), node=node)


def revive(world, backup, node="leader"):
    return restore(world, backup, node, BEARER | NDJSON, "?replace&revive_tokens")


def changed(backup, change):
    first, *keys, _checksum = lines_of(backup)
    start = json.loads(first)
    change(start)
    return with_checksum(json.dumps(start).encode() + b"\n", *keys)


def test_such_a_token_has_no_secret_no_ttl_and_no_pattern(world, issuer):
    pair = {"issuer": issuer.url, "subject": "other"}
    for body, words in (
        (pair | {"admin": True}, "admin"),
        (pair | {"ttl": "1h"}, "ttl"),
        (pair | {"subject": "repo:acme/*"}, "not a pattern"),
        (pair | {"subject": "main\n"}, "control characters"),
        (pair | {"subject": "s" * 1025}, "1024 bytes"),
        (pair | {"issuer": issuer.url + "/"}, f"lists {issuer.url!r}"),
        ({"issuer": "", "subject": ""}, "issuer"),
        ({"issuer": None, "subject": None}, "issuer"),
        ({"issuer": issuer.url}, "together"),
        ({"subject": "other"}, "together"),
    ):
        response = create(world, name="second", **body)
        assert (response.problem, words in response.json["detail"]) == ("bad_body", True), body
    taken = create(world, name="second", issuer=issuer.url, subject=SUBJECT)
    assert (taken.problem, "'ci'" in taken.json["detail"]) == ("token_exists", True)
    assert world.ask("POST", "/tokens/ci", BEARER | JSON, b'{"grace": "0"}', node="follower").problem == "bad_body"
    assert [(each["issuer"], each["subject"]) for each in listed(world).values()] == [(issuer.url, SUBJECT)]


def test_the_audit_log_has_the_pair(world, issuer):
    command = CreateToken("ci", bytes(32), issuer=issuer.url, subject=SUBJECT)
    (event,) = EVENTS[CreateToken](world.node().store, command, TokenDone(1, changed=True))
    assert (event["action"], event["issuer"], event["subject"]) == ("token_create", issuer.url, SUBJECT)


def test_only_the_leaders_issuers_count(world):
    leaders, followers = trust(world, roles=["leader"]), trust(world, "https://other.test", ["follower"])
    assert create(world, name="a", issuer=leaders.url, subject="s").code == 200
    assert create(world, name="b", issuer=followers.url, subject="s").problem == "bad_body"


def test_the_stored_hash_is_random(world, issuer):
    first = world.node().store.tokens.get("ci").digest
    world.ask("DELETE", "/tokens/ci", BEARER)
    new_jwt_token(world, issuer)
    assert world.node().store.tokens.get("ci").digest != first


def test_a_restore_brings_back_the_pair_and_the_rights(world, issuer):
    edit(world, "ci", read_only=True)
    backup = download(world, headers=BEARER)
    assert json.loads(lines_of(backup)[0])["jwt_tokens"] == {"ci": {"issuer": issuer.url, "subject": SUBJECT}}
    assert revive(world, backup).json["tokens"] == {"ci": "exists"}
    world.ask("DELETE", "/tokens/ci", BEARER)
    assert revive(world, backup).json["tokens"] == {"ci": "restored"}
    assert world.ask("PUT", "/kv/shop/a", bearer(issuer.jwt()), b"v").code == 403
    edit(world, "ci", read_only=False)
    world.put("shop/a", headers=bearer(issuer.jwt()))


def test_a_restore_names_the_tokens_whose_issuer_the_leader_does_not_list(world, issuer):
    new_jwt_token(world, trust(world, "https://other.test"), "other")
    backup = download(world, headers=BEARER)
    world.ask("DELETE", "/tokens/ci", BEARER)
    assert "unknown_issuers" not in restore(world, backup, "leader", BEARER | NDJSON, "?replace&all").json
    del issuers_of(world, "leader")[issuer.url]
    assert "unknown_issuers" not in restore(world, backup, "leader", BEARER | NDJSON, "?replace&all").json
    for result in ("restored", "exists"):
        done = revive(world, backup).json
        assert (done["tokens"]["ci"], done["unknown_issuers"]) == (result, {"ci": issuer.url})
        assert f"not in jwt_issuers of the leader {world.id_of('leader')}: ci ({issuer.url!r})." in done["warning"]


def test_the_status_names_the_issuers_of_which_a_node_has_no_key(world, issuer):
    assert world.ask("GET", "/raft/status").json["issuers_without_keys"] == []
    issuers_of(world, "leader")[issuer.url].use(Jwks({}, {}))
    assert world.ask("GET", "/raft/status").json["issuers_without_keys"] == [issuer.url]


def test_a_restore_leaves_a_pair_with_the_token_that_has_it_now(world, issuer):
    backup = download(world, headers=BEARER)
    world.ask("DELETE", "/tokens/ci", BEARER)
    new_jwt_token(world, issuer, "newer")
    assert (revive(world, backup).json["tokens"], list(listed(world))) == ({"ci": "name_taken"}, ["newer"])


@pytest.mark.parametrize(
    "change",
    [
        lambda start: start.update(admin_tokens=["all"]),
        lambda start: start["jwt_tokens"].update(all=start["jwt_tokens"]["ci"]),
        lambda start: start["jwt_tokens"]["all"].update(subject=""),
    ],
    ids=["administrator", "pair twice", "no subject"],
)
def test_a_restore_refuses_a_backup_with_an_impossible_token(world, issuer, change):
    new_jwt_token(world, issuer, "all", "all keys")
    backup = download(world, headers=BEARER)
    world.ask("DELETE", "/tokens/all", BEARER)
    assert (revive(world, changed(backup, change)).problem, list(listed(world))) == ("bad_backup", ["ci"])


def test_no_secret_proves_such_a_token_even_if_a_backup_has_its_hash(world, issuer):
    backup = download(world, headers=BEARER)
    world.ask("DELETE", "/tokens/ci", BEARER)
    forged = changed(backup, lambda start: start["tokens"][0].update(sha256=digest_of(b"mc_known").hex()))
    assert revive(world, forged).json["tokens"] == {"ci": "restored"}
    assert world.ask("GET", "/kv/shop/pool", bearer("mc_known")).code == 401


@pytest.mark.medium
def test_a_mail_address_works_wherever_a_name_does(world):
    ann, quoted = new_token(world, MAIL, "follower", ttl="1h"), "ann%2Bkv%40example.com"
    world.put("k", headers=ann)
    world.ask("POST", "/leases?ttl=1h", ann)
    assert [each["key"] for each in world.ask("GET", f"/history?by={quoted}", BEARER).json["versions"]] == ["k"]
    assert len(world.ask("GET", f"/leases?owner={quoted}", BEARER).json["leases"]) == 1
    assert edit(world, MAIL, "follower", read_only=True).code == 200
    assert revive(world, download(world, headers=BEARER)).json["tokens"] == {MAIL: "exists"}
    assert world.ask("DELETE", f"/tokens/{quoted}", BEARER, node="follower").code == 200
    new_token(world, MAIL, ttl="1s")
    world.pass_time(2)
    assert listed(world) == {}
