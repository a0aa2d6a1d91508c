"""An instance that reloads its program instead of restarting it, each rule in one short history."""

import json

import pytest

from tests.unit.cli.rollout.simulated_service import (
    ENDS,
    MARKS,
    REJECTED,
    UNHEALTHY,
    UNWRITABLE,
    ServiceMachine,
    SimulatedService,
)


@pytest.fixture
def server(world: SimulatedService) -> ServiceMachine:
    machine = world.add(reloads=True)
    world.run(6)
    return machine


def test_a_rejected_reload_fails_and_the_earlier_files_come_back(world, server) -> None:
    process = server.program
    revision = world.put(REJECTED)
    world.run(5)
    assert (server.written, server.program, server.record["state"]) == (REJECTED, process, "on_trial")
    world.run(20)
    assert (server.written, server.cached_value, server.signals) == ("good", "good", 2)
    assert (server.record["state"], server.record["lacks"]) == ("failed", ["POOL"])
    assert "has not loaded its files" in server.record["reason"]
    assert f"Reloading for revision {revision}. Changed: POOL." in server.log


@pytest.mark.medium
def test_no_signal_is_sent_for_files_that_cannot_be_written(world, server) -> None:
    server.trouble = UNWRITABLE
    world.put("new")
    while server.record["state"] != "failed":
        world.run(1)
        assert server.is_healthy
    assert (server.record["reason"], server.signals) == ("cloudctl cannot write 'shop.conf'", 1), "only the rollback"


@pytest.mark.medium
def test_a_process_that_ends_after_a_reload_is_started_with_the_earlier_settings(world, server) -> None:
    world.put(ENDS)
    world.run(20)
    assert (server.values, server.signals, server.record["state"]) == (["good", ENDS, "good"], 1, "failed")


@pytest.mark.medium
def test_an_instance_that_is_down_tries_again_with_reloads(world, server) -> None:
    server.trouble = UNHEALTHY
    world.put("new")
    world.run(50)
    assert (server.record["state"], server.signals > 2, server.signals) == ("down", True, len(server.starts) - 1)
    server.trouble = ""
    world.run(40)
    assert (server.record["state"], server.program.value) == ("current", "new")


@pytest.mark.medium
@pytest.mark.parametrize(("value", "seconds", "state"), [(REJECTED, 3, "waiting"), ("new", 15, "current")])
def test_a_stopping_server_counts_as_current_only_if_it_has_confirmed_its_reload(world, server, value, seconds, state):
    server.stop_takes_s = 100
    world.put(value)
    world.run(seconds)
    assert server.written == value
    server.stop()
    world.run(2)
    mark = json.loads(world.values_under(MARKS)[server.name])
    assert mark["state"] == state
