"""Adds the damage of one file to some plans.

This draws from a generator of its own. So the rest of a seed's plan stays as it is.
"""

from __future__ import annotations

from random import Random

from attrs import evolve

from tests.sim.fault_kinds.files import CUTTING_KINDS, DAMAGING_KINDS, NOTICE_S
from tests.sim.plan import Plan, draw_fault

DAMAGE_SHARE = 0.25
CUT_SHARE = 0.2
"""The shares of the plans that get one of ``DAMAGING_KINDS``, and one of ``CUTTING_KINDS``."""

VERIFY_INTERVAL_MS = 300
"""So short that a verification often comes before a snapshot has replaced the rotten file."""


def with_file_damage(plan: Plan) -> Plan:
    """Return the plan, or one with another fault."""
    random = Random(f"file damage of {plan.seed}")
    drawn = random.random()
    if drawn >= DAMAGE_SHARE + CUT_SHARE:
        return plan
    kinds = [each.__name__ for each in (DAMAGING_KINDS if drawn < DAMAGE_SHARE else CUTTING_KINDS)]
    # It is early and long, so that clients still write when the node must have noticed it.
    fault = evolve(draw_fault(random, kinds, plan.length_s / 2), for_s=NOTICE_S * random.uniform(1.0, 3.0))
    if fault.kind == "rotten_file":
        plan = evolve(plan, settings=evolve(plan.settings, verify_interval_ms=VERIFY_INTERVAL_MS))
    return evolve(plan, faults=tuple(sorted((*plan.faults, fault), key=lambda each: each.at_s)))
