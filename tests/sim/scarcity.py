"""Makes some plans short of room: with a small limit on the store, or with small disks that other programs fill.

This draws from a generator of its own. So the rest of a seed's plan stays as it is.
"""

from __future__ import annotations

from random import Random

from attrs import evolve

from tests.sim.plan import Plan, draw_fault

SMALL_STORE_SHARE = 0.15
"""Share of the plans with a small ``max_store_bytes``."""

STORE_BYTES = (2000, 4000, 20_000)
"""From a few keys to more than most runs have."""

SMALL_DISK_SHARE = 0.15

DISK_BYTES = (64 * 1024, 256 * 1024, 1024 * 1024)
"""A sixteenth of a disk is its reserve: from a few entries to the whole log of a run."""

TIGHT_DISKS_A_RUN = (1, 4)


def with_scarcity(plan: Plan, *, has_faults: bool = True) -> Plan:
    """Return the plan, or one with less room."""
    random = Random(f"scarcity of {plan.seed}")
    settings = plan.settings
    faults = list(plan.faults)
    if random.random() < SMALL_STORE_SHARE:
        names = [f"n{number}" for number in range(1, settings.voters + 1)]
        limited = random.sample(names, random.choice((1, len(names))))
        settings = evolve(settings, store_limits=tuple((name, random.choice(STORE_BYTES)) for name in sorted(limited)))
    if random.random() < SMALL_DISK_SHARE and has_faults:
        settings = evolve(settings, disk_bytes=random.choice(DISK_BYTES))
        for _ in range(random.randint(*TIGHT_DISKS_A_RUN)):
            faults.append(draw_fault(random, ["tight_disks"], plan.length_s))
    return evolve(plan, settings=settings, faults=tuple(sorted(faults, key=lambda fault: fault.at_s)))
