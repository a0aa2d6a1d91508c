"""Shrinks a failing plan: removes everything that the failure does not need (Zeller's ddmin, 2002)."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import TypeVar

from tests.sim.plan import Plan
from tests.sim.run import run_plan

MAX_RUNS = 300
"""Limit on the smaller plans to try. This takes about a minute."""

T = TypeVar("T")


def shrink(plan: Plan, violation: str, max_runs: int = MAX_RUNS) -> Plan:
    """Return the smallest plan found that violates the same invariant."""
    runs = 0

    def still_fails(candidate: Plan) -> bool:
        nonlocal runs
        runs += 1
        return runs <= max_runs and run_plan(candidate).violation == violation

    faults = fewer(plan.faults, lambda some: still_fails(plan.only(some, plan.requests)))
    smaller = plan.only(faults, plan.requests)
    requests = fewer(plan.requests, lambda some: still_fails(smaller.only(smaller.faults, some)))
    smaller = smaller.only(smaller.faults, requests)
    faults = fewer(smaller.faults, lambda some: still_fails(smaller.only(some, smaller.requests)))
    return smaller.only(faults, smaller.requests)


def fewer(items: Sequence[T], fails: Callable[[Sequence[T]], bool]) -> tuple[T, ...]:
    """Remove halves, quarters, and finally single items, as long as the rest still fails."""
    kept = list(items)
    size = max(1, len(kept) // 2)
    while kept:
        start = 0
        has_shrunk = False
        while start < len(kept):
            candidate = kept[:start] + kept[start + size :]
            if fails(candidate):
                kept = candidate
                has_shrunk = True
            else:
                start += size
        if size == 1 and not has_shrunk:
            break
        size = max(1, size // 2)
    return tuple(kept)
