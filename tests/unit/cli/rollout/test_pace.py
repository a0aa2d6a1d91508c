"""How often a waiting instance lists the records of its service."""

from itertools import pairwise
from math import inf

import pytest

from minicloud.client import Unavailable
from tests.unit.cli.rollout.simulated_service import LOCK, REPORTS, ServiceMachine, SimulatedService
from tests.unit.cli.rollout.simulated_store import SimulatedClient, SimulatedStore


@pytest.fixture
def looks(world: SimulatedService, one: ServiceMachine, monkeypatch: pytest.MonkeyPatch) -> list[int]:
    """When ``one`` has begun each listing. It has a change to try, but the lock is taken."""
    times = []
    pages = SimulatedClient.pages

    def noting_pages(client, prefix, **options):
        if prefix == f"{LOCK}/":
            times.append(world.now)
        return pages(client, prefix, **options)

    monkeypatch.setattr(SimulatedClient, "pages", noting_pages)
    world.store.queue["another"] = inf
    world.put("new")
    return times


def pauses(times: list[int]) -> set[int]:
    return {later - earlier for earlier, later in pairwise(times)}


@pytest.mark.parametrize("trouble", ["none", "stalls", "outage"])
def test_a_queued_instance_looks_rarely_but_takes_its_turn_at_once(
    world: SimulatedService, one: ServiceMachine, looks, trouble
) -> None:
    world.run(2)
    one.is_cut_off = trouble == "outage"
    for _ in range(20):
        one.stalls_until = world.now + 4 if trouble == "stalls" else 0
        world.run(10)
    assert min(pauses(looks)) >= 20
    assert len(pauses(looks)) > 1
    one.is_cut_off = False
    world.run(10)
    del world.store.queue["another"]
    world.run(3)
    assert one.values == ["good", "new"]


def test_an_instance_that_waits_outside_the_queue_looks_often(world: SimulatedService, looks) -> None:
    world.store.put(f"{REPORTS}another", b"down: revision 1", ttl=600)
    world.run(30)
    assert pauses(looks) == {2}


def test_a_first_look_that_fails_is_retried_soon_and_with_jitter(world: SimulatedService, looks, monkeypatch) -> None:
    items = SimulatedStore.items

    def only_settings(store, prefix):
        if prefix == f"{LOCK}/":
            raise Unavailable((), timed_out=False)
        return items(store, prefix)

    monkeypatch.setattr(SimulatedStore, "items", only_settings)
    world.run(60)
    assert pauses(looks) == {2, 3}
