"""``on_change`` with Twisted, on a simulated cluster. ``tests/cluster`` has the other clients."""

import sys

import pytest
from twisted.internet.defer import CancelledError, Deferred

from minicloud.client import Client
from minicloud.client.services.prefix_reader import PrefixReader, PrefixState
from tests.support.scripted_servers import Network
from tests.unit.cli.in_process import SERVER
from tests.unit.client.settings.program import Program, Shop


def test_only_the_start_and_accepted_changes_cause_a_call(network: Network, program: Program) -> None:
    ports = []
    live = program.start(on_change=lambda shop: ports.append(shop.port))
    assert ports == [1]
    for change in ({"a/other": 1}, {"a/port": "8o"}, {"a/port": "01"}, {"a/port": 2}):
        program.write(change)
    network.result(live.close())
    program.write({"a/port": 3})
    assert ports == [1, 2]


def test_a_slow_call_delays_the_start_but_not_current_and_skips_states(network: Network, program: Program) -> None:
    calls = {}
    live = program.kv.settings(Shop, "a/", on_change=lambda shop: calls.setdefault(shop.port, Deferred()))
    started = network.start(live.start())
    network.pass_time(0.5)
    program.write({"a/port": 2})
    program.write({"a/port": 3})
    assert (list(calls), live.current.port, started.called) == ([1], 3, False)
    calls[1].callback(None)
    network.result(started)
    assert list(calls) == [1, 3]


@pytest.mark.parametrize("fail", [int, sys.exit], ids=["ValueError", "SystemExit"])
def test_an_error_is_logged_without_its_text_and_ends_nothing(program: Program, caplog, fail) -> None:
    live = program.start(on_change=lambda shop: fail("hunter2"))
    program.write({"a/port": 2})
    assert (live.current.port, live.error, live.is_stale) == (2, None, False)
    assert ["on_change of the settings under 'a/' has raised" in each for each in caplog.messages] == [True, True]
    assert "hunter2" not in caplog.text


def test_an_error_fails_the_instance_until_a_call_succeeds(program: Program) -> None:
    program.start(service="shop", on_change=lambda shop: int(shop.password or 0))
    for password in ("hunter2", "hunter3"):
        program.write({"a/password": password})
        (record,) = program.records()
        assert (record["state"], record["has_failed"], record["newest_id"]) == ("failed", True, "")
        assert record["reason"] == f"on_change has raised ValueError for revision {record['newest_revision']}"
    program.write({"a/port": "8o"})
    assert program.records()[0]["reason"] == "'a/port': expected int (invalid)"
    program.write({"a/port": 1})
    assert program.records()[0]["reason"] == record["reason"]
    program.write({"a/port": 2, "a/password": 7})
    assert [(each["state"], each["has_failed"], each["reason"]) for each in program.records()] == [
        ("current", False, "")
    ]


def test_an_error_after_a_start_from_the_cache_reaches_the_first_record(program: Program, tmp_path) -> None:
    program.start(cache=tmp_path / "cache")
    program.lose_cluster()
    live = program.start(cache=tmp_path / "cache", service="shop", on_change=lambda shop: 1 / 0)
    program.regain_cluster()
    program.network.result(live.sync())
    assert "ZeroDivisionError" in program.records()[0]["reason"]


def test_a_call_may_sync_and_close_the_settings(network: Network, program: Program, caplog) -> None:
    synced = []

    async def on_change(shop: Shop) -> None:
        await live.sync()
        synced.append(live.current.port)
        if shop.port == 2:
            await live.close()

    live = program.kv.settings(Shop, "a/", service="shop", on_change=on_change)
    network.result(live.start())
    program.write({"a/port": 2})
    program.write({"a/port": 3})
    assert (synced, live.current.port, program.records(), caplog.messages) == ([1, 2], 2, [], [])


