"""What a service remembers of lost instances and of crashes, each rule in one short history."""

import json
import os
import subprocess
import sys

import pytest

from minicloud.cli.rollout import registration
from minicloud.cli.rollout.changes import query_of
from minicloud.cli.rollout.overview import LOST, RolloutResult, ServiceOverview, services_in
from minicloud.client.services.records import LAST_TTL_S
from tests.unit.cli.rollout.simulated_service import (
    CRASH,
    ENDS,
    ENDS_LATE,
    INVALID,
    LOCK,
    REGISTRATIONS,
    ServiceMachine,
    SimulatedService,
)
from tests.unit.cli.rollout.simulated_store import SimulatedStore

pytestmark = pytest.mark.medium

EXPIRY_S = 61


def service_of(world: SimulatedService) -> ServiceOverview:
    (service,) = services_in(world.store.items(LOCK))
    return service


def lost(world: SimulatedService) -> dict[str, int]:
    return {each.name: each.record.revision for each in service_of(world).instances if each.state == LOST}


def crash_of(world: SimulatedService) -> dict | None:
    entry = world.store.keys.get(CRASH)
    return entry and json.loads(entry.value) | {"left_s": entry.expires_at - world.now}


def crash(machine: ServiceMachine) -> None:
    machine.program.stops_at = machine.world.now
    machine.world.run(2)


# Lost instances


def test_a_cut_off_instance_is_lost_with_its_revision_until_it_reports(world, one) -> None:
    world.add()
    passed = world.put("second")
    world.run(30)
    one.is_cut_off = True
    world.run(EXPIRY_S)
    assert (lost(world), service_of(world).result) == ({one.name: passed}, RolloutResult.DONE)
    world.put("third")
    pipeline, expecting = world.wait(), world.wait(expected=1)
    world.run(40)
    assert (pipeline.result, expecting.result, pipeline.warnings) == (None, RolloutResult.DONE, [])
    one.is_cut_off = False
    world.run(40)
    assert (lost(world), pipeline.result) == ({}, RolloutResult.DONE)


def test_a_revision_that_has_failed_is_not_remembered_but_its_undo_is(world, one) -> None:
    world.put(ENDS)
    world.run(20)
    assert json.loads(world.values_under(REGISTRATIONS)[one.name])["revision"] == 1
    undone = world.put("good")
    world.run(5)
    one.kill()
    world.run(EXPIRY_S)
    assert lost(world) == {one.name: undone}
    assert LAST_TTL_S - 100 < world.store.keys[REGISTRATIONS + one.name].expires_at - world.now < LAST_TTL_S


def test_the_registration_costs_two_writes_at_a_start_and_one_for_a_change_an_hour_and_a_stop(
    world, monkeypatch
) -> None:
    writes = []
    for name, original in {"put": SimulatedStore.put, "delete": SimulatedStore.delete}.items():

        def noting(store, key, *more, write=original):
            writes.extend([key] * ("/last/" in key))
            return write(store, key, *more)

        monkeypatch.setattr(SimulatedStore, name, noting)
    monkeypatch.setattr(registration, "RENEWAL_S", 100)
    one = world.add(stop_takes_s=25)
    counts = []
    for act, seconds in ((lambda: None, 30), (lambda: world.put("new"), 30), (lambda: None, 100), (one.stop, 30)):
        act()
        world.run(seconds)
        counts.append(len(writes))
    assert (counts, world.values_under(REGISTRATIONS)) == ([2, 3, 4, 5], {})


@pytest.mark.parametrize("trouble", ["killed while it stops", "full store"])
def test_an_instance_that_has_said_that_it_ends_is_never_lost(world, one, trouble) -> None:
    world.store.is_full = trouble == "full store"
    one.stop_takes_s = 100
    one.stop()
    world.run(2)
    one.kill()
    world.run(EXPIRY_S)
    assert not world.values_under(LOCK)


@pytest.mark.parametrize("absence_s", [20, EXPIRY_S])
def test_an_instance_that_comes_back_is_registered_again(world, one, absence_s) -> None:
    one.stalls_until = world.now + absence_s
    world.run(absence_s - 1)
    world.store.delete(REGISTRATIONS + one.name)
    world.run(5)
    assert list(world.values_under(REGISTRATIONS)) == [one.name]


