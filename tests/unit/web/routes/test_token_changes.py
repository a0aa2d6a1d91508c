"""Edits and rotations of tokens. ``test_a_revocation_is_final`` tries them against all routes of nodes that lag."""

import json

import pytest
from twisted.logger import formatEvent

from minicloud.common.durations import parse_seconds
from minicloud.http.limits import CHECK_INTERVAL_S
from minicloud.kv.commands import Put
from minicloud.kv.tokens import MAX_EARLIER_SECRETS
from tests.sim.stage import settle
from tests.support.memory_http import encode_request
from tests.unit.web.credentials import BEARER, JSON, TOKEN, edit, listed, new_token, rotate
from tests.unit.web.watchers import Watcher

pytestmark = pytest.mark.medium(but_first=1)

MIXED = {"prefixes": ["a/"], "read_prefixes": ["r/"]}
STOP = {"read_only": True}
RESUME = {"read_only": False}


@pytest.fixture
def world(make_world):
    return make_world(auth_token=TOKEN, auth_reads=True)


def rights_of(world, token):
    """Return the folders that a token reads, in capitals if it also writes them."""
    found = ""
    for folder in "abrz":
        if world.ask("PUT", f"/kv/{folder}/k", token, b"").code == 200:
            found += folder.upper()
        elif world.ask("GET", f"/kv/{folder}/k", token).code in (200, 404):
            found += folder
    return found


def work(world, *tokens, node="leader"):
    return [world.ask("GET", "/rights", token, node=node).code == 200 for token in tokens]


def graces(world):
    return list(map(parse_seconds, listed(world)["app"]["earlier_secrets_expire_in"]))


@pytest.mark.parametrize(
    ("created", "edits", "expected"),
    [
        (MIXED, [STOP, RESUME], "Ar"),
        (MIXED, [{"add_prefixes": ["b/"]}], "ABr"),
        (MIXED, [{"add_read_prefixes": ["b/"]}], "Abr"),
        (MIXED, [{"add_prefixes": ["r/"]}], "AR"),
        (MIXED, [{"remove_prefixes": ["r/"]}], "A"),
        (MIXED, [{"remove_prefixes": ["a/"]}], "r"),
        (MIXED, [{"remove_prefixes": ["a/"]}, RESUME | {"add_prefixes": ["b/"]}], "Br"),
        (MIXED, [{"remove_prefixes": ["a/", "r/"], "add_read_prefixes": ["a/"]}], "a"),
        (MIXED, [STOP], "ar"),
        (MIXED, [STOP, STOP, RESUME, RESUME], "Ar"),
        (MIXED, [STOP, RESUME | {"add_prefixes": ["b/"]}], "ABr"),
        (MIXED, [STOP, STOP | {"add_prefixes": ["b/"]}], "abr"),
        ({"read_prefixes": ["a/", "r/"]}, [RESUME | {"add_prefixes": ["a/"]}], "Ar"),
        (MIXED, [STOP, {"add_read_prefixes": ["b/"]}, RESUME], "Abr"),
        (MIXED, [STOP | {"add_prefixes": ["b/"]}], "abr"),
        (MIXED, [STOP | {"add_prefixes": ["b/"]}, {"remove_prefixes": ["a/"]}, RESUME], "Br"),
        (MIXED | STOP, [RESUME], "Ar"),
        ({}, [STOP], "abrz"),
        (STOP, [RESUME], "ABRZ"),
    ],
)
def test_an_edit_changes_only_what_it_names(world, created, edits, expected):
    app = new_token(world, "app", **created)
    for body in edits:
        assert edit(world, "app", "follower", **body).code == 200
    assert rights_of(world, app) == expected


