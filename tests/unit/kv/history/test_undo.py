"""What each kind of undo plans, and which keys it leaves out. ``test_model`` checks random plans against all true versions."""

import pytest

from minicloud.kv.commands import Acquire, CompactHistory, Delete, DeletePrefix, Edit, Put, PutMany, Rewrite, SetRule
from minicloud.kv.history import plans, reads, undo
from minicloud.kv.history.plans import LeftOut
from minicloud.kv.history.revision_keys import keys_of_revisions, keys_under_prefix
from minicloud.kv.history.versions import RevisionTime
from minicloud.kv.outcomes import RewriteDone
from minicloud.kv.store import Store
from tests.support.stores import finish
from tests.unit.kv.history.stores import DAY_MS, put, run


def edits(plan):
    return {edit.key: edit.value for edit in plan.edits}


def reasons(plan):
    return {each.key: each.reason for each in plan.left_out}


def count(store, key, times=11, **stamp):
    """Write so many different values that the key loses its earlier ones."""
    return put(store, key, *(f"{store.revision}.{number}" for number in range(times)), **stamp)


def undo_revisions(store, *revisions):
    return finish(undo.undo_revisions(store, finish(keys_of_revisions(store, revisions))))


def undo_by(store, author, since, prefix=""):
    return finish(undo.undo_by(store, author, prefix, since))


# One key


def test_the_search_for_a_move_skips_the_keys_that_nobody_has_deleted(store, monkeypatch):
    monkeypatch.setattr(undo, "MAX_SEARCHED", 10)
    for value in (b"1", b"2"):
        run(store, PutMany(tuple((f"app/{number}", value, 0) for number in range(100))))
    assert len(list(undo.move_after(store, "app/7", store.revision - 1))) <= 1


@pytest.mark.parametrize("later_writes", range(4))
def test_a_move_is_found_whatever_happens_to_the_old_name(store, later_writes):
    at = put(store, "old", "1")
    moved = run(store, Rewrite((Edit("new", 0, b"1"), Edit("old", at, None)))).revision
    for command in (Put("old", b"2"), Put("old", b"3", ttl_ms=1000), Delete("old"))[:later_writes]:
        run(store, command)
    assert finish(undo.move_after(store, "new", at)) == moved


def rewrite(store, written, deleted):
    """Write and delete these keys in one revision. All values are equal."""
    revisions = {key: put(store, key, "true") for key in deleted}
    edits = [Edit(key, 0, b"true") for key in written] + [Edit(key, revisions[key], None) for key in deleted]
    return run(store, Rewrite(tuple(edits))).revision


@pytest.mark.parametrize(
    ("written", "deleted", "is_move"), [("ab", "x", False), ("abc", "xy", False), ("ab", "xy", True), ("a", "xy", True)]
)
def test_a_move_deletes_at_least_as_many_keys_as_it_writes(store, written, deleted, is_move):
    revision = rewrite(store, written, deleted)
    assert finish(undo.move_after(store, "a", revision - 1)) == (revision if is_move else None)


def test_an_old_name_without_a_history_does_not_hide_the_move_of_the_others(store):
    run(store, SetRule("y", 0, 1))
    moved = rewrite(store, "ab", "xy")
    assert finish(undo.move_after(store, "a", moved - 1)) == moved


def test_a_written_key_without_a_history_counts(store):
    run(store, SetRule("b", 0, 1))
    applied = rewrite(store, "ab", "x")
    assert finish(undo.move_after(store, "a", applied - 1)) is None


def test_an_apply_does_not_hide_a_later_move_onto_the_same_value(store):
    applied = rewrite(store, "ab", "x")
    old = put(store, "z", "true")
    moved = run(store, Rewrite((Edit("a", applied, b"true"), Edit("z", old, None)))).revision
    assert finish(undo.move_after(store, "a", applied - 1)) == moved


def test_a_key_returns_to_its_last_different_value(store):
    good = put(store, "k", "older", "good")
    put(store, "k", *["bad"] * 20)
    plan = undo.undo_key(store, "k", None)
    assert (edits(plan), plan.at) == ({"k": b"good"}, good)


def test_a_key_that_never_had_another_value_is_deleted(store):
    put(store, "k", "same", "same")
    assert edits(undo.undo_key(store, "k", None)) == {"k": None}
    assert undo.undo_key(store, "never", None) is None


def test_a_key_is_left_out_if_its_value_is_lost_or_it_is_in_use(store):
    first = put(store, "counter", "0")
    count(store, "counter")
    brief = run(store, Put("brief", b"", ttl_ms=5), by="ann").revision
    run(store, Acquire("lock", b"", 5, "ticket"))
    assert undo.undo_key(store, "counter", first).left_out == [LeftOut("counter", "unknown")]
    assert undo.undo_key(store, "brief", None).left_out == [LeftOut("brief", "expires", brief, "ann")]
    assert reasons(undo.undo_key(store, "lock", None)) == {"lock": "held"}


