"""Adds programs that bring about a rare order of requests to some plans.

This draws from a generator of its own. So the rest of a seed's plan stays as it is.
"""

from __future__ import annotations

from random import Random

from attrs import evolve

from tests.sim.plan import Plan, Request
from tests.sim.programs.fleet import ORDERING_PROGRAMS

ORDERING_SHARE = 0.4

KINDS_A_RUN = 4

QUEUEING = "queue_for_lock"
"""Faults excuse this program, so it runs once more after them."""

CALM_AFTER_S = 1.5
"""Time after the end of the faults by which most clusters are healthy again."""


def with_ordering_programs(plan: Plan) -> Plan:
    """Return the plan, or one with more programs."""
    random = Random(f"ordering of {plan.seed}")
    if random.random() >= ORDERING_SHARE:
        return plan
    kinds = random.sample(list(ORDERING_PROGRAMS), KINDS_A_RUN)
    starts = [(random.uniform(0.0, plan.length_s), kind) for kind in kinds]
    if QUEUEING in kinds:
        starts.append((plan.length_s + CALM_AFTER_S, QUEUEING))
    added = [Request(at_s, kind, "k0", random.random(), ttl_ms=1000, amount=random.random()) for at_s, kind in starts]
    return evolve(plan, requests=tuple(sorted((*plan.requests, *added), key=lambda each: each.at_s)))
