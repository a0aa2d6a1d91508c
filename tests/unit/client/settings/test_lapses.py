"""Typed settings whose keys get a TTL or a lease, while the program runs or between two starts."""

import json
from dataclasses import dataclass, field
from typing import Any

import pytest

from minicloud.client import InvalidSettings, Unavailable
from minicloud.client.services.prefix_reader import LAPSED_FAULT, PrefixReader, PrefixState
from minicloud.client.services.records import RECORD_EVERY_S
from minicloud.client.settings.binding.lapses import keys_not_taken_over
from minicloud.client.settings.binding.model_types import type_of_model
from tests.support.scripted_servers import Network
from tests.unit.cli.real_routes import simulated_cluster
from tests.unit.client.settings.program import Program

each_way_of_reading = pytest.mark.parametrize("prefixes", [["a/"], ["b/", "a/"]], ids=["watched", "read"])


def refusal_of(key: str) -> str:
    return f"{key!r}: {LAPSED_FAULT} (expires)"


@pytest.mark.medium(but_first=1)
@each_way_of_reading
@pytest.mark.parametrize("expiry", ["ttl", "lease"])
def test_the_last_good_settings_stay_until_the_key_is_permanent(network, program, caplog, prefixes, expiry) -> None:
    program.write({"a/password": "old"})
    live = program.start(*prefixes, service="shop")
    lease = network.result(program.writer.create_lease("1h"))
    program.write({"a/password": "brief"}, **{expiry: "1h" if expiry == "ttl" else lease.id})
    program.write({"a/port": 2})
    network.pass_time(RECORD_EVERY_S + 1)
    assert (vars(live.current), str(live.error)) == ({"port": 1, "password": "old"}, refusal_of("a/password"))
    assert [str(live.error) in message for message in caplog.messages] == [True]
    with pytest.raises(InvalidSettings, match="a/password"):
        network.result(live.sync())
    (record,) = program.records()
    assert (record["state"], record["reason"]) == ("refused", str(live.error))
    assert record["lapsed_keys"] == record["refused_keys"] == ["a/password"]

    program.write({"a/password": "new"})
    assert (vars(live.current), live.error) == ({"port": 2, "password": "new"}, None)
    assert [(each["state"], each["lapsed_keys"]) for each in program.records()] == [("current", [])]


@pytest.mark.medium
@each_way_of_reading
def test_a_renewal_costs_no_read_and_the_end_is_a_delete(network: Network, program: Program, prefixes) -> None:
    program.write({"a/password": "old"})
    live = program.start(*prefixes, may_be_empty=prefixes)
    program.write({"a/password": "brief"}, ttl="2s")
    program.kv.pages = None
    program.write({"a/password": "again"}, ttl="2s")
    assert str(live.error) == refusal_of("a/password")
    del program.kv.pages
    network.pass_time(4)
    assert (live.current.password, live.error) == ("1" if "b/" in prefixes else "", None)


def test_a_required_key_is_not_also_called_missing(program: Program) -> None:
    live = program.start()
    program.write({"a/port": 2}, ttl="1h")
    assert (live.current.port, str(live.error)) == (1, refusal_of("a/port"))


def test_a_start_without_a_cache_ignores_the_key(program: Program) -> None:
    program.write({"a/password": "old"})
    program.write({"a/password": "brief"}, ttl="1h")
    live = program.start()
    program.write({"a/port": 2})
    assert (vars(live.current), live.error) == ({"port": 2, "password": ""}, None)


def test_a_lapsed_key_counts_only_once_its_override_is_gone(program: Program) -> None:
    program.write({"a/password": "old"})
    live = program.start("a/", "b/", may_be_empty=["b/"])
    program.write({"a/password": "brief"}, ttl="1h")
    assert live.error is None
    program.write({"b/password": None})
    assert (live.current.password, str(live.error)) == ("1", refusal_of("a/password"))


@pytest.mark.medium
def test_a_program_that_began_in_an_outage_keeps_its_cached_setting(network, program, tmp_path) -> None:
    program.write({"a/password": "old"})
    network.result(program.start(cache=tmp_path / "cache").close())
    program.write({"a/password": "brief"}, ttl="1h")
    program.lose_cluster()
    live = program.start(cache=tmp_path / "cache")
    program.regain_cluster()
    network.pass_time(10)
    assert (live.current.password, str(live.error)) == ("old", refusal_of("a/password"))