# A wrong delete, while a counter goes on counting


@pytest.fixture
def deleted(store):
    run(store, PutMany((("shop/a", b"1", 0), ("shop/b", b"2", 0), ("shop/orders", b"7", 0))))
    revision = run(store, DeletePrefix("shop/")).revision
    count(store, "shop/orders")
    count(store, "other/counter", 12)
    return revision


def test_the_other_keys_of_a_revision_come_back(store, deleted):
    plan = undo_revisions(store, deleted)
    assert (edits(plan), reasons(plan)) == ({"shop/a": b"1", "shop/b": b"2"}, {"shop/orders": "unknown"})
    assert plan.unknown_revisions == [deleted]


def test_the_other_keys_of_a_prefix_come_back_although_the_counter_goes_on(store, deleted):
    shown = finish(undo.undo_prefix(store, "shop/", deleted - 1))
    count(store, "shop/orders")
    plan = finish(undo.undo_prefix(store, "shop/", deleted - 1))
    assert (edits(plan), reasons(plan)) == ({"shop/a": b"1", "shop/b": b"2"}, {"shop/orders": "unknown"})
    assert (plan.digest, plan.newest) == (shown.digest, shown.newest)
    count(store, "shop/orders")
    assert isinstance(run(store, Rewrite(tuple(plan.edits), plan.guard)), RewriteDone)


def test_a_missing_key_outside_the_folder_of_the_others_is_named(store):
    revision = run(store, PutMany((("a/b/1", b"", 0), ("a/b/2", b"", 0), ("z", b"", 0)))).revision
    count(store, "z")
    assert reasons(undo_revisions(store, revision)) == {"z": "unknown"}


def test_an_undo_says_that_keys_may_be_gone_without_a_name(store):
    put(store, "a/kept", "1")
    before = put(store, "a/lost", "1")
    run(store, Delete("a/lost"))
    run(store, CompactHistory(), limit_bytes=1)
    put(store, "a/kept", "2", by="ann", limit_bytes=10**6)
    for plan in (finish(undo.undo_prefix(store, "a/", before)), undo_by(store, "ann", before)):
        assert (edits(plan), plan.incomplete, plan.is_complete) == ({"a/kept": b"1"}, True, False)


# Several revisions


def test_just_the_named_revisions_are_taken_back(store):
    run(store, PutMany(tuple((key, b"old", 0) for key in "abcde")))
    first = run(store, PutMany(tuple((key, b"1", 0) for key in "abc"))).revision
    between = run(store, PutMany((("b", b"2", 0), ("e", b"2", 0))), by="bob").revision
    second = run(store, PutMany(tuple((key, b"3", 0) for key in "abd"))).revision
    later = put(store, "c", "4", by="eve")
    plan = undo_revisions(store, first, second)
    assert edits(plan) == {"a": b"old", "d": b"old"}
    assert plan.left_out == [LeftOut("b", "changed", between, "bob"), LeftOut("c", "changed", later, "eve")]


def test_a_revision_that_has_changed_no_permanent_key_is_no_obstacle(store):
    count(store, "counter", 12)
    first = put(store, "a", "bad")
    empty = run(store, Put("brief", b"", ttl_ms=5)).revision
    plan = undo_revisions(store, first, empty, put(store, "b", "bad"))
    assert (edits(plan), plan.empty_revisions, plan.is_complete) == ({"a": None, "b": None}, [empty], True)


@pytest.mark.parametrize(
    "later",
    [[Put("k", b"%d" % number) for number in range(11)], [Put("k", b"same")] * 11, [Delete("k"), SetRule("k", 0, 1)]],
    ids=["pushed out", "a dropped repeat", "deleted without a trace"],
)
def test_a_revision_whose_versions_may_all_be_lost_stays_unknown(store, later):
    lost = put(store, "k", "same", "same")
    for command in later:
        run(store, command)
    plan = undo_revisions(store, lost, put(store, "a", "bad"))
    assert (plan.unknown_revisions, plan.empty_revisions, plan.is_complete) == ([lost], [], False)


def test_an_empty_part_of_an_import_or_a_delete_is_known_on_a_busy_cluster(store):
    imported = run(store, PutMany((("brief/1", b"", 5), ("brief/2", b"", 5)))).revision
    deleted = run(store, DeletePrefix("brief/")).revision
    count(store, "counter", 12)
    assert undo_revisions(store, imported, deleted).empty_revisions == [imported, deleted]


