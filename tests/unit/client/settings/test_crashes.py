"""Which ends of a Python program its service keeps as a crash. ``tests/cluster`` has the uncaught exceptions."""

import asyncio
import json
from contextlib import suppress

import pytest
from twisted.internet.defer import CancelledError, Deferred, gatherResults

from minicloud.client import InvalidSettings
from minicloud.client.settings.crashes import AFTER_START_S, Crash, write_crash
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
