"""Settings follow a simulated cluster, through its real routes."""

import json
import secrets
from dataclasses import dataclass, field, make_dataclass
from pathlib import Path

import pytest

from minicloud.client import ClientClosed, InvalidSettings, Unauthorized, Unavailable
from minicloud.client.services.records import MAX_REASON_CHARACTERS, MAX_RECORD_NAMES, RECORD_EVERY_S, RECORD_TTL_S
from minicloud.client.settings.following import RETRY_EVERY_S
from minicloud.client.settings.last_good import LastGoodSettings
from minicloud.client.settings.reporting import QUICK_FOR_S
from tests.support.scripted_servers import Network, problem
from tests.unit.cli.in_process import SERVER
from tests.unit.client.settings.program import RECORDS, Program, Shop


def test_a_transaction_across_prefixes_arrives_whole(network: Network, program: Program) -> None:
    async def next_settings() -> dict:
        await live.wait(since=live.current)
        return vars(live.current)

    live = program.start("a/", "b/")
    waiting = network.start(next_settings())
    program.write({"a/port": 2, "b/password": 2})
    assert network.result(waiting) == {"port": 2, "password": "2"}


def test_a_change_of_a_single_prefix_needs_no_request(program: Program) -> None:
    live = program.start()
    program.kv.page = None
    program.write({"a/port": 2})
    assert (live.current.port, live.is_stale) == (2, False)


def test_a_refused_change_keeps_the_last_settings_and_warns_once(network: Network, program: Program, caplog) -> None:
    live = program.start()
    first = live.current
    program.write({"a/port": "8o"})
    program.write({"a/password": "hunter2"})
    assert (live.current, live.is_stale, str(live.error)) == (first, False, "'a/port': expected int (invalid)")
    assert [str(live.error) in message for message in caplog.messages] == [True]
    with pytest.raises(InvalidSettings, match="a/port"):
        network.result(live.sync())
    program.write({"a/port": 80})
    assert (vars(live.current), live.error) == ({"port": 80, "password": "hunter2"}, None)


def test_a_check_of_the_whole_model_blames_the_changed_key_and_hides_its_error(program: Program) -> None:
    live = program.start("a/", "b/")
    program.write({"a/port": -1})
    assert str(live.error) == "'a/port': a check of this Shop has failed in __post_init__ (refused)"
    with pytest.raises(InvalidSettings, match="a/port") as caught:
        program.start("a/", "b/")
    assert not isinstance(caught.value.__context__, ValueError)


def test_keys_that_change_no_field_end_no_wait(network: Network, program: Program, caplog) -> None:
    live = program.start()
    program.write({"a/next": 1})
    program.write({"a/next": 2, "a/port": "01"})
    assert not network.result(live.wait(0))
    assert caplog.messages == ["No field of Shop takes 'a/next'."]


def test_refuse_unknown_makes_a_misspelt_name_invalid(program: Program, caplog) -> None:
    live = program.start(refuse_unknown=True, service="shop")
    program.write({"a/port": 2, "a/other": 1})
    assert (live.current.port, str(live.error)) == (1, "'a/other': no field of Shop takes this name (unknown)")
    assert [str(live.error) in message for message in caplog.messages] == [True]
    assert [(each["state"], each["refused_keys"]) for each in program.records()] == [("refused", ["a/other"])]
    with pytest.raises(InvalidSettings, match="a/other"):
        program.start(refuse_unknown=True)
    program.write({"a/other": None})
    assert (live.current.port, live.error) == (2, None)


def test_refuse_unknown_looks_into_json_but_hides_its_names(program: Program) -> None:
    program.write({"c/shop": '{"port": 1, "hunter2": 1}'})
    model = make_dataclass("Mall", [("shop", Shop)])
    assert program.start("c/", model=model).current.shop.port == 1
    with pytest.raises(InvalidSettings) as caught:
        program.start("c/", model=model, refuse_unknown=True)
    assert str(caught.value) == "'c/shop': the JSON has a name that no field of Mall takes (unknown)"


def needing(ready_ports: set[int], checked: list[int]) -> type:
    """Return a model whose check depends on something other than the keys."""

    class Checked(Shop):
        def __post_init__(self) -> None:
            checked.append(self.port)
            assert self.port in ready_ports

    return dataclass(Checked)


