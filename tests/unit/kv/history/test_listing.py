"""Pages of versions: their order, their cost, and what they say is missing."""

import pytest

from minicloud.kv.commands import DeletePrefix, Forget, PutMany
from minicloud.kv.history import listing, read_ahead
from minicloud.kv.history.listing import Gap
from tests.support.stores import finish
from tests.unit.kv.history.stores import put, run


@pytest.fixture
def searches(monkeypatch):
    """Has the number of wanted positions for each search of all keys."""
    counts = []
    search = listing._search

    def counting(store, selection, cursor, count):
        counts.append(count)
        return search(store, selection, cursor, count)

    monkeypatch.setattr(listing, "_search", counting)
    return counts


def page_after(store, last, limit=2, prefix="", **options):
    """Return a page as tuples of a revision, a key and a value."""
    found = finish(listing.changes(store, prefix, limit, before=last and last[:2], **options))
    return [(version.revision, key, version.value) for key, version in found]


def all_pages(store, limit=2, **options):
    found = []
    while page := page_after(store, found[-1] if found else None, limit, **options):
        found += page
    return found


@pytest.mark.parametrize("is_one_revision", [False, True])
def test_all_pages_take_few_searches(store, searches, is_one_revision):
    keys = [f"k{number * 7 % 200:03}" for number in range(200)]
    if is_one_revision:
        run(store, PutMany(tuple((key, b"", 0) for key in keys)))
    else:
        for key in keys:
            put(store, key, "")
    assert [key for _, key, _ in all_pages(store)] == (sorted(keys) if is_one_revision else keys[::-1])
    assert searches == [2, 32, 512]


def test_a_page_shows_nothing_that_was_forgotten_since_it_was_read_ahead(store, searches):
    first = put(store, "secret", "hunter2")
    put(store, "a", "1")
    put(store, "secret", "new")
    put(store, "b", "1", "2", "3")
    second = page_after(store, page_after(store, None)[-1])
    assert page_after(store, second[-1]) == [(first + 1, "a", b"1"), (first, "secret", b"hunter2")]
    run(store, Forget("secret"))
    put(store, "a", "later")
    assert page_after(store, second[-1]) == [(first + 1, "a", b"1")]
    assert len(searches) == 2


def test_a_read_ahead_serves_only_listings_that_it_includes(store):
    revisions = [put(store, f"{folder}/k", str(number), by=by) for number in range(3) for folder in "ab" for by in "xy"]
    everything = all_pages(store, 100)
    assert all_pages(store, since=revisions[5]) == everything[:6]
    assert all_pages(store, by="x") == everything[1::2]
    assert all_pages(store, prefix="b/") == [each for each in everything if each[1] == "b/k"]
    assert all_pages(store) == everything
    assert all_pages(store, since=revisions[7]) == everything[:4]
    assert all_pages(store, prefix="b/k", is_prefix=False, by="y") == everything[::4]


def test_read_aheads_are_bounded(store, searches, monkeypatch):
    monkeypatch.setattr(listing, "MAX_READ_AHEAD", 4)
    monkeypatch.setattr(read_ahead, "MAX_POSITIONS", 8)
    run(store, PutMany(tuple((f"k{number:02}", b"", 0) for number in range(20))))
    run(store, DeletePrefix(""))
    found = all_pages(store)
    assert len(found) == 40
    assert max(searches) == 4
    searches.clear()
    assert page_after(store, found[1]) == found[2:4]
    assert searches == [4], "the first one was dropped"


def test_gaps_name_the_keys_that_lost_versions_within_the_span(store):
    put(store, "whole", *"abcdefghijk")
    oldest = put(store, "older", *"abcdefghijklm") - 10
    first = put(store, "repeats", "same")
    put(store, "repeats", *["same"] * 12)

    def gaps(since, limit=10):
        return finish(listing.gaps(store, "", True, since, 0, limit))

    assert gaps(0) == ([Gap("older", "older", oldest, 1), Gap("repeats", "repeats", first, 1)], 2)
    assert gaps(0, limit=1) == ([Gap("older", "older", oldest, 1)], 2)
    assert [gaps(since).total for since in (oldest - 2, oldest - 1, first + 1, first + 2)] == [2, 1, 1, 0]
    assert finish(listing.gaps(store, "older", False, 0, 2, 10)).total == 0, "it lost them before that time"
