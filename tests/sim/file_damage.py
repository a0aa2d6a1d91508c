"""Adds the damage of one file to some plans.

This draws from a generator of its own. So the rest of a seed's plan stays as it is.
"""

from __future__ import annotations

from random import Random

from attrs import evolve

from tests.sim.fault_kinds.files import FILE_FAULTS, NOTICE_S
from tests.sim.plan import Plan, draw_fault

DAMAGE_SHARE = 0.25

VERIFY_INTERVAL_MS = 300
"""So short that a verification often comes before a snapshot has replaced the rotten file."""


def with_file_damage(plan: Plan) -> Plan:
    """Return the plan, or one with another fault."""
    random = Random(f"file damage of {plan.seed}")
    if random.random() >= DAMAGE_SHARE:
        return plan
    # It is early and long, so that clients still write when the node must have noticed it.
    fault = evolve(draw_fault(random, list(FILE_FAULTS), plan.length_s / 2), for_s=NOTICE_S * random.uniform(1.0, 3.0))
    if fault.kind == "rotten_file":
        plan = evolve(plan, settings=evolve(plan.settings, verify_interval_ms=VERIFY_INTERVAL_MS))
    return evolve(plan, faults=tuple(sorted((*plan.faults, fault), key=lambda each: each.at_s)))