@pytest.fixture
def cache(network: Network, program: Program, tmp_path):
    """The cache of a program that has run with the password "old"."""
    program.write({"a/password": "old"})
    network.result(program.start(cache=tmp_path / "cache").close())
    return tmp_path / "cache"


@pytest.mark.medium(but_first=1)
@pytest.mark.parametrize("expiry", ["ttl", "lease"])
def test_a_start_keeps_the_cached_settings_until_the_key_is_permanent(network, program, cache, caplog, expiry) -> None:
    saved = cache.read_bytes()
    lease = network.result(program.writer.create_lease("1h"))
    program.write({"a/password": "brief"}, **{expiry: "1h" if expiry == "ttl" else lease.id})
    program.write({"a/port": 2})
    live = program.start(cache=cache, service="shop")
    assert (vars(live.current), str(live.error)) == ({"port": 1, "password": "old"}, refusal_of("a/password"))
    assert [str(live.error) in message for message in caplog.messages] == [True]
    assert [(each["state"], each["lapsed_keys"]) for each in program.records()] == [("refused", ["a/password"])]
    assert cache.read_bytes() == saved

    program.write({"a/password": "new"})
    assert (vars(live.current), live.error) == ({"port": 2, "password": "new"}, None)


@pytest.mark.medium
def test_a_cached_setting_is_lost_when_its_key_expires(network, program, cache) -> None:
    program.write({"a/password": "brief"}, ttl="3s")
    live = program.start(cache=cache)
    assert live.current.password == "old"
    network.pass_time(5)
    assert (live.current.password, live.error) == ("", None)


@pytest.mark.medium
def test_a_start_does_not_keep_a_cached_key_that_was_deleted_meanwhile(program, cache) -> None:
    program.write({"a/password": None})
    program.write({"a/password": "brief"}, ttl="1h")
    live = program.start(cache=cache)
    assert (live.current.password, live.error) == ("", None)


@pytest.mark.medium
def test_a_start_keeps_a_key_that_was_created_again_during_an_outage(network, program, cache) -> None:
    live = program.start(cache=cache)
    program.lose_cluster()
    network.servers["127.0.0.1:9002"] = program.node
    writer = network.client("127.0.0.1:9002")
    network.result(writer.delete("a/password"))
    network.result(writer.put("a/password", "old"))
    program.regain_cluster()
    network.result(live.sync())
    network.result(live.close())
    program.write({"a/password": "brief"}, ttl="1h")
    assert program.start(cache=cache).current.password == "old"


@dataclass
class NewerShop:
    port: int
    region: str
    password: str = ""


@pytest.mark.medium
def test_a_cache_that_does_not_fit_the_class_does_not_prevent_a_start(program, cache, caplog) -> None:
    program.write({"a/password": "brief"}, ttl="1h")
    with pytest.raises(InvalidSettings, match="region"):
        program.start(model=NewerShop, cache=cache)
    program.write({"a/region": "eu"})
    live = program.start(model=NewerShop, cache=cache, service="shop")
    assert (live.current, live.error) == (NewerShop(1, "eu"), None)
    assert "without the cached value of 'a/password'" in caplog.text
    assert [each["state"] for each in program.records()] == ["current"]
    program.write({"a/region": "us"})
    assert live.current.region == "us"


@pytest.mark.medium
def test_a_failure_of_the_extra_read_does_not_prevent_a_start(network, program, cache, caplog) -> None:
    def fail(prefix: str):
        raise Unavailable((), timed_out=True)

    program.write({"a/password": "brief"}, lease=network.result(program.writer.create_lease("1h")).id)
    program.write({"a/port": 2})
    program.kv.locks = fail
    live = program.start(cache=cache)
    assert (vars(live.current), live.error) == ({"port": 2, "password": ""}, None)
    assert "Starting without 'a/password'" in caplog.text