def test_sync_tries_refused_keys_again_but_not_valid_ones(network: Network, program: Program, caplog) -> None:
    ready_ports, checked = {1}, []
    live = program.start(model=needing(ready_ports, checked), service="shop")
    program.write({"a/port": 2})
    (refused,) = program.records()
    with pytest.raises(InvalidSettings):
        network.result(live.sync())
    ready_ports.add(2)
    network.result(live.sync())
    assert (live.current.port, live.error, len(caplog.messages)) == (2, None, 1)
    (record,) = program.records()
    assert (record["state"], record["revision"]) == ("current", refused["newest_revision"])
    checked.clear()
    network.result(live.sync())
    assert checked == []


@pytest.mark.thorough
def test_refused_keys_are_tried_again_from_time_to_time(network: Network, program: Program, caplog) -> None:
    ready_ports, checked = {1}, []
    live = program.start(model=needing(ready_ports, checked))
    program.write({"a/port": 2})
    network.pass_time(RETRY_EVERY_S + 1)
    assert (checked, len(caplog.messages)) == ([1, 2, 2], 1)
    ready_ports.add(2)
    assert network.result(live.wait(RETRY_EVERY_S + 1))
    assert (live.current.port, live.error) == (2, None)


@pytest.mark.parametrize("prefixes", [["a/"], ["b/", "a/"]])
def test_an_expiring_key_is_reported_if_a_field_would_take_it(program: Program, caplog, prefixes: list[str]) -> None:
    program.start(*prefixes)
    program.write({"a/password": 2, "a/other": 1}, ttl="1h")
    program.write({"a/password": 3}, ttl="1h")
    (logged,) = caplog.messages
    assert "'a/password' is ignored" in logged
    program.start(*prefixes, service="shop")
    assert [(each["state"], each["warning"] + ".") for each in program.records()] == [("current", logged)]
    program.write({"a/password": None})
    assert [(each["reason"], each["warning"]) for each in program.records()] == [("", "")]


def test_other_expiring_keys_cost_no_read(program: Program) -> None:
    live = program.start("a/", "b/")
    program.kv.page = program.kv.pages = None
    program.write({"a/workers/1": 1}, ttl="1h")
    program.write({"a/workers/1": None})
    assert (live.error, live.is_stale) == (None, False)


def test_a_misspelt_name_is_in_the_log_and_the_record(program: Program, caplog) -> None:
    program.start(service="shop")
    program.write({"a/pasword": "hunter2"})
    program.write({"a/other": 1})
    (record,) = program.records()
    hint = record["warning"]
    assert ("'a/pasword'" in hint, "password" in hint, "a/other" in hint) == (True, True, False)
    assert (record["state"], record["unknown_keys"]) == ("current", ["a/pasword", "a/other"])
    assert record["reason"].startswith(hint)
    assert caplog.messages.count(f"{hint}.") == 1
    program.write({"a/port": "8o"})
    assert program.records()[0]["reason"] == f"'a/port': expected int (invalid); note: {hint}"


def test_a_random_default_outlasts_a_change(program: Program) -> None:
    signing_key = field(default_factory=secrets.token_hex)
    live = program.start(model=make_dataclass("Signed", [("port", int), ("signing_key", str, signing_key)]))
    first = live.current
    program.write({"a/port": 2})
    assert (live.current.port, live.current.signing_key) == (2, first.signing_key)


def test_settings_are_stale_during_an_outage_and_then_catch_up(network: Network, program: Program, caplog) -> None:
    live = program.start()
    program.lose_cluster()
    assert live.is_stale
    with pytest.raises(Unavailable):
        network.result(live.sync(2.5))
    assert ["are stale" in message for message in caplog.messages] == [True]
    program.regain_cluster()
    network.result(program.writer.put("a/port", "2"))
    network.result(live.sync())
    assert (live.current.port, live.is_stale, live.error) == (2, False, None)


