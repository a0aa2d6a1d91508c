"""The bounds of the history: who loses what, and how much one entry does. ``test_model`` checks that the answers are true."""

import random

import pytest

from minicloud.kv import ordered, rewrites
from minicloud.kv.commands import (
    MAX_EDIT_BYTES,
    MAX_EDITS,
    Acquire,
    CompactHistory,
    Delete,
    DeletePrefix,
    Edit,
    Expire,
    Forget,
    Guard,
    IdempotentRequest,
    Put,
    PutMany,
    RemoveRule,
    Rewrite,
    SetRule,
    Stamped,
)
from minicloud.kv.history import age_clock, groups, recording
from minicloud.kv.history import reads as history_reads
from minicloud.kv.history.age_clock import AgeClock
from minicloud.kv.history.reads import NotKept, key_at, revision_at, versions_of
from minicloud.kv.history.revision_keys import keys_of_revisions
from minicloud.kv.outcomes import Conflict, RewriteDone, TooMany
from minicloud.kv.store import Store
from minicloud.node.snapshots.snapshot_payloads import RestoredStore, payloads_of
from minicloud.wire.commands import check_command, check_size
from minicloud.wire.errors import WireError
from minicloud.wire.handshake import FORMAT
from minicloud.wire.limits import MAX_LINE_BYTES
from tests.sim.history_model import listing_at
from tests.support.stores import finish, state_of
from tests.unit.kv.history.stores import DAY_MS, new_store, run, values


def churn(store, name, count=300):
    for number in range(count):
        run(store, Put(name.format(number), b"v" * 100))
        run(store, Delete(name.format(number)))
        assert store.history.bytes_used <= store.history.limit_bytes


@pytest.mark.parametrize(
    ("quiet", "busy", "rules"),
    [
        ("config/", "jobs/{}", ()),
        ("/config/", "/jobs/{}", ()),
        ("config/", "job{}", ()),
        ("app/config/", "app/jobs/{}", ("app/config/",)),
        ("app/config/", "app/jobs/{}", ("app/jobs/",)),
    ],
)
def test_a_busy_prefix_cannot_push_out_a_quiet_one(quiet, busy, rules):
    store = new_store(limit_bytes=20_000)
    for prefix in rules:
        run(store, SetRule(prefix, 10, DAY_MS))
    first = run(store, Put(f"{quiet}db", b"1")).revision
    run(store, Put(f"{quiet}db", b"2"))
    churn(store, busy)
    assert values(store, f"{quiet}db") == [b"2", b"1"]
    assert [then.value for then, _now in listing_at(store, quiet, first).values()] == [b"1"]
    assert key_at(store, f"{quiet}never", first) is None
    assert (values(store, busy.format(0)), values(store, busy.format(299))) == ([], [None, b"v" * 100])
    for prefix in ("", busy.format("")):
        with pytest.raises(NotKept):
            listing_at(store, prefix, first + 2)


def test_the_groups_are_bounded_and_still_fair_beyond_that(monkeypatch):
    monkeypatch.setattr(groups, "MAX_SEGMENTS", 5)
    monkeypatch.setattr(groups, "SHARED_GROUPS", 16)
    store = new_store(limit_bytes=100_000)
    churn(store, "{}/key")
    assert len(store.history.groups.by_name) == 21
    run(store, Put("config/db", b"1"))
    run(store, Put("config/db", b"2"))
    churn(store, "jobs/{}")
    assert values(store, "config/db") == [b"2", b"1"]


def test_the_oldest_versions_of_a_group_go_first_whichever_key_has_them():
    store = new_store()
    for key in "aaaaaaabb":
        run(store, Put(key, b"v" * 1000))
    run(store, CompactHistory(), limit_bytes=store.history.bytes_used - 3000)
    assert [len(values(store, key)) for key in "ab"] == [4, 2]


def test_a_value_above_the_limit_is_written_and_deleted():
    store = new_store(limit_bytes=1000)
    revision = run(store, Put("big", b"v" * 5000)).revision
    assert run(store, Delete("big")).deleted
    assert (store.bytes_used, store.history.bytes_used) == (0, 0)
    with pytest.raises(NotKept):
        key_at(store, "big", revision)


def test_a_version_ages_from_its_replacement_and_only_by_elapsed_time():
    store = new_store()
    run(store, Put("k", b"1"))
    run(store, Put("k", b"2"), elapsed_ms=90 * DAY_MS, note="why")
    run(store, CompactHistory(), time_ms=2**50, elapsed_ms=30 * DAY_MS - 1)
    assert values(store, "k") == [b"2", b"1"]
    run(store, CompactHistory(), elapsed_ms=1)
    assert [(version.value, version.note) for version in versions_of(store, "k")] == [(b"2", "why")]
    assert store.history.shortest_age_ms is None


