"""Programs that read the past in small pages, and take their time. One moment must hold for all pages."""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from functools import partial
from math import inf
from typing import Any

from minicloud.client import NotKept
from tests.sim.programs.ages import WRONG_CLOCK, Age, TimeSpan
from tests.sim.programs.history import TRUE_HISTORY
from tests.sim.programs.log import permanent_values_of
from tests.sim.programs.program import HAS_REASON, PREFIX, MethodCall, Program, expect
from tests.sim.violation import Violation

PAGE_ITEMS = 2

MAX_PAGES = 6
"""A program stops after so many pages, so that it ends soon after its run."""

_ALL_TIMES = TimeSpan(earliest_ms=0, latest_ms=0)
"""What ``since`` means as a time if it is a revision."""


async def _all_pages(program: Program, first: MethodCall, fetch: Callable[..., Awaitable[Any]]) -> list[MethodCall]:
    """Return the calls for the pages, of which the last may have failed."""
    calls = [first]
    while not calls[-1].has_failed and calls[-1].result.next_cursor and len(calls) < MAX_PAGES:
        await program.pause(program.random.choice((0.0, program.ttl_s / 2)))
        what = f"page {len(calls) + 1} of {first.what}"
        calls.append(await program.call(what, fetch(cursor=calls[-1].result.next_cursor), refusals=(NotKept,)))
    return calls


async def read_history_pages(program: Program) -> None:
    """List the changes since a revision or an age, perhaps of one author."""
    random = program.random
    age = Age(program) if random.random() < 0.7 else None
    after = 0 if age is not None else program.recent_revision()
    by = random.choice((None, None, random.choice(program.fleet.hosts).node_id))
    since = after if age is None else str(age)
    fetch = partial(program.kv.history_page, prefix=PREFIX, since=since, by=by, limit=PAGE_ITEMS)
    first = await program.call(
        f"history since {since} by {by}", fetch(), refusals=() if age is None else (WRONG_CLOCK,)
    )
    if age is not None:
        age.check_refusal(first)
    times = _ALL_TIMES if age is None else age.times()
    calls = await _all_pages(program, first, fetch)
    if isinstance(calls[-1].error, NotKept):
        expect(calls[-1], program.log.has_restore_after(first.began), True, HAS_REASON)
    if calls[-1].has_failed or program.log.has_restore_after(first.began):
        return
    if len(calls) > 1:
        program.fleet.world.reached.add("histories of several pages")
    listed = [(each.key, each.revision, each.value, each.by) for call in calls for each in call.result.versions]
    ranks = [(-revision, key) for key, revision, _value, _by in listed]
    expect(first, ranks, sorted(set(ranks)), TRUE_HISTORY)

    def selected(versions_by_key: dict, since_ms: float) -> set[tuple]:
        return {
            (key, each.revision, each.value, each.by)
            for key, versions in versions_by_key.items()
            for each in versions
            if key.startswith(PREFIX) and each.revision > after and each.time_ms >= since_ms and by in (None, each.by)
        }

    history = program.log.model.history.states[-1]
    if wrong := set(listed) - selected(history.versions, times.earliest_ms):
        raise Violation(TRUE_HISTORY, f"it must not list {wrong}: {first}")
    newest = program.log.model.revisions[first.began]
    last_rank = ranks[-1] if calls[-1].result.next_cursor else (inf, "")
    for key, revision, _value, _by in selected(history.promised, times.latest_ms) - set(listed):
        if revision <= newest and (-revision, key) < last_rank:
            raise Violation(TRUE_HISTORY, f"its {len(calls)} pages lack {key} at {revision}: {first}")


async def read_at_age(program: Program) -> None:
    """List the keys as they were some time ago."""
    age = Age(program)
    fetch = partial(program.kv.page, PREFIX, at=str(age), limit=PAGE_ITEMS)
    first = await program.call(f"list at {age}", fetch(), refusals=(NotKept, WRONG_CLOCK))
    age.check_refusal(first)
    revisions = age.revisions(first, PREFIX)
    calls = await _all_pages(program, first, fetch)
    model = program.log.model
    if isinstance(calls[-1].error, NotKept):
        known_since = model.history.states[-1].complete_since
        expect(calls[-1], revisions.start < known_since, True, "the history keeps its promise")
    if calls[-1].has_failed or calls[-1].result.next_cursor or model.restores:
        return
    listed = {item.key: item.value for call in calls for item in call.result.items}
    states = [state for state, revision in zip(model.states, model.revisions, strict=True) if revision in revisions]
    if not any(permanent_values_of(state, PREFIX) == listed for state in states):
        raise Violation(TRUE_HISTORY, f"{listed} were the keys at none of the revisions in {revisions}: {first}")