def test_a_refused_token_is_an_error_even_with_a_cache(network: Network, program: Program, tmp_path: Path) -> None:
    live = program.start(cache=tmp_path / "cache")
    program.lose_cluster()
    network.serve(SERVER, always=problem(401, "unauthorized"))
    with pytest.raises(Unauthorized):
        network.result(live.sync(), within_s=1)
    assert isinstance(live.error, Unauthorized)
    with pytest.raises(Unauthorized):
        program.start(cache=tmp_path / "cache")


def test_settings_start_and_close_as_a_mirror_does(network: Network, program: Program) -> None:
    live = program.kv.settings(Shop, "a/")
    with pytest.raises(RuntimeError, match="start"):
        _ = live.current
    starts = [network.start(live.start()) for _ in range(2)]
    assert [network.result(each).current.port for each in reversed(starts)] == [1, 1]
    waiting = network.start(live.wait())
    network.result(live.close())
    with pytest.raises(ClientClosed):
        network.result(waiting)
    program.write({"a/port": 2})
    assert (live.current.port, live.is_stale) == (1, True)
    with pytest.raises(RuntimeError, match="used before"):
        network.result(live.start())


def test_an_unexpected_error_does_not_pass_in_silence(program: Program, monkeypatch, caplog) -> None:
    live = program.start(service="shop")
    monkeypatch.setattr(LastGoodSettings, "take", lambda *arguments: 1 / 0)
    program.write({"a/port": 2})
    assert (live.is_stale, type(live.error)) == (True, ClientClosed)
    assert "ZeroDivisionError" in caplog.text


def test_wrong_arguments_are_refused_at_once(network: Network) -> None:
    kv = network.client(SERVER)
    with pytest.raises(TypeError, match="at least one prefix"):
        kv.settings(Shop)
    with pytest.raises(ValueError, match="not one of the prefixes"):
        kv.settings(Shop, "a/", may_be_empty=["a"])
    with pytest.raises(ValueError, match="name of a service"):
        kv.settings(Shop, "a/", service="shop/")


def test_the_cache_starts_a_program_during_a_typo_and_an_outage(program: Program, tmp_path: Path) -> None:
    cache = tmp_path / "cache"
    program.start(cache=cache)
    program.write({"a/port": 2})
    program.write({"a/port": "8o"})
    during_typo = program.start(cache=cache, service="shop")
    assert (during_typo.current.port, during_typo.is_stale, type(during_typo.error)) == (2, False, InvalidSettings)
    assert [record["state"] for record in program.records()] == ["refused"]
    program.lose_cluster()
    during_outage = program.start(cache=cache)
    assert (during_outage.current.port, during_outage.is_stale) == (2, True)
    program.regain_cluster()
    program.write({"a/port": 3})
    assert program.network.result(during_outage.wait(5))
    assert during_outage.current.port == 3


def test_a_cache_for_other_prefixes_is_replaced_but_never_used(program: Program, tmp_path: Path, caplog) -> None:
    cache = tmp_path / "cache"
    program.network.result(program.start(cache=cache).close())
    program.lose_cluster()
    with pytest.raises(Unavailable, match="is for other prefixes"):
        program.start("a/", "b/", cache=cache)
    program.regain_cluster()
    program.start("a/", "b/", cache=cache)
    assert "Replacing the cache" in caplog.text
    assert list(json.loads(cache.read_bytes())["values"]) == ["a/", "b/"]


def test_the_cache_may_be_in_the_home_folder(program: Program, tmp_path: Path, monkeypatch) -> None:
    for variable in ("HOME", "USERPROFILE"):
        monkeypatch.setenv(variable, str(tmp_path))
    program.start(cache="~/shop.cache")
    assert (tmp_path / "shop.cache").exists()


def test_another_file_is_never_overwritten(program: Program, tmp_path: Path) -> None:
    file = tmp_path / "shop.yaml"
    file.write_bytes(b"port: 1")
    with pytest.raises(ValueError, match="Choose another file"):
        program.start(cache=file)
    assert file.read_bytes() == b"port: 1"


def test_a_failed_write_of_the_cache_is_repeated(program: Program, tmp_path: Path, caplog) -> None:
    cache = tmp_path / "later" / "cache"
    program.start(cache=cache)
    assert ["not up to date" in message for message in caplog.messages] == [True]
    cache.parent.mkdir()
    program.network.pass_time(1.5)
    assert cache.exists()