def test_a_thinned_clock_is_never_early_and_hardly_late(monkeypatch):
    monkeypatch.setattr(age_clock, "MAX_MARKS", 1200)
    clock = AgeClock()
    for second in range(1, 20_001):
        clock.advance(second, 1000)
    assert len(clock.marks) <= 1200
    for age_s in (1, 100, 5000, 19_000):
        assert 20_000 - age_s * 1.02 <= clock.aged(age_s * 1000) <= 20_000 - age_s


def test_a_time_does_not_resolve_to_a_state_that_a_lost_change_has_replaced():
    store = new_store()
    run(store, Put("a/kept", b"1"), time_ms=10)
    run(store, Put("a/lost", b"1"), time_ms=20)
    run(store, Delete("a/lost"), time_ms=30)
    run(store, CompactHistory(), limit_bytes=1)
    with pytest.raises(NotKept):
        listing_at(store, "a/", finish(revision_at(store, "a/", True, 25)))
    assert list(listing_at(store, "a/", finish(revision_at(store, "a/", True, 30)))) == ["a/kept"]


def test_a_revision_of_which_one_change_is_lost_is_not_reported_as_whole():
    store = new_store()
    revision = run(store, PutMany((("a", b"1", 0), ("b", b"1", 0), ("lock", b"", 5)))).revision
    found = finish(keys_of_revisions(store, [revision]))
    assert (found.keys, found.unknown_revisions) == (["a", "b"], [])
    for number in range(11):
        run(store, Put("a", b"%d" % number))
    found = finish(keys_of_revisions(store, [revision]))
    assert (found.keys, found.doubtful, found.unknown_revisions) == (["b"], ["a"], [revision])


@pytest.mark.parametrize("command", [Forget("k/", is_prefix=True), SetRule("k/", 0, 0), RemoveRule("")])
def test_much_work_is_done_in_steps(monkeypatch, command):
    monkeypatch.setattr(recording, "MAX_STEP_VERSIONS", 10)
    store, keys = new_store(), [f"k/{number}" for number in range(50)]
    run(store, PutMany(tuple((key, b"secret", 0) for key in keys)))
    run(store, DeletePrefix("k/"))
    outcome = run(store, command)
    for left in range(45, -1, -5):
        assert outcome.more and not store.history.forgotten_index
        assert sum(b"secret" in values(store, key) for key in keys) == left
        outcome = run(store, CompactHistory())
    assert not outcome.more
    assert store.history.forgotten_index == (store.applied_index if isinstance(command, Forget) else 0)


def test_a_search_goes_on_while_keys_change(monkeypatch):
    monkeypatch.setattr(history_reads, "MAX_SEARCHED", 2)
    store, keys = new_store(), list("abcdefghij")
    revision = run(store, PutMany(tuple((key, b"1", 0) for key in keys))).revision
    search = keys_of_revisions(store, [revision])
    for key in reversed(keys[2::2]):
        next(search)
        run(store, Delete(key))
    assert finish(search).keys == keys


def test_the_rules_are_bounded(monkeypatch):
    monkeypatch.setattr(recording, "MAX_RULES", 2)
    store = new_store()
    assert [run(store, SetRule("a", versions, 1)).changed for versions in (1, 1, 2)] == [True, False, True]
    assert run(store, SetRule("b", 1, 1)) == TooMany("history rules", 2)


@pytest.mark.thorough
def test_versions_that_exceed_a_line_together_fit_into_a_snapshot():
    store, restored = new_store(), RestoredStore()
    for number in range(4):
        run(store, Put("big", bytes([number]) * 5_000_000))
    for payload in payloads_of(store.freeze()):
        assert len(payload) <= MAX_LINE_BYTES
        restored.add(payload)
    assert state_of(restored.finish(store.applied_index)) == state_of(store)


# Rewrite


@pytest.fixture(params=["with a history", "without"])
def store(request):
    store = new_store() if request.param == "with a history" else Store()
    run(store, PutMany((("app/a", b"1", 0), ("app/b", b"1", 0), ("app/brief", b"1", 5))))
    return store


@pytest.mark.parametrize(
    "change", [Put("app/b", b"1"), Put("app/new", b""), Delete("app/b"), Put("app/b", b"1", ttl_ms=5)]
)
def test_a_guard_notices_each_change_of_a_permanent_key(store, change):
    command = Rewrite((Edit("app/a", store.revision, b"2"),), Guard("app/", store.revision, 2))
    run(store, change)
    outcome = run(store, command)
    assert isinstance(outcome, Conflict)
    assert outcome.key == (change.key if store.history.is_on or outcome.current_revision else "app/")
    assert store.get("app/a").value == b"1"


