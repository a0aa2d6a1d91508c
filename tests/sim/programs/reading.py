"""Programs that read in the less usual ways: page by page, at a revision, or from one node's own copy."""

from __future__ import annotations

from math import inf

from minicloud.client import NotFound, NotKept, Page
from tests.sim.programs.log import State, permanent_values_of, values_of
from tests.sim.programs.program import PREFIX, Program, expect

PAGE_ITEMS = 2

MOST_PAGES = 6
"""A program has a limited time after the faults, so it gives up a longer listing."""

ONCE_IN_A_LISTING = "a key that exists throughout a listing appears once"
TRUE_PAST = "the history never guesses"


async def _read_pages(program: Program, **options: object) -> list[Page] | None:
    """Return all pages of the keys that programs share. None if one has failed, or if they are too many."""
    pages: list[Page] = []
    while len(pages) < MOST_PAGES:
        cursor = pages[-1].next_cursor if pages else ""
        reading = program.kv.page(PREFIX, limit=PAGE_ITEMS, cursor=cursor, **options)
        call = await program.call(f"page {len(pages) + 1} with {options}", reading, refusals=(NotKept,))
        program.expect_dropped(call, options.get("at", inf))
        if call.has_failed:
            return None
        pages.append(call.result)
        if "at" not in options:
            true = values_of(program.state_at(call, call.result.revision), PREFIX)
            expect(call, [item.key for item in call.result.items if true.get(item.key) != item.value], [])
        if not call.result.next_cursor:
            if len(pages) > 1:
                program.fleet.world.reached.add("listings of several pages")
            return pages
    return None


def _names_in(state: State, delimiter: str) -> set[str]:
    """Return the entries of a listing: keys, and with a delimiter also folders."""
    names = set()
    for key in values_of(state, PREFIX):
        end = key.find(delimiter, len(PREFIX)) if delimiter else -1
        names.add(key if end < 0 else key[: end + 1])
    return names


async def list_pages(program: Program) -> None:
    """List keys, or keys and folders, while they change."""
    began = program.log.newest
    delimiter = program.random.choice(("", "/"))
    pages = await _read_pages(program, delimiter=delimiter)
    if pages is None:
        return
    listed = [name for page in pages for name in sorted([*(item.key for item in page.items), *page.prefixes])]
    names = [_names_in(state, delimiter) for state in program.log.states_since(began)]
    expect(pages, listed, sorted(set(listed)), ONCE_IN_A_LISTING)
    expect(pages, set.intersection(*names) - set(listed), set(), ONCE_IN_A_LISTING)
    expect(pages, set(listed) - set.union(*names), set(), ONCE_IN_A_LISTING)


async def read_earlier(program: Program) -> None:
    """Read a key, and then all pages, as they were at a revision."""
    revision = program.recent_revision()
    then = permanent_values_of(program.log.model.states[program.log.index_of(revision)], PREFIX)
    key = program.key
    call = await program.call(f"get {key} at {revision}", program.kv.get(key, None, at=revision), refusals=(NotKept,))
    program.expect_dropped(call, revision)
    if not call.has_failed:
        expect(call, call.result and call.result.value, then.get(key), TRUE_PAST)
    if (pages := await _read_pages(program, at=revision)) is not None:
        listed = [(item.key, item.value) for page in pages for item in page.items]
        expect(pages, listed, sorted(then.items()), TRUE_PAST)


async def read_own_copy(program: Program) -> None:
    """Read a key without asking the leader. It may be old, but not older than ``min_revision``."""
    key = program.key
    revision = program.recent_revision()
    is_stale = program.random.random() < 0.5
    options = {"stale": True} if is_stale else {"min_revision": revision}
    call = await program.call(f"get {key} with {options}", program.kv.item(key, **options), refusals=(NotFound,))
    states = program.log.states_since(0 if is_stale else program.log.index_of(revision))
    if isinstance(call.error, NotFound):
        expect(call, any(key not in state for state in states), True)
    elif not call.has_failed:
        versions = {(state[key].revision, state[key].value) for state in states if key in state}
        expect(call, (call.result.revision, call.result.value) in versions, True)


async def read_together(program: Program) -> None:
    """Read two keys in a transaction, and count all. Neither goes through the log, but both are linearizable."""
    keys = [program.key, program.any_key()]
    call = await program.call(f"get {keys}", program.kv.txn(then=[{"get": {"key": key}} for key in keys]))
    if not call.has_failed:
        found = [item and item.value for item in call.result.results]
        program.expect_sometime(call, lambda state: [values_of(state, key).get(key) for key in keys] == found)
    counted = await program.call("count", program.kv.count(PREFIX))
    if not counted.has_failed:
        program.expect_sometime(counted, lambda state: len(values_of(state, PREFIX)) == counted.result)