class Leader:
    """The permanent key ``a/leader``, after its first read, and a Consul session."""

    def __init__(self, network: Network, monkeypatch: pytest.MonkeyPatch) -> None:
        self._network = network
        self._world = simulated_cluster(network, monkeypatch)
        self._session = json.loads(self._world.ask("PUT", "/v1/session/create").body)["ID"]
        self.kv = Program(network).kv
        network.result(self.kv.put("a/leader", "nobody"))
        self._state = None
        self.read()

    def read(self) -> PrefixState:
        self._state = self._network.result(PrefixReader(self.kv, ["a/"]).read(before=self._state))
        return self._state

    def let_session(self, verb: str) -> None:
        assert json.loads(self._world.ask("PUT", f"/v1/kv/a/leader?{verb}={self._session}", body=b"me").body)


@pytest.fixture
def leader(network: Network, monkeypatch: pytest.MonkeyPatch) -> Leader:
    return Leader(network, monkeypatch)


def test_a_key_that_was_gone_meanwhile_is_not_lapsed(network: Network, leader: Leader) -> None:
    network.result(leader.kv.put("a/leader", "me", ttl="1h"))
    assert leader.read().lapsed == leader.read().lapsed == {"a/leader": b"nobody"}
    network.result(leader.kv.delete("a/leader"))
    network.result(leader.kv.put("a/leader", "me", ttl="1h"))
    assert leader.read().lapsed == {}


def test_a_key_that_a_session_holds_is_not_lapsed(leader: Leader) -> None:
    leader.let_session("acquire")
    state = leader.read()
    assert (state.temporary_keys, state.lapsed) == ({"a/leader"}, {})


def test_a_key_that_a_session_releases_during_the_read_is_not_lapsed(leader: Leader) -> None:
    def release_and_list(prefix: str):
        del leader.kv.locks
        leader.let_session("release")
        return leader.kv.locks(prefix)

    leader.let_session("acquire")
    leader.kv.locks = release_and_list
    state = leader.read()
    assert (state.values, state.lapsed) == ({"a/": {"a/leader": b"me"}}, {})


@dataclass
class Db:
    host: str = ""
    port: int = 0


@dataclass
class Site:
    workers: int = 1
    db: Db = field(default_factory=Db)
    limits: dict[str, int] = field(default_factory=dict)
    extra: Any = None


@pytest.mark.parametrize(
    ("key", "value", "others", "counts"),
    [
        ("a/workers", "1", {}, True),
        ("a/workers", "invalid", {}, True),
        ("a/note", "1", {}, False),
        ("a/workers/w1", "1", {}, False),
        ("a/workers", "1", {"b/workers/comment": "x"}, True),
        ("a/workers", "1", {"b/workers": "2"}, False),
        ("b/workers", "1", {"a/workers": "2"}, True),
        ("a/db/host", "x", {"a/DB_HOST": "y"}, False),
        ("a/DB_HOST", "x", {}, True),
        ("a/db/host", "x", {"b/db": '{"host": "y"}'}, False),
        ("a/db/host", "x", {"b/db": '{"port": 1}'}, True),
        ("a/db", '{"host": "x"}', {"b/db/host": "y"}, False),
        ("a/db", '{"host": "x", "port": 1}', {"b/db/host": "y"}, True),
        ("a/limits", "{}", {}, True),
        ("a/limits/ann", "1", {"b/limits/bob": "1"}, True),
        ("a/limits/ann", "1", {"b/limits/ann": "2"}, False),
        ("a/extra", '{"x": 1}', {"b/extra": '{"y": 1}'}, True),
        ("a/extra", '{"x": 1}', {"b/extra": "plain"}, False),
    ],
)
def test_a_key_counts_unless_its_own_or_a_later_prefix_sets_its_fields(key, value, others, counts) -> None:
    def by_prefix(texts: dict[str, str]) -> dict[str, dict[str, bytes]]:
        return {
            prefix: {name: text.encode() for name, text in texts.items() if name.startswith(prefix)}
            for prefix in ("a/", "b/")
        }

    assert (
        keys_not_taken_over(type_of_model(Site), by_prefix(others), by_prefix(others | {key: value})) == [key] * counts
    )