def test_the_first_call_may_call_start_but_other_callers_wait(network: Network, program: Program, caplog) -> None:
    ports = []
    may_end = Deferred()

    async def on_change(_shop: Shop) -> None:
        ports.append((await live.start()).current.port)
        await may_end

    live = program.kv.settings(Shop, "a/", on_change=on_change)
    first = network.start(live.start())
    network.pass_time(0.5)
    second = network.start(live.start())
    network.pass_time(0.5)
    assert (ports, first.called, second.called) == ([1], False, False)
    may_end.callback(None)
    assert (network.result(first), network.result(second), caplog.messages) == (live, live, [])


def test_closing_cancels_a_call_quietly(network: Network, program: Program, caplog) -> None:
    cancelled = []
    live = program.start(on_change=lambda shop: Deferred(cancelled.append) if shop.port == 2 else None)
    program.write({"a/port": 2})
    network.result(live.close())
    assert (len(cancelled), caplog.messages) == (1, [])


def test_a_start_can_be_cancelled_during_the_first_call(network: Network, program: Program, caplog) -> None:
    started = network.start(program.kv.settings(Shop, "a/", service="shop", on_change=lambda _: Deferred()).start())
    network.pass_time(0.5)
    started.cancel()
    with pytest.raises(CancelledError):
        network.result(started)
    assert (program.records(), caplog.messages) == ([], [])


def test_a_function_that_cannot_be_called_is_refused_at_once() -> None:
    async def awaits(shop: Shop) -> None:
        """Do nothing."""

    with pytest.raises(TypeError, match="plain function"):
        Client(SERVER).settings(Shop, "a/", on_change=awaits)
    with pytest.raises(TypeError, match="takes the settings, not str"):
        Client(SERVER).settings(Shop, "a/", on_change="reload")


def test_a_change_counts_as_applied_only_when_its_call_has_returned(network: Network, program: Program) -> None:
    calls = {}
    live = program.kv.settings(
        Shop, "a/", service="shop", on_change=lambda shop: calls.setdefault(shop.port, Deferred())
    )
    started = network.start(live.start())
    network.pass_time(0.5)
    assert [(each["state"], each["applied_revision"]) for each in program.records()] == [("waiting", 0)]
    calls[1].callback(None)
    network.result(started)
    (first,) = program.records()
    assert first["applied_revision"] == first["revision"] > 0

    program.write({"a/port": 2})
    (hanging,) = program.records()
    assert (first["state"], hanging["state"], hanging["has_failed"]) == ("current", "waiting", False)
    assert hanging["applied_revision"] == hanging["revision"] == first["revision"]
    calls[2].errback(ValueError())
    assert program.records()[0]["applied_revision"] == first["revision"]
    program.write({"a/port": 3})
    assert [(each["state"], each["has_failed"]) for each in program.records()] == [("waiting", False)]
    calls[3].callback(None)
    (last,) = program.records()
    assert last["state"] == "current"
    assert last["applied_revision"] == last["revision"] > first["revision"]


@pytest.mark.medium(but_first=2)
@pytest.mark.parametrize("on_change", [None, repr], ids=["without on_change", "with on_change"])
def test_only_a_change_with_an_effect_counts_as_applied(network: Network, program: Program, on_change) -> None:
    program.start("a/", "b/", service="shop", on_change=on_change)
    program.write({"b/port": 7})
    applied = network.result(program.writer.item("b/port")).revision
    for change in ({"a/port": 2}, {"b/colour": "red"}, {"b/port": "8o"}, {"b/port": 7}):
        program.write(change)
        (record,) = program.records()
        assert record["newest_revision"] > record["applied_revision"] == applied, change


def test_a_delete_is_applied_with_its_own_revision_although_the_read_is_later(
    network: Network, program: Program, monkeypatch: pytest.MonkeyPatch
) -> None:
    program.write({"b/port": 7})
    program.start("a/", "b/", service="shop")
    read = PrefixReader.read

    async def read_after_another_write(reader: PrefixReader, before: PrefixState | None) -> PrefixState:
        await program.writer.put("elsewhere", "1")
        return await read(reader, before)

    monkeypatch.setattr(PrefixReader, "read", read_after_another_write)
    deleted = network.result(program.writer.delete("b/port"))
    network.pass_time(0.5)
    assert program.records()[0]["applied_revision"] == deleted.revision
