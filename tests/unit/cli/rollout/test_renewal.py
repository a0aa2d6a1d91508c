"""A registration lasts a day, so an instance that runs for longer must renew it."""

import pytest

from minicloud.cli.rollout.registration import RENEWAL_S
from tests.unit.cli.rollout.simulated_service import REGISTRATIONS


@pytest.mark.parametrize(("age_s", "is_renewed"), [(RENEWAL_S - 60, False), (RENEWAL_S, True)])
def test_a_registration_is_renewed_once_it_is_old(world, one, age_s, is_renewed) -> None:
    key = REGISTRATIONS + one.name
    before = world.store.keys[key]
    before.expires_at -= age_s
    world.run(12)
    assert (world.store.keys[key].expires_at >= before.expires_at + age_s) == is_renewed
