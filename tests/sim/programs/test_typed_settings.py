"""The programs with typed settings pass, and their checks find the faults that they are meant for."""

from random import Random

import pytest

from minicloud.client.services.prefix_reader import PrefixReader
from minicloud.client.settings.callbacks import ChangeCallback
from minicloud.client.settings.following import Follower
from tests.sim.plan import Plan, Request
from tests.sim.programs.plan import QUICK_TIMERS
from tests.sim.programs.typed_settings import FRESH_SETTINGS, KEPT_SETTINGS, TRUE_SETTINGS, settings_requests
from tests.sim.run import run_plan
from tests.sim.settings import SimSettings

pytestmark = pytest.mark.thorough

LENGTH_S = 2.0


def busy_plan() -> Plan:
    random = Random(1)
    requests = [each for _ in range(3) for each in settings_requests(random, LENGTH_S)]
    requests.append(Request(LENGTH_S / 2, "restore", "k0", 0.0, ttl_ms=400))
    settings = SimSettings(has_programs=True, all_operations=True, auth_reads=True, **QUICK_TIMERS)
    return Plan(1, settings, (), tuple(sorted(requests, key=lambda each: each.at_s)), LENGTH_S)


def test_settings_stay_true_during_changes_typos_and_a_restore():
    result = run_plan(busy_plan())
    assert (result.violation, result.detail) == ("", "")
    assert result.reached >= {"refused settings", "settings that sync"}


@pytest.mark.parametrize(("owner", "step"), [(PrefixReader, "_replay"), (Follower, "sync")])
def test_a_skipped_step_is_noticed(monkeypatch, owner, step):
    async def skip(*arguments, **options):
        """Do nothing."""

    monkeypatch.setattr(owner, step, skip)
    assert run_plan(busy_plan()).violation in (TRUE_SETTINGS, FRESH_SETTINGS)


def test_a_setting_that_is_lost_to_a_ttl_is_noticed(monkeypatch):
    async def none_lapsed(*arguments):
        return {}

    monkeypatch.setattr(PrefixReader, "_lapsed", none_lapsed)
    assert run_plan(busy_plan()).violation == KEPT_SETTINGS


def test_a_missing_call_of_on_change_is_noticed(monkeypatch):
    async def call_once(callback, follower):
        await callback._call(follower)

    monkeypatch.setattr(ChangeCallback, "begin", call_once)
    assert "on_change" in run_plan(busy_plan()).detail
