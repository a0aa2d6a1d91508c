import pytest

from minicloud.consul import sessions
from minicloud.kv.commands import GrantLease
from minicloud.web.session_ids import session_id
from tests.unit.consul.client import UNKNOWN, document, error


def test_a_session_lives_for_twice_its_ttl(consul):
    session = consul.put("session/create", {"name": "é", "ttl": "10.0s", "LOCKDELAY": 999, "Behavior": None})["ID"]
    (lease,) = consul.world.node().store.leases
    assert (lease.ttl_ms, lease.session.delay_ms) == (20_000, 60_000)
    shown = {
        "ID": session,
        "Name": "é",
        "Node": consul.world.id_of("follower"),
        "LockDelay": 999 * 10**9,
        "Behavior": "release",
        "TTL": "10.0s",
        "NodeChecks": ["serfHealth"],
        "ServiceChecks": None,
        "CreateIndex": lease.id,
        "ModifyIndex": lease.id,
    }
    assert consul.put(f"session/renew/{session}") == [shown]
    assert consul.world.node().store.leases.get(lease.id).ttl_revision > lease.id
    for path in (f"info/{session}", "list", f"node/{shown['Node']}"):
        assert document(consul.get(f"session/{path}")) == [shown]
    assert document(consul.get("session/node/elsewhere")) == []
    assert [consul.put(f"session/destroy/{session}") for _ in range(2)] == [True, True]
    assert error(consul.ask("PUT", f"session/renew/{session}")) == (404, f"Session id '{session}' not found")


def test_a_long_name_is_cut(consul):
    name = f"Consul lock for 'backup {'é/' * 200}' at 'locks/backup'"
    (shown,) = document(consul.get(f"session/info/{consul.session(Name=name)}"))
    assert shown["Name"] == name[:256]


def test_a_lock_has_one_holder_and_a_delay(consul):
    first, second = consul.session(Behavior="delete"), consul.session(Checks=[])
    steps = [("acquire", second), ("acquire", first), ("release", first), ("release", second), ("acquire", first)]
    assert [consul.put(f"kv/held?{verb}={session}") for verb, session in steps] == [True, False, False, True, True]
    assert (consul.entry("held")["Session"], consul.entry("held")["LockIndex"]) == (first, 2)
    consul.put(f"session/destroy/{first}")
    assert consul.get("kv/held").code == 404
    assert consul.put(f"kv/held?acquire={second}") is False
    assert error(consul.ask("PUT", f"kv/free?acquire={first}")) == (500, f'invalid session "{first}"')


def test_a_native_lease_is_a_session_only_in_its_own_cluster(consul):
    consul.world.apply(GrantLease(30_000, "native"))
    (shown,) = document(consul.get("session/list"))
    assert (shown["Name"], shown["TTL"], shown["Behavior"]) == ("native", "30s", "delete")

    class Elsewhere:
        cluster_id = "another"

    for session in (session_id(Elsewhere, shown["CreateIndex"]), UNKNOWN):
        assert consul.put(f"session/destroy/{session}") is True
        assert document(consul.get(f"session/info/{session}")) == []
    assert consul.put(f"session/renew/{shown['ID']}") == [shown]
    consul.put(f"session/destroy/{shown['ID']}")


def test_many_sessions_are_streamed(consul, monkeypatch):
    monkeypatch.setattr(sessions, "MAX_PAGE_ITEMS", 2)
    monkeypatch.setattr(sessions, "MAX_BLOCK_KEYS", 2)
    consul.world.apply(*(GrantLease(0, name) for name in "abc"))
    assert [each["Name"] for each in document(consul.streamed(consul.send("GET", "session/list")))] == list("abc")


@pytest.mark.parametrize(
    ("body", "status", "text"),
    [
        (b"{", 400, "Request decode failed"),
        ([], 400, "Request decode failed"),
        ({"TTL": 10}, 400, "Request decode failed"),
        ({"LockDelay": "15"}, 400, "Request decode failed"),
        ({"LockDelay": 1e30}, 400, "Request decode failed"),
        ({"TTL": "0" * 257}, 400, "The TTL"),
        ({"TTL": "9s"}, 500, "Invalid Session TTL"),
        ({"TTL": "24h1s"}, 500, "Invalid Session TTL"),
        ({"TTL": "1d"}, 500, "Session TTL '1d' invalid"),
        ({"Behavior": "DELETE"}, 500, "Invalid Behavior"),
        ({"Node": "other"}, 500, "Missing node"),
        ({"Checks": ["web"]}, 500, "Missing check"),
        ({"ServiceChecks": [{"ID": "web"}]}, 500, "Missing check"),
    ],
)
def test_a_bad_session_is_not_created(consul, body, status, text):
    code, said = error(consul.ask("PUT", "session/create", body))
    assert (code, said.startswith(text), len(consul.world.node().store.leases)) == (status, True, 0), said


@pytest.mark.parametrize("session", ["1" * 36, "--" + "a" * 34, "----" + "A" * 32])
def test_any_id_that_consul_takes_is_only_an_unknown_session(consul, session):
    assert document(consul.get(f"session/info/{session}")) == []
    assert error(consul.ask("PUT", f"session/renew/{session}"))[0] == 404
    assert consul.put(f"session/destroy/{session}") is True