def test_an_instance_that_reports_is_registered_again_after_a_delete_by_prefix(world, one) -> None:
    world.store.delete(REGISTRATIONS + one.name)
    world.run(12)
    one.is_cut_off = True
    world.run(EXPIRY_S)
    assert list(lost(world)) == [one.name]


def test_rolling_writes_nothing_that_lasts(world: SimulatedService) -> None:
    world.is_service = False
    one = world.add()
    world.run(5)
    crash(one)
    assert not world.values_under(f"{LOCK}/last/")


# Successors


@pytest.mark.parametrize("pause_s", [0, 20, EXPIRY_S])
def test_a_new_instance_replaces_one_on_its_host_whether_or_not_that_is_lost_yet(world, one, pause_s) -> None:
    neighbour, elsewhere = world.add(host=one.host, name_part="b"), world.add()
    world.run(25)
    for each in (one, neighbour, elsewhere):
        each.kill()
    world.run(pause_s)
    one.start()
    world.run(EXPIRY_S)
    assert sorted(name.partition("-")[0] for name in lost(world)) == [one.host, elsewhere.host]


def test_an_instance_with_other_prefixes_is_not_replaced(world: SimulatedService) -> None:
    world.store.put(f"{REGISTRATIONS}host0-old", b'{"prefixes": ["berlin/"], "revision": 1}', ttl=600)
    world.add()
    world.run(30)
    assert lost(world) == {"host0-old": 1}


def test_an_instance_that_has_reported_since_the_start_is_not_replaced(world, one) -> None:
    world.add(host=one.host, name_part="b")
    world.run(10)
    one.is_cut_off = True
    world.run(EXPIRY_S)
    assert lost(world) == {one.name: 1}


def test_an_instance_is_not_replaced_while_its_process_runs(world, one, monkeypatch) -> None:
    monkeypatch.setattr(registration, "_is_running", lambda identity: one.is_running)
    one.is_cut_off = True
    world.run(EXPIRY_S)
    world.add(host=one.host, name_part="b")
    world.run(30)
    assert lost(world) == {one.name: 1}
    one.kill()
    world.run(11)
    assert lost(world) == {}


@pytest.mark.skipif(sys.platform != "linux", reason="only Linux has /proc")
def test_a_process_is_known_by_more_than_its_id() -> None:
    with subprocess.Popen(
        [sys.executable, "-I", "-S", "-c", "import os; os.read(0, 1)"], stdin=subprocess.PIPE
    ) as child:
        identity = registration._identity_of(child.pid)
        process_id, started_at, boot = identity.split(":")
        assert registration._is_running(identity)
        for other in (f"{process_id}:1{started_at}:{boot}", f"{process_id}:{started_at}:earlier", "", "../self:1"):
            assert not registration._is_running(other)
        child.kill()
        os.waitid(os.P_PID, child.pid, os.WEXITED | os.WNOWAIT)
        assert not registration._is_running(identity), "it is a zombie"
    assert not registration._is_running(identity)


@pytest.mark.parametrize("life_s", [2, 7, 12])
def test_a_loop_of_kills_leaves_nothing_behind_and_hides_no_other_loss(world, one, life_s) -> None:
    neighbour = world.add(host=one.host, name_part="b")
    world.run(25)
    neighbour.kill()
    for _ in range(20):
        one.kill()
        one.start()
        world.run(life_s)
    assert len(world.values_under(REGISTRATIONS)) < 15
    world.run(EXPIRY_S)
    assert len(lost(world)) == 1


def test_instances_that_start_together_each_replace_another_one(world: SimulatedService) -> None:
    machines = [world.add(host="web", name_part=part) for part in "abc"]
    world.run(25)
    for each in machines:
        each.kill()
    world.run(EXPIRY_S)
    world.slow_share = 1.0
    for each in machines:
        each.start()
    world.run(EXPIRY_S)
    assert lost(world) == {}


# Crashes