@pytest.mark.thorough
def test_the_record_follows_the_settings_until_they_close(network: Network, program: Program) -> None:
    live = program.start(service="shop")
    (first,) = program.records()
    assert (first["state"], first["has_failed"], first["passed_id"]) == ("current", False, "")
    program.write({"a/port": "8o", "a/next": 1})
    (refused,) = program.records()
    assert (refused["state"], refused["has_failed"], refused["lacks"]) == ("refused", True, ["a/port"])
    assert refused["reason"] == "'a/port': expected int (invalid)"
    assert first["revision"] == refused["revision"] < refused["newest_revision"]
    network.pass_time(RECORD_EVERY_S + 1)
    assert program.records()[0]["checked_revision"] > refused["checked_revision"]
    network.result(live.close())
    assert program.records() == []


@pytest.mark.parametrize(
    ("change", "blamed"),
    [
        ({"a/port": "8o", "b/password": 2, "a/next": 1}, {"a/port": "expected int"}),
        ({"a/port": -1}, {"a/port": "a check of this Shop has failed"}),
        ({"b/password": None}, {}),
    ],
    ids=["a field", "the whole model", "an empty prefix"],
)
def test_the_record_blames_only_the_keys_that_are_refused(program: Program, change: dict, blamed: dict) -> None:
    program.start("a/", "b/", service="shop")
    program.write(change)
    (record,) = program.records()
    assert (record["state"], record["refused_keys"]) == ("refused", list(blamed))
    for reason, expected in zip(record["refused_reasons"], blamed.values(), strict=True):
        assert expected in reason


def test_the_record_lists_the_unknown_key_that_has_changed_last_first(program: Program) -> None:
    program.write({f"a/other{number}": 1 for number in range(MAX_RECORD_NAMES)})
    program.start(service="shop")
    program.write({"a/y": 1})
    program.write({"a/z": 1, "a/port": 2})
    (record,) = program.records()
    assert record["unknown_keys"][:3] == ["a/z", "a/y", "a/other0"]
    assert len(record["unknown_keys"]) == MAX_RECORD_NAMES
    assert record["reason"].startswith("no field takes 'a/other0', ")


def test_a_new_warning_is_not_cut_off_by_older_ones(program: Program) -> None:
    names = [f"{letter * 40}_name" for letter in "bcdefgz"]
    program.write({f"a/{name}x": 1 for name in names[:-1]})
    program.start(model=make_dataclass("Wide", [(name, int, 0) for name in [*names, "port"]]), service="shop")
    program.write({f"a/{names[-1]}x": 1})
    program.write({"a/other": 1})
    (record,) = program.records()
    assert len(record["warning"]) == MAX_REASON_CHARACTERS
    assert record["warning"].startswith(f"'a/{names[-1]}x'")


@dataclass
class Pool:
    low: int = 1
    high: int = 5
    title: str = ""

    def __post_init__(self) -> None:
        if self.low > self.high:
            raise ValueError


@pytest.mark.parametrize(
    ("changes", "blamed"),
    [
        ([{"p/low": 9}, {"p/title": "new"}], ["p/low"]),
        ([{"p/low": 9}, {"p/title": "new"}, {"p/low": 8}], ["p/low"]),
        ([{"p/low": 9}, {"p/high": 0}, {"p/low": 6}], ["p/high"]),
        ([{"p/low": 9}, {"p/low": 6}, {"p/high": 0}], ["p/high"]),
        ([{"p/high": None}, {"p/title": "new"}], []),
    ],
    ids=["a later key", "a second try", "the first is put back", "a new failure", "a delete"],
)
def test_a_check_that_keeps_failing_blames_no_later_key(program: Program, changes: list, blamed: list) -> None:
    program.write({"p/low": 6, "p/high": 7})
    live = program.start("p/", model=Pool, service="shop")
    for change in changes:
        program.write(change)
    assert [(each["state"], each["refused_keys"]) for each in program.records()] == [("refused", blamed)]
    if blamed:
        assert str(live.error).startswith(f"{blamed[0]!r}: ")