@pytest.mark.parametrize(
    ("created", "body"),
    [
        (MIXED, {"remove_prefixes": ["a/", "r/"]}),
        (MIXED, {}),
        (MIXED, {"remove_prefixes": ["a"]}),
        (MIXED, {"add_prefixes": [""]}),
        (MIXED, {"add_prefixes": ["shop"]}),
        (MIXED, {"add_read_prefixes": ["a/config/"]}),
        (MIXED, {"add_prefixes": [f"{number}/" for number in range(31)]}),
        ({"read_prefixes": ["r/"]}, RESUME),
        ({"read_prefixes": ["r/"]}, {"add_prefixes": ["r/"]}),
        (MIXED | STOP, {"remove_prefixes": ["a/"], "add_prefixes": ["b/"]}),
        ({}, {"add_prefixes": ["a/"]}),
        (STOP, {"add_read_prefixes": ["a/"]}),
        ({"backup": True}, RESUME),
    ],
)
def test_an_edit_that_could_grant_or_drop_more_is_refused(world, created, body):
    new_token(world, "app", **created)
    before = world.node().store.tokens.get("app")
    assert edit(world, "app", **body).code == 400
    assert world.node().store.tokens.get("app") == before


def test_edits_at_once_lose_nothing(world):
    new_token(world, "app", prefixes=["a/"])
    connections = {prefix: world.connect() for prefix in ("b/", "c/", "d/")}
    for prefix, connection in connections.items():
        connection.request("PATCH", "/tokens/app", BEARER | JSON, json.dumps({"add_prefixes": [prefix]}).encode())
    assert [connection.response().code for connection in connections.values()] == [200] * 3
    assert sorted(listed(world)["app"]["prefixes"]) == ["a/", "b/", "c/", "d/"]


def test_a_transaction_gets_the_rights_that_its_token_has_when_the_body_arrives(world):
    app = new_token(world, "app", read_only=True)
    request = encode_request("POST", "/txn", app | JSON, b'{"then":[{"put":{"key":"a","value":"1"}}]}')
    connection = world.connect()
    connection.methods.append("POST")
    connection.send(request[:-1])
    assert edit(world, "app", **RESUME).code == 200
    connection.send(request[-1:])
    assert (connection.response().code, world.value("a")) == (200, b"1")


def test_a_late_retry_of_an_edit_does_not_undo_a_later_one(world):
    new_token(world, "app", prefixes=["a/"])
    for key, field in (("1", "add"), ("2", "remove"), ("2", "remove"), ("1", "add")):
        assert edit(world, "app", headers={"Idempotency-Key": key}, **{f"{field}_prefixes": ["b/"]}).code == 200
    assert listed(world)["app"]["prefixes"] == ["a/"]


def test_an_edit_ends_what_has_lost_its_right_and_nothing_else(world, node):
    app = new_token(world, "app", prefixes=["a/", "b/"])
    leases, watchers, polls, waiters = {}, {}, {}, {}
    for folder in "ab":
        leases[folder] = world.ask("POST", "/leases?ttl=1h", app).json["id"]
        world.put(f"{folder}/leased?lease={leases[folder]}", headers=app)
        assert world.ask("POST", f"/locks/{folder}/lock?ttl=1h&ticket=t", BEARER).code == 200
        watchers[folder] = Watcher(world, f"?prefix={folder}/new", node, app)
        polls[folder], waiters[folder] = world.connect(node), world.connect(node)
        polls[folder].request("GET", f"/kv/{folder}/new?wait=1m&after={world.revision()}", app)
        waiters[folder].request("POST", f"/locks/{folder}/lock?ttl=1h&forward", app)
    world.wait_for(lambda: len(world.node().store.queues) == 2, "both wait")
    assert edit(world, "app", remove_prefixes=["b/"]).code == 200
    world.apply(Put("b/new", b"x"), Put("a/new", b"x"))
    for folder in "ab":
        assert world.ask("DELETE", f"/locks/{folder}/lock?ticket=t", BEARER).code == 200
    watchers["a"].until(1)
    assert (watchers["b"].events(), watchers["b"].connection.closing) == ([], True)
    for folder, code in (("a", 200), ("b", 403)):
        assert [polls[folder].response().code, waiters[folder].response().code] == [code, code]
        for method in ("PUT", "DELETE"):
            assert world.ask(method, f"/leases/{leases[folder]}?forward", app, node=node).code == code
    assert (world.value("b/leased"), world.value("b/lock")) == (b"value", None)