def test_a_guard_ignores_locks_expiring_keys_and_other_prefixes(store):
    revision = store.revision
    edits = Edit("app/a", revision, b"2", flags=7), Edit("app/b", revision), Edit("app/c", 0, b"")
    for change in (Acquire("app/lock", b"", 5, "t"), Expire((("app/brief", revision),)), Put("apple", b"")):
        run(store, change)
    outcome = run(store, Rewrite(edits, Guard("app/", revision, 2)))
    assert outcome == RewriteDone(store.revision, added=1, changed=1, deleted=1)
    assert versions_of(store, "app/a")[0].flags == 7


def test_a_rewrite_touches_no_key_that_expires_or_is_held(store):
    revision = store.revision
    locked = run(store, Acquire("lock", b"", 5, "holder")).revision
    run(store, Acquire("lock", b"", 5, "waiter", "queue"))
    assert run(store, Rewrite((Edit("app/a", revision), Edit("app/brief", revision)))) == Conflict(
        "app/brief", "expires", revision
    )
    assert run(store, Rewrite((Edit("lock", locked),))) == Conflict("lock", "held", locked)
    run(store, Delete("lock"))
    assert run(store, Rewrite((Edit("lock", 0, b""),))) == Conflict("lock", "held", None)
    assert store.get("app/a") is not None


def test_a_guard_refuses_too_many_keys(store, monkeypatch):
    monkeypatch.setattr(rewrites, "MAX_GUARDED_KEYS", 2)
    assert run(store, Rewrite((), Guard("app/", store.revision, 2))) == TooMany("keys under the prefix", 2)


def test_the_largest_rewrite_fits_into_an_entry():
    value = b"v" * (MAX_EDIT_BYTES // MAX_EDITS - 5)
    command = IdempotentRequest(
        "id", b"", Rewrite(tuple(Edit(f"{number:05}", 2**62, value, 2**63) for number in range(MAX_EDITS)))
    )
    check_command(command)
    check_size(command)


@pytest.mark.parametrize(
    "command",
    [
        Rewrite(tuple(Edit(str(number), 0) for number in range(MAX_EDITS + 1))),
        Rewrite((Edit("a", 0, b"v" * MAX_EDIT_BYTES), Edit("b", 0))),
        Rewrite((Edit("a", 0), Edit("a", 0))),
        Rewrite((Edit("", 0),)),
        Rewrite((Edit("a", -1),)),
        Rewrite((Edit("a", 0, b"", 2**64),)),
        Rewrite((), Guard("\n", 0, 0)),
        SetRule("", 1001, 1),
        SetRule("", 1, -1),
        RemoveRule("\0"),
        Forget(""),
        Stamped(CompactHistory(), -1),
        Stamped(CompactHistory(), 1, note="n" * 257),
        Stamped(Put("", b""), 1),
    ],
    ids=lambda command: type(command).__name__,
)
def test_invalid_commands_are_refused(command):
    with pytest.raises(WireError):
        check_command(command)


@pytest.mark.parametrize(("format", "is_left_for_later"), [(7, True), (0, False)], ids=["format 7", "format 6"])
def test_a_large_delete_leaves_most_of_its_dropping_to_later_entries(monkeypatch, format, is_left_for_later):
    monkeypatch.setattr(recording, "MAX_WRITE_VERSIONS", 5)
    store = new_store(limit_bytes=5000, format=format)
    run(store, PutMany(tuple((f"app/{number}", b"v", 0) for number in range(50))))
    run(store, DeletePrefix("app/"))
    assert store.history.has_work is is_left_for_later
    run(store, CompactHistory())
    assert store.history.bytes_used <= 5000


@pytest.mark.medium(but_first=2)
@pytest.mark.parametrize("seed", range(6))
def test_a_delete_of_many_keys_leaves_the_same_history_as_the_general_path(seed, monkeypatch):
    monkeypatch.setattr(ordered, "MAX_BLOCK_KEYS", 9)
    states = []
    for min_bulk_deletes in (1, 10**9):
        monkeypatch.setattr(recording, "MIN_BULK_DELETES", min_bulk_deletes)
        chance = random.Random(seed)
        store = new_store(limit_bytes=chance.choice([0, 100_000]), format=seed % 2 * FORMAT)
        states.append([])
        for number in range(900):
            folder = chance.choice(["a/", "a/b/", "c/", "é"])
            note = chance.choice(["", "", "", "why"])
            if number % 150 == 149:
                frozen = store.history.freeze()
                blocks = [dict(block) for block in frozen.blocks]
                run(store, DeletePrefix(chance.choice(["", "", folder])), note=note)
                assert frozen.blocks == blocks, "a snapshot that is being written must not change"
                states[-1].append((state_of(store), store.history.key_count))
            elif number % 150 == 148:
                run(store, SetRule(folder, chance.choice([0, 1, 2, 10]), DAY_MS))
            else:
                run(store, Put(f"{folder}{chance.randrange(20)}", b"v" * chance.randrange(3)), note=note)
    assert states[0] == states[1]
