"""Which ends of a Python program its service keeps as a crash. ``tests/cluster`` has the uncaught exceptions."""

import asyncio
import json
import time
from contextlib import suppress

import pytest
from twisted.internet.defer import CancelledError, Deferred, gatherResults

from minicloud.client import InvalidSettings
from minicloud.client.services.crashes import AFTER_START_S, Crash, write_crash
from minicloud.client.services.prefix_reader import PrefixReader, SettingsId
from tests.support.scripted_servers import Network
from tests.unit.client.settings.program import Program, Shop

pytestmark = pytest.mark.medium

LOCK = "rollout/shop/lock"


def last_keys(program: Program) -> list[dict]:
    items = program.network.result(program.writer.page(f"{LOCK}/last/")).items
    return [json.loads(item.value) | {"left_s": item.expires_in_s} for item in items]


def end_block_with(program: Program, error: BaseException) -> None:
    async def run() -> None:
        with suppress(type(error)):
            async with program.kv.settings(Shop, "a/", service="shop"):
                raise error

    program.network.result(run())


@pytest.mark.parametrize("error", [ValueError("hunter2"), SystemExit(1), SystemExit("hunter2")], ids=repr)
def test_a_crash_keeps_only_the_type_of_its_error(program: Program, error: BaseException) -> None:
    end_block_with(program, error)
    (crash,) = last_keys(program)
    assert crash["reason"] == f"the program ended with {type(error).__name__}"
    assert ("hunter2" in str(crash), crash["left_s"] > 86000, program.records()) == (False, True, [])


@pytest.mark.parametrize(
    "error",
    [*map(SystemExit, (None, 0, 130, 143)), KeyboardInterrupt(), asyncio.CancelledError(), CancelledError()],
    ids=repr,
)
def test_an_orderly_end_leaves_nothing(program: Program, error: BaseException) -> None:
    end_block_with(program, error)
    assert (last_keys(program), program.records()) == ([], [])


def test_a_running_program_has_no_memory_and_shortens_the_last_crash(program: Program) -> None:
    end_block_with(program, ValueError())
    program.start(service="shop")
    program.network.pass_time(1)
    (crash,) = last_keys(program)
    assert (crash["has_successor"], crash["left_s"] <= AFTER_START_S) == (True, True)


def test_crashes_form_a_series(program: Program) -> None:
    first = program.network.result(program.writer.head("a/port"))
    seen = []
    for port in (1, 1, 2, 2):
        if seen and port != seen[-1][0]:
            program.write({"a/port": port})
        end_block_with(program, ValueError())
        (crash,) = last_keys(program)
        seen.append((port, crash["is_repeated"], crash["first_revision"]))
    assert seen == [(1, False, first), (1, True, first), (2, False, first), (2, True, first)]


def test_a_crash_has_the_time_of_the_first_one_with_its_settings(program: Program, monkeypatch) -> None:
    times = []
    for now, change in ((1000.2, None), (1010.0, None), (1020.0, {"a/port": 2})):
        monkeypatch.setattr(time, "time", lambda now=now: now)
        if change:
            program.write(change)
        end_block_with(program, ValueError())
        times.append(last_keys(program)[0]["began_at"])
    assert times == [1001, 1001, 1020]


@pytest.mark.parametrize(
    "text", ["", "14", "14:", "14:3:1", "-1:3", "\N{SUPERSCRIPT TWO}:3", "9" * 5000 + ":3"], ids=len
)
def test_a_malformed_id_in_a_stored_crash_counts_as_unknown(text: str) -> None:
    assert (SettingsId.parse("14:3"), SettingsId.parse(text)) == ((14, 3), None)
    crash = Crash(instance="a", prefixes=("a/",), reason="why", revision=14, settings_id=text)
    assert (crash.had_settings(14, "14:3"), crash.had_settings(15, "15:3")) == (True, False)


@pytest.mark.parametrize(("names", "is_repeated"), [("aa", False), ("ab", True), ("abcdefgh", True)])
def test_crashes_at_the_same_moment_count_once_for_each_instance(program, names, is_repeated) -> None:
    crashes = [Crash(instance=name, prefixes=("a/",), reason="why", revision=1) for name in names]
    writes = [Deferred.fromCoroutine(write_crash(program.writer, LOCK, crash)) for crash in crashes]

    async def all_written() -> None:
        await gatherResults(writes)

    program.network.result(all_written())
    assert last_keys(program)[0]["is_repeated"] is is_repeated