def test_a_crash_is_kept_for_a_day_or_until_five_minutes_after_the_next_start(world, one) -> None:
    crash(one)
    world.run(EXPIRY_S)
    kept = crash_of(world)
    assert (kept["instance"], kept["reason"], kept["revision"]) == (one.name, "the program ended with status 1", 1)
    assert (kept["left_s"] > LAST_TTL_S - 100, lost(world)) == (True, {})
    pipeline = world.wait()
    world.run(5)
    assert (pipeline.result, pipeline.result_at_timeout) == (None, RolloutResult.FAILED)
    world.add()
    world.run(200)
    world.add()
    world.run(95)
    assert (pipeline.result, service_of(world).needs_attention) == (RolloutResult.DONE, True)
    world.run(10)
    assert crash_of(world) is None


@pytest.mark.parametrize("end", ["stop", "status 0", "rollback"])
def test_other_ends_of_a_program_are_no_crash(world, one, end) -> None:
    if end == "stop":
        one.stop()
    elif end == "status 0":
        one.program = None
        one.instance.note_end("the program ended with status 0", is_error=False)
    else:
        world.put(ENDS)
    world.run(20)
    assert (crash_of(world), one.is_running) == (None, end == "rollback")


def test_a_crash_loop_never_passes_and_its_series_outlasts_a_further_change(world, one) -> None:
    one.is_restarted = True
    bad = world.put(ENDS_LATE)
    world.run(40)
    pipeline = world.wait(expected=1)
    for _ in range(40):
        world.run(1)
        assert (pipeline.result, service_of(world).result) == (None, RolloutResult.FAILED)
    later = world.put(f"{ENDS_LATE}, too")
    while crash_of(world)["revision"] != later:
        world.run(1)
    assert (crash_of(world)["first_revision"], crash_of(world)["is_repeated"]) == (bad, False)
    world.put("fixed")
    world.run(30)
    assert (service_of(world).result, service_of(world).crash) == (RolloutResult.DONE, None)


def test_a_crash_after_the_last_one_has_expired_begins_a_new_series(world, one) -> None:
    crash(one)
    one.start()
    second = world.put("second")
    world.run(310)
    crash(one)
    assert (crash_of(world)["first_revision"], crash_of(world)["is_repeated"]) == (second, False)


def test_a_corrected_crash_does_not_come_back_and_keeps_its_ttl(world, one) -> None:
    crash(one)
    one.start()
    world.run(100)
    world.put("fixed")
    world.run(20)
    assert (crash_of(world)["over_revision"] > 0, 170 < crash_of(world)["left_s"] < 190) == (True, True)
    one.kill()
    world.run(EXPIRY_S)
    assert service_of(world).crash is None


@pytest.mark.parametrize("later", [None, ENDS], ids=["the same settings", "a rollback"])
def test_a_crash_is_not_over_until_other_settings_have_passed(world, one, later) -> None:
    crash(one)
    one.start()
    world.run(20)
    if later:
        world.put(later)
        world.run(20)
    one.stop()
    world.run(EXPIRY_S)
    assert service_of(world).crash is not None


def test_an_instance_that_stops_ends_the_crash_of_a_slower_one(world, one) -> None:
    slow = world.add(lags=True)
    world.run(10)
    world.put("fixed")
    world.run(20)
    crash(slow)
    assert crash_of(world)["over_revision"] == 0
    one.stop()
    world.run(5)
    assert (service_of(world).result, service_of(world).needs_attention) == (RolloutResult.EMPTY, False)


# The changes that are listed


def listed_values(world: SimulatedService) -> list[str] | None:
    query = query_of(service_of(world))
    return query and [entry.value.decode() for entry in world.store.history if entry.revision > query.since]


def change(world: SimulatedService, value: str, seconds: int = 20) -> None:
    world.put(value)
    world.run(seconds)


@pytest.mark.parametrize("bad", [ENDS, INVALID])
@pytest.mark.parametrize("before", ["nothing", "a killed process", "a lost instance", "a corrected crash loop"])
def test_a_failure_lists_only_the_changes_after_the_last_good_one(world, one, before, bad) -> None:
    one.is_restarted = True
    if before == "a killed process":
        crash(one)
    elif before == "a lost instance":
        other = world.add()
        world.run(10)
        other.kill()
    elif before == "a corrected crash loop":
        change(world, ENDS_LATE, 50)
        world.put("corrected")
    world.run(EXPIRY_S)
    change(world, "last good")
    assert listed_values(world) is None
    change(world, bad, 50)
    assert listed_values(world) == [bad]
    change(world, f"{bad}, too", 60)
    assert listed_values(world) == [bad, f"{bad}, too"]