def test_a_rotation_keeps_the_leases_and_ends_the_earlier_secret_with_its_grace(world, node):
    old = new_token(world, "app", prefixes=["a/"])
    lease = world.ask("POST", "/leases?ttl=1h", old).json["id"]
    watcher = Watcher(world, "?prefix=a/", node, old)
    new = rotate(world, "app", "2s", node)
    assert world.ask("PUT", f"/leases/{lease}", new).code == 200
    assert (work(world, old, new, node=node), watcher.connection.closing) == ([True, True], False)
    world.pass_time(3)
    assert (work(world, old, new, node=node), watcher.connection.closing) == ([False, True], True)
    assert world.node(node).store.tokens.get("app").earlier == ()


def test_a_repeated_rotation_neither_cuts_off_nor_prolongs_a_secret_and_a_shorter_grace_holds_for_all(world):
    first = new_token(world, "app")
    second = rotate(world, "app", "1h")
    third = rotate(world, "app", "2h")
    assert graces(world) == pytest.approx([3600, 7200], abs=5)
    assert work(world, first, second, third) == [True] * 3
    fourth = rotate(world, "app", "1s")
    world.pass_time(2)
    assert work(world, first, second, third, fourth) == [False, False, False, True]
    assert world.node().store.tokens.get("app").earlier == ()


def test_a_grace_ends_by_the_clock_although_the_cluster_has_not_counted_that_time(world, node, monkeypatch):
    old = new_token(world, "app")
    watcher = Watcher(world, "", node, old)
    new = rotate(world, "app", "1h")
    settle(world.cluster)
    later_s = world.node(node).wall_s() + 3601
    monkeypatch.setattr(world.node(node), "wall_s", lambda: later_s)
    assert work(world, old, new, node=node) == [False, True]
    assert listed(world, node)["app"]["earlier_secrets_expire_in"] == []
    world.pass_time(2 * CHECK_INTERVAL_S)
    assert watcher.connection.closing


def test_beyond_the_limit_only_a_grace_of_0_is_accepted_and_a_revocation_ends_all_secrets(world):
    secrets = [new_token(world, "app"), *(rotate(world, "app", "1h") for _ in range(MAX_EARLIER_SECRETS))]
    for body, problem in ((b'{"grace":"1h"}', "too_many"), (b"{}", "bad_body"), (b'{"grace":null}', "bad_body")):
        assert world.ask("POST", "/tokens/app", BEARER | JSON, body).problem == problem
    assert all(work(world, *secrets))
    newer = [rotate(world, "app", 0), rotate(world, "app", "1h")]
    assert (any(work(world, *secrets)), work(world, *newer)) == (False, [True, True])
    world.ask("DELETE", "/tokens/app", BEARER)
    assert work(world, *newer) == [False, False]


def test_a_rotation_renews_the_ttl_but_not_for_the_earlier_secret(world):
    old = new_token(world, "app", ttl="3s")
    world.pass_time(2)
    new = rotate(world, "app", "1h")
    world.pass_time(2)
    assert (work(world, old, new), graces(world)) == ([False, True], [])
    for ttl, expected in (("2h", 7200), (None, 7200), ("never", 0), (None, 0)):
        rotate(world, "app", 0, ttl=ttl)
        assert parse_seconds(listed(world)["app"]["expires_in"] or "0") == pytest.approx(expected, abs=5)


def test_no_earlier_secret_outlasts_the_new_ttl_by_the_clock(world, monkeypatch):
    old = new_token(world, "app")
    new = rotate(world, "app", "24h", ttl="1h")
    later_s = world.node().wall_s() + 3601
    monkeypatch.setattr(world.node(), "wall_s", lambda: later_s)
    assert work(world, old, new) == [False, False]


def test_a_node_logs_each_change_without_a_secret(world, logged):
    new_token(world, "app", **MIXED)
    edit(world, "app", add_prefixes=["b/"])
    new = rotate(world, "app", "1h")
    lines = "\n".join(map(formatEvent, logged))
    assert '"read_only":false,"prefixes":["a/","b/"],"read_prefixes":["r/"],"ttl_ms":0} by (admin)' in lines
    assert '"ttl_ms":0,"grace_ms":3600000} by (admin)' in lines
    assert new["Authorization"].split()[1] not in lines
