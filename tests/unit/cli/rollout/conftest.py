from collections.abc import Iterator

import pytest

from tests.unit.cli.rollout.simulated_service import ServiceMachine, SimulatedService, simulated_world


@pytest.fixture
def world() -> Iterator[SimulatedService]:
    with simulated_world() as world:
        yield world


@pytest.fixture
def one(world: SimulatedService) -> ServiceMachine:
    """An instance whose first process has passed."""
    machine = world.add()
    world.run(5)
    return machine