@pytest.mark.parametrize("command", [Delete("k"), Put("k", b"bad")])
def test_repeats_that_were_dropped_before_an_unknown_revision_are_not_in_the_way(store, command):
    run(store, SetRule("", 1, DAY_MS))
    put(store, "k", *["good"] * 5)
    unknown = put(store, "counter", "0")
    count(store, "counter")
    wrong = run(store, command).revision
    plan = undo_revisions(store, unknown, wrong)
    assert (edits(plan), reasons(plan)) == ({"k": b"good"}, {})
    assert plan.unknown_revisions == [unknown]


@pytest.mark.parametrize("kept_versions", [1, 2, 3])
@pytest.mark.parametrize("last_value", ["same", "other"])
def test_a_key_is_left_out_if_a_named_revision_is_one_of_its_dropped_repeats(store, kept_versions, last_value):
    run(store, SetRule("", kept_versions, DAY_MS))
    written = {put(store, "k", "same") for _ in range(10)}
    last = put(store, "k", last_value)
    dropped = written - {version.revision for version in reads.versions_of(store, "k")}
    assert len(dropped) == 10 - kept_versions
    for revision in dropped:
        plan = undo_revisions(store, revision, last)
        assert (edits(plan), reasons(plan)) == ({}, {"k": "unknown"})


@pytest.mark.parametrize(("edits_in_a_step", "left_out"), [(3, {"a": "changed"}), (2, {})])
def test_only_an_undo_in_steps_takes_a_key_with_its_old_value_for_done(store, monkeypatch, edits_in_a_step, left_out):
    monkeypatch.setattr(plans, "MAX_EDITS", edits_in_a_step)
    before = run(store, PutMany(tuple((key, b"old", 0) for key in "abc"))).revision
    revision = run(store, DeletePrefix(""), by="cron").revision
    put(store, "a", "old", by="ann")
    for plan in (undo_revisions(store, revision), undo_by(store, "cron", before)):
        assert (edits(plan), reasons(plan)) == ({"b": b"old", "c": b"old"}, left_out)


def test_a_plan_in_several_steps_has_small_ones(store, monkeypatch):
    monkeypatch.setattr(plans, "MAX_EDITS", 4)
    monkeypatch.setattr(plans, "LARGE_PLAN_EDITS", 2)
    for keys, sizes in (("abcd", [4]), ("efghi", [2, 2, 1])):
        revision = run(store, PutMany(tuple((key, b"", 0) for key in keys))).revision
        assert [len(step) for step in undo_revisions(store, revision).steps()] == sizes


# Revisions under a prefix


def test_the_search_under_a_prefix_skips_the_other_keys(store, monkeypatch):
    monkeypatch.setattr(reads, "MAX_SEARCHED", 10)
    run(store, PutMany(tuple((f"data/{number}", b"1", 0) for number in range(100))))
    revision = run(store, PutMany((("blog/pool", b"1", 0), ("shop/pool", b"1", 0)))).revision
    assert len(list(keys_under_prefix(store, [revision], "shop/"))) <= 1
    assert finish(keys_under_prefix(store, [revision], "shop/")).keys == ["shop/pool"]


def test_a_busy_key_under_the_prefix_blocks_only_the_revision_that_changed_it(store):
    with_busy = run(store, PutMany((("shop/busy", b"1", 0), ("shop/color", b"1", 0)))).revision
    without_busy = run(store, PutMany((("blog/pool", b"1", 0), ("shop/pool", b"1", 0)))).revision
    count(store, "shop/busy")
    recent = put(store, "shop/size", "1")
    found = finish(keys_under_prefix(store, [with_busy, without_busy, recent], "shop/"))
    assert found.keys == ["shop/color", "shop/pool", "shop/size"]
    assert (found.unknown_revisions, found.doubtful) == ([with_busy], ["shop/busy"])


# By author


def test_only_the_changes_of_one_author_are_taken_back(store):
    put(store, "app/a", "x", by="ann")
    since = put(store, "app/d", "x", by="cron")
    put(store, "app/b", "x", by="ann")
    for key in ("app/a", "app/b", "app/b", "app/c", "app/new", "outside"):
        put(store, key, f"y{store.revision}", by="cron")
    by_bob = put(store, "app/c", "z", by="bob")
    put(store, "app/d", "y", by="bob")
    count(store, "app/e", 12, by="bob")
    plan = undo_by(store, "cron", since, "app/")
    assert edits(plan) == {"app/a": b"x", "app/b": b"x", "app/new": None}
    assert (plan.left_out, plan.unchecked) == ([LeftOut("app/c", "changed", by_bob, "bob")], ["app/e"])