def test_a_start_from_the_cache_blames_no_later_key_either(program: Program, tmp_path: Path) -> None:
    program.write({"p/low": 6, "p/high": 7, "p/title": "old"})
    program.start("p/", model=Pool, cache=tmp_path / "cache")
    program.write({"p/low": 9})
    program.start("p/", model=Pool, cache=tmp_path / "cache", service="shop")
    program.write({"p/title": "new"})
    assert program.records()[0]["refused_keys"] == ["p/low"]


def count_calls(owner: object, name: str) -> list:
    """Return a list that gets an entry for each call of a method."""
    calls, method = [], getattr(owner, name)
    setattr(owner, name, lambda *arguments, **options: calls.append(arguments) or method(*arguments, **options))
    return calls


@pytest.mark.thorough
@pytest.mark.parametrize("prefixes", [["a/"], ["a/", "b/"]])
@pytest.mark.parametrize(
    ("change", "is_quick"),
    [({"a/port": 2}, True), ({"a/port": "8o"}, True), ({"a/pasword": 1}, True), ({"a/other": 1}, False)],
    ids=["settings", "refusal", "warning", "unused key"],
)
def test_heartbeats_confirm_the_record_for_a_while_after_a_change(
    network: Network, program: Program, prefixes: list[str], change: dict, is_quick: bool
) -> None:
    def is_confirmed_soon() -> bool:
        revision = network.result(program.writer.put("elsewhere", "1")).revision
        network.pass_time(2.5)
        return program.records()[0]["checked_revision"] >= revision

    program.start(*reversed(prefixes), service="shop")
    assert is_confirmed_soon()
    network.pass_time(QUICK_FOR_S)
    program.write(change)
    assert program.records()[0]["newest_revision"] == network.result(program.writer.item(*change)).revision
    reads, writes = count_calls(program.kv, "page"), count_calls(program.kv, "put")
    assert [is_confirmed_soon(), is_confirmed_soon()] == [is_quick, is_quick]
    assert reads == []
    assert len(writes) <= (3 if is_quick else 0)

    network.pass_time(QUICK_FOR_S)
    reads.clear()
    writes.clear()
    network.pass_time(2 * RECORD_EVERY_S)
    assert 1 <= len(writes) <= 2
    assert len(reads) == len(writes) * len(prefixes)


def test_no_heartbeat_confirms_a_change_that_could_not_be_read(network: Network, program: Program) -> None:
    async def fail(*arguments: object, **options: object) -> None:
        raise Unavailable(())

    program.start("a/", "b/", service="shop")
    program.kv.page = fail
    revision = network.result(program.writer.put("a/port", "2")).revision
    network.pass_time(3)
    assert program.records()[0]["checked_revision"] < revision


def test_a_quiet_program_renews_its_record_before_it_expires(network: Network, program: Program) -> None:
    program.start(service="shop")
    for _ in range(12):  # Large steps keep the test quick.
        network.advance(RECORD_TTL_S / 30)
    (record,) = network.result(program.writer.page(RECORDS)).items
    assert record.expires_in_s > 0.8 * RECORD_TTL_S  # So it was also renewed after the quick checks of the start.


def test_closing_the_client_deletes_the_record(network: Network, program: Program, caplog) -> None:
    live = program.start(service="shop")
    assert program.records()
    network.result(program.kv.close())
    assert program.records() == []
    assert live.current.port == 1
    assert "stale for good: their client is closed" in caplog.text


def test_a_record_that_cannot_be_written_costs_one_warning(program: Program, caplog) -> None:
    async def refuse(*arguments: object, **options: object) -> None:
        raise Unauthorized("this token may only read")

    program.kv.put = refuse
    live = program.start(service="shop")
    program.write({"a/port": 2})
    assert (live.current.port, live.error) == (2, None)
    assert [RECORDS in message for message in caplog.messages] == [True]


def test_the_record_of_a_job_outlasts_its_lock(program: Program, network: Network, monkeypatch) -> None:
    monkeypatch.setenv("CLOUDCTL_FENCE", "lost:1")
    program.kv = network.client(SERVER)
    live = program.start(service="shop")
    assert len(program.records()) == 1
    network.result(live.close())
    assert program.records() == []