@pytest.mark.parametrize("is_caught", [False, True])
def test_invalid_settings_at_the_start_are_a_crash_unless_the_program_goes_on(
    network: Network, program: Program, is_caught: bool
) -> None:
    program.write({"a/port": "8o"})

    async def run() -> None:
        with suppress(InvalidSettings):
            async with program.kv as kv:
                for _ in range(3):
                    with suppress(InvalidSettings):
                        await kv.settings(Shop, "a/", service="shop").start()
                if not is_caught:
                    await kv.settings(Shop, "a/", service="shop").start()

    network.result(run())
    found = [(crash["reason"], crash["is_repeated"]) for crash in last_keys(program)]
    assert found == ([] if is_caught else [("the program ended with InvalidSettings", False)])


# The last settings that have passed


def values_at(program: Program, revision: int) -> dict[str, bytes]:
    return program.network.result(PrefixReader(program.writer, ["a/"]).read_at(revision)).values["a/"]


@pytest.mark.parametrize(("port", "state"), [("8o", "refused"), (0, "failed")])
def test_a_failing_program_names_a_read_of_its_last_good_settings(program: Program, port, state) -> None:
    program.write({"a/password": "old"})
    program.start(service="shop", on_change=lambda shop: 1 / shop.port)
    program.write({"a/password": None})
    assert program.records()[0]["passed_read_revision"] == 0
    program.write({"a/port": port})
    program.network.pass_time(25)
    (record,) = program.records()
    assert (record["state"], record["passed_id"]) == (state, "")
    assert values_at(program, record["passed_read_revision"]) == {"a/port": b"1"}


def test_settings_have_passed_even_if_later_ones_came_during_on_change(program: Program) -> None:
    slow_call = Deferred()
    program.start(service="shop", on_change=lambda shop: slow_call if shop.port == 2 else 1 / shop.port)
    program.write({"a/port": 2})
    program.write({"a/port": 0})
    slow_call.callback(None)
    program.network.pass_time(1)
    assert values_at(program, program.records()[0]["passed_read_revision"]) == {"a/port": b"2"}


# A crash that is over


@pytest.mark.parametrize(
    ("prefixes", "change", "is_over"),
    [(["a/"], {"a/port": 2}, True), (["a/"], {"a/port": "8o"}, False), (["a/", "b/"], {"a/port": 2}, False)],
    ids=["later settings", "refused settings", "other prefixes"],
)
def test_only_later_settings_of_its_prefixes_end_a_crash(program: Program, prefixes, change, is_over) -> None:
    end_block_with(program, ValueError())
    settings = program.start(*prefixes, service="shop")
    program.network.pass_time(20)
    program.write(change)
    assert (last_keys(program)[0]["over_revision"] > 0) is is_over
    program.network.result(settings.close())
    (crash,) = last_keys(program)
    assert (crash["over_revision"] > 0, crash["left_s"] <= AFTER_START_S - 19) == (is_over, True)


def test_a_restart_after_a_delete_does_not_end_its_crash(program: Program) -> None:
    program.write({"a/password": "old"})
    settings = program.start(service="shop")
    program.write({"a/password": None})
    program.network.result(settings.__aexit__(ValueError, ValueError(), None))
    program.network.result(program.start(service="shop").close())
    assert last_keys(program)[0]["over_revision"] == 0


def test_a_program_that_stops_ends_the_crash_of_a_slower_one(program: Program) -> None:
    old = program.network.result(PrefixReader(program.writer, ["a/"]).read())
    settings = program.start(service="shop")
    program.write({"a/port": 2})
    crash = Crash(
        instance="a",
        prefixes=("a/",),
        reason="why",
        revision=old.written_at,
        settings_id=old.id,
        read_revision=old.revision,
    )
    program.network.result(write_crash(program.writer, LOCK, crash))
    program.network.result(settings.close())
    (stored,) = last_keys(program)
    assert (stored["over_revision"] > 0, stored["left_s"] > 86000) == (True, True)
