"""Draws plans in which the members change while nodes are away."""

from __future__ import annotations

from collections.abc import Sequence
from random import Random

from attrs import evolve

from tests.sim.plan import Plan, Request, draw_fault, draw_plan

KINDS = (
    "kill",
    "power",
    "blackout",
    "crash_point",
    "stop",
    "end_gracefully",
    "disk_full",
    "isolate",
    "split",
    "cut_one_way",
    "reset_links",
    "unreliable_links",
    "add_member",
    "add_learner",
    "remove_member",
    "rejoin",
    "transfer",
    "permuted_addresses",
)
"""Usual faults that leave all disks intact, and found no second cluster."""

MAX_USUAL_FAULTS = 6
"""With more of them, few changes would be completed."""

ABSENCES = ("kill", "power", "isolate", "stop")

CHANGES = ("replace_member", "replace_member", "replace_disk", "add_member", "remove_member", "rejoin")

UNFINISHED_SHARE = 0.4
"""Share of the plans that end in the middle of a change."""

POOR_LINKS_SHARE = 0.25

LARGE_VALUE_BYTES = 300_000
"""More than a poor link carries between two stalls."""


def draw_majority_plan(seed: int, nodes: Sequence[int], kinds: Sequence[str] = KINDS) -> Plan:
    """Return the plan of a seed. ``kinds`` limits only the usual faults."""
    plan = draw_plan(seed, nodes, [kind for kind in KINDS if kind in kinds])
    random = Random(f"majority of {seed}")
    length_s = plan.length_s
    faults = random.sample(plan.faults, min(len(plan.faults), random.randint(0, MAX_USUAL_FAULTS)))
    for _ in range(random.choice((0, 1, 1, 1, 2))):
        faults.append(evolve(draw_fault(random, ABSENCES, length_s / 2), for_s=length_s))
    faults += [draw_fault(random, CHANGES, length_s) for _ in range(random.randint(1, 5))]
    faults += [draw_fault(random, ["stalled_link"], length_s) for _ in range(random.randint(0, 2))]
    if random.random() < UNFINISHED_SHARE:
        faults.append(evolve(draw_fault(random, CHANGES, length_s), at_s=length_s - random.uniform(0.001, 0.06)))
    plan = plan.only(sorted(faults, key=lambda fault: fault.at_s), plan.requests[::3])
    plan = evolve(plan, settings=evolve(plan.settings, heals_only_majority=True))
    if random.random() < POOR_LINKS_SHARE and not plan.settings.large_values:
        return _with_poor_links(plan, random)
    return plan


def _with_poor_links(plan: Plan, random: Random) -> Plan:
    """Add one large value, which the absent nodes later need as an entry or in a snapshot."""
    large = Request(0.8 * plan.length_s, "put", "large", pick=0.0, size_bytes=LARGE_VALUE_BYTES)
    settings = evolve(
        plan.settings,
        ends_with_poor_links=True,
        large_values=True,
        snapshot_entries=random.choice((plan.settings.snapshot_entries, None)),
    )
    return evolve(plan, settings=settings, requests=(*plan.requests, large))