def test_lost_versions_are_in_the_way_only_if_the_author_may_have_written_what_is_left(store):
    run(store, SetRule("logs/", 0, DAY_MS))
    since = put(store, "logs/old", "x", by="cron")
    count(store, "of_others", 12, by="bob")
    count(store, "of_the_author", 12, by="cron")
    count(store, "of_both", 12, by="bob")
    put(store, "of_both", "x", by="cron")
    put(store, "of_both", "y", by="bob")
    put(store, "logs/old", "y", by="bob")
    plan = undo_by(store, "cron", since)
    assert reasons(plan) == {"of_both": "unknown", "of_the_author": "unknown"}
    assert plan.unchecked == ["logs/old", "of_others"]


def test_a_key_whose_last_author_is_unknown_is_in_the_way():
    store = Store(applied_index=1)
    put(store, "k", "before the history", by="cron")
    run(store, SetRule("", 10, DAY_MS))
    assert reasons(undo_by(store, "cron", 0)) == {"k": "unknown"}


@pytest.mark.parametrize(
    ("written", "prefix", "blocks"),
    [("app/k", "", False), ("app/k", "app/", None), ("app/k", "jobs/", True), ("jobs/2", "", True)],
)
def test_lost_deletes_are_in_the_way_only_under_the_prefix_or_beside_the_author_s_writes(
    store, written, prefix, blocks
):
    since = run(store, SetRule("jobs/", 0, DAY_MS)).revision
    put(store, "jobs/1", "x", by="bob")
    run(store, Delete("jobs/1"), by="bob")
    put(store, written, "x", by="cron")
    plan = undo_by(store, "cron", since, prefix)
    assert (plan.incomplete, plan.has_unchecked_deletes) == (blocks is True, blocks is False)


def test_a_group_that_keeps_losing_keys_does_not_move_a_time_back(store):
    run(store, SetRule("jobs/", 0, DAY_MS))
    put(store, "app/secret", "x", time_ms=10)
    run(store, Delete("app/secret"), time_ms=11)
    run(store, CompactHistory(), limit_bytes=1, time_ms=12)
    put(store, "app/k", "x", by="cron", limit_bytes=10**6, time_ms=30)
    put(store, "jobs/1", "x", time_ms=40)
    run(store, Delete("jobs/1"), time_ms=41)
    plan = undo_by(store, "cron", finish(reads.revision_before(store, "", 20)))
    assert (edits(plan), plan.is_complete) == ({"app/k": None}, True)


@pytest.mark.parametrize(
    ("authors", "expected"),
    [
        ("cccccccc", "good"),
        ("ccbccccc", "changed"),
        ("cbbbbbbb", "changed"),
        ("bbbbbbbb", "untouched"),
        ("bbcbbbbb", "unchecked"),
        ("bbcbbbbc", "unknown"),
        ("bcccccccc", "bad"),
    ],
)
def test_dropped_repeats_hide_no_author(store, authors, expected):
    run(store, SetRule("", 2, DAY_MS))
    since = put(store, "k", "good", by="ann")
    for author in authors:
        put(store, "k", "bad", by=author)
    plan = undo_by(store, "c", since)
    assert edits(plan) == ({"k": b"good"} if expected == "good" else {})
    assert reasons(plan) == ({"k": expected} if expected in ("changed", "unknown") else {})
    assert plan.unchecked == (["k"] if expected == "unchecked" else [])


def test_repeats_before_the_moment_are_no_changes_after_it(store):
    run(store, SetRule("", 1, DAY_MS))
    for time_ms in range(10, 20):
        put(store, "k", "usual", by="cron", time_ms=time_ms)
    put(store, "k", "new", by="ann", time_ms=30)
    assert undo_by(store, "cron", finish(reads.revision_before(store, "", 20))).is_complete
    assert reasons(undo_by(store, "cron", finish(reads.revision_before(store, "", 19)))) == {"k": "changed"}


# What errors and remarks say


def test_the_earliest_known_moment_can_be_read_and_none_before_it(store):
    put(store, "a/quiet", "1")
    put(store, "a/counter", "0")
    oldest = put(store, "a/counter", "1", time_ms=77)
    count(store, "a/counter", 10, time_ms=78)
    for name, is_prefix in (("a/counter", False), ("a/", True)):
        assert finish(reads.earliest_known(store, name, is_prefix)) == RevisionTime(oldest, 77)
    assert finish(reads.earliest_known(store, "a/quiet", False)).revision == 0
    assert [finish(undo.undo_prefix(store, "a/", at)).is_complete for at in (oldest - 1, oldest)] == [False, True]


def test_what_a_forget_would_remove_is_counted(store):
    put(store, "a/gone", "1", "2", note="why")
    run(store, Delete("a/gone"))
    put(store, "a/current", "1")
    assert finish(reads.forgettable(store, "a/", True)) == reads.Forgettable(current_keys=1, versions=2, notes=2)
    assert [reads.count_keys_below(store, key, max_count=5) for key in ("a/", "a/gone")] == [2, 0]
    assert finish(reads.forgettable(store, "a/", False)) == reads.Forgettable()
