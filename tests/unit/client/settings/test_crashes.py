"""Which ends of a Python program its service keeps as a crash. ``tests/cluster`` has the uncaught exceptions."""

import asyncio
import json
from contextlib import suppress

import pytest
from msgspec.structs import replace
from twisted.internet.defer import CancelledError, Deferred, gatherResults

from minicloud.client import InvalidSettings, TwistedClient
from minicloud.client.services.crashes import (
    AFTER_START_S,
    Crash,
    CrashReport,
    SettingsRead,
    good_revision,
    write_crash,
)
from minicloud.client.services.prefix_reader import PrefixReader, PrefixState
from minicloud.client.session import session_of
from tests.support.scripted_servers import Network, silence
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


@pytest.mark.parametrize(("names", "is_repeated"), [("aa", False), ("ab", True), ("abcdefgh", True)])
def test_crashes_at_the_same_moment_count_once_for_each_instance(program, names, is_repeated) -> None:
    crashes = [Crash(instance=name, prefixes=("a/",), reason="why", revision=1) for name in names]
    reports = [CrashReport(crash, PrefixState({}, 1, 1), passed_before=None) for crash in crashes]
    writes = [Deferred.fromCoroutine(write_crash(program.writer, LOCK, report)) for report in reports]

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


# The way back


def crash_at(revision: int, **fields: object) -> Crash:
    """Each change is a write, and was last read five revisions later."""
    usual = {"prefixes": ("a/",), "settings_id": f"{revision}:2", "read_revision": revision + 5}
    return Crash(instance="a", reason="why", revision=revision, first_revision=revision, **usual | fields)


def passed_at(revision: int) -> SettingsRead:
    return SettingsRead(revision, f"{revision}:2", revision + 5)


STORED = crash_at(30, good_revision=15)
OVER = crash_at(30, good_revision=15, over_revision=42, over_id="40:2")
GOOD_REVISIONS = {
    "no stored crash": (None, crash_at(30), passed_at(20), 25),
    "nothing is known": (None, crash_at(30), None, 0),
    "other prefixes": (crash_at(30, good_revision=15, prefixes=("b/",)), crash_at(30), None, 0),
    "older than P": (STORED, crash_at(50), passed_at(40), 45),
    "older than P, which is a delete": (STORED, crash_at(50), SettingsRead(20, "20:1", 45), 45),
    "the same settings": (STORED, crash_at(30), None, 15),
    "the same settings, and a higher P": (STORED, crash_at(30), passed_at(20), 25),
    "the same settings, and a lower P": (STORED, crash_at(30), passed_at(5), 15),
    "the same settings, and P is of the series": (replace(STORED, first_revision=20), crash_at(30), passed_at(20), 15),
    "a single crash with P": (STORED, crash_at(40), passed_at(30), 0),
    "a repeated crash with P": (replace(STORED, is_repeated=True), crash_at(40), passed_at(30), 15),
    "over before these settings came": (OVER, crash_at(50), None, 0),
    "over before a delete": (OVER, crash_at(40, settings_id="40:1", read_revision=55), None, 0),
    "over only by these settings": (OVER, crash_at(40), None, 15),
    "over, and a write without an effect since": (OVER, crash_at(40, settings_id="44:2"), None, 15),
    "a further change": (STORED, crash_at(40), None, 15),
}


@pytest.mark.parametrize("what", GOOD_REVISIONS)
def test_the_stored_crash_and_the_last_other_settings_decide_the_good_revision(what: str) -> None:
    *known, expected = GOOD_REVISIONS[what]
    assert good_revision(*known) == expected


def values_at(program: Program, revision: int) -> dict[str, bytes]:
    return program.network.result(PrefixReader(program.writer, ["a/"]).read_at(revision)).values["a/"]


def crash_after(program: Program, *changes: dict[str, object]) -> dict:
    settings = program.start(service="shop")
    for change in changes:
        program.write(change)
    program.network.result(settings.__aexit__(ValueError, ValueError(), None))
    (crash,) = last_keys(program)
    return crash


def test_a_crash_names_a_read_after_the_last_good_delete(program: Program) -> None:
    program.write({"a/password": "old"})
    crash = crash_after(program, {"a/password": None}, {"a/port": 2}, {"a/unknown": 1})
    assert values_at(program, crash["good_revision"]) == {"a/port": b"1"}


def test_if_going_back_has_not_helped_the_good_revision_is_unknown(program: Program) -> None:
    assert crash_after(program, {"a/port": 2})["good_revision"] > 0
    program.write({"a/port": 1})
    assert crash_after(program)["good_revision"] == 0


def test_a_crash_is_reported_although_the_history_does_not_respond(program: Program, monkeypatch) -> None:
    pages = TwistedClient.pages

    def pages_without_history(client, prefix, *, at=None):
        return pages(client if at is None else silent.with_timeout(session_of(client).timeout_s), prefix, at=at)

    program.network.serve("silent:9001", always=silence)
    silent = program.network.client("silent:9001")
    monkeypatch.setattr(TwistedClient, "pages", pages_without_history)
    assert (crash_after(program, {"a/port": 2})["good_revision"], program.records()) == (0, [])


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
    crash_after(program, {"a/password": None})
    program.network.result(program.start(service="shop").close())
    assert last_keys(program)[0]["over_revision"] == 0


def test_a_program_that_stops_ends_the_crash_of_a_slower_one(program: Program) -> None:
    old = program.network.result(PrefixReader(program.writer, ["a/"]).read())
    settings = program.start(service="shop")
    program.write({"a/port": 2})
    crash = crash_at(old.written_at, settings_id=old.id, read_revision=old.revision)
    program.network.result(write_crash(program.writer, LOCK, CrashReport(crash, old, passed_before=None)))
    program.network.result(settings.close())
    (stored,) = last_keys(program)
    assert (stored["over_revision"] > 0, stored["left_s"] > 86000) == (True, True)
