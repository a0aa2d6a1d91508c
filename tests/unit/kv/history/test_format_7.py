"""What format 7 does differently: repeats go first, a rule does not affect its neighbours, and a released key keeps its author."""

import pytest
from msgspec.structs import replace

from minicloud.kv import commands
from minicloud.kv.builder import StoreBuilder
from minicloud.kv.commands import (
    CompactHistory,
    ConsulSteps,
    Delete,
    Expire,
    GrantLease,
    IdempotentRequest,
    Put,
    PutMany,
    RemoveRule,
    RevokeLease,
    Session,
    SetRule,
    Stamped,
    Step,
    Transaction,
)
from minicloud.kv.history import groups
from minicloud.kv.history.reads import NotKept, key_at, versions_of
from minicloud.kv.history.versions import DroppedRepeats
from minicloud.kv.outcomes import PutManyDone
from minicloud.wire import handshake
from minicloud.wire.commands import check_command
from minicloud.wire.errors import WireError
from tests.sim.history_model import listing_at
from tests.support.stores import state_of
from tests.unit.kv.history.stores import DAY_MS, new_store, put, reloaded, run, values

# Repeats


def test_repeats_do_not_push_out_another_value():
    store = new_store()
    good = put(store, "k", "good")
    put(store, "k", *["bad"] * 30)
    assert values(store, "k") == [*[b"bad"] * 10, b"good"]
    assert key_at(store, "k", good).value == b"good"
    assert key_at(store, "k", good - 1) is None


def test_before_format_7_they_do_and_the_upgrade_stops_that():
    store = new_store(format=0)
    put(store, "k", "lost", "good", *["bad"] * 10)
    assert values(store, "k") == [*[b"bad"] * 10, b"good"]
    put(store, "k", "bad", format=commands.REPEATS_FORMAT)
    put(store, "k", "bad")
    assert values(store, "k") == [*[b"bad"] * 10, b"good"]


def test_a_read_among_dropped_repeats_shows_the_first_version_with_that_value():
    store = new_store()
    first = put(store, "k", "old", "same")
    last = put(store, "k", *["same"] * 20)
    assert [key_at(store, "k", revision).revision for revision in (first + 5, last - 5)] == [first, last - 5]


def test_a_current_repeat_costs_no_different_value():
    store = new_store()
    run(store, SetRule("", 1, DAY_MS))
    put(store, "k", "good", "bad", "bad", "bad", "bad")
    assert values(store, "k") == [b"bad", b"bad", b"good"]
    put(store, "k", "new")
    assert values(store, "k") == [b"new", b"bad"]


def test_other_flags_or_a_delete_between_make_no_repeat():
    store = new_store()
    run(store, SetRule("", 2, DAY_MS))
    put(store, "flags", "first", "v")
    run(store, PutMany((("flags", b"v", 0),), flags=(5,)))
    put(store, "flags", "v")
    assert [version.flags for version in versions_of(store, "flags")] == [0, 5, 0]
    put(store, "deleted", "first", "v")
    run(store, Delete("deleted"))
    put(store, "deleted", "v")
    assert values(store, "deleted") == [b"v", None, b"v"]


@pytest.mark.parametrize("cause", ["a smaller rule", "a full history"])
def test_repeats_go_first_whatever_makes_versions_go(cause):
    store = new_store()
    put(store, "k", "good", *["x" * 1000] * 8)
    if cause == "a smaller rule":
        run(store, SetRule("", 2, DAY_MS))
    else:
        run(store, CompactHistory(), limit_bytes=2500)
    assert values(store, "k") == [b"x" * 1000, b"x" * 1000, b"good"]


def test_a_replaced_value_still_ages_while_its_successor_is_repeated():
    store = new_store()
    put(store, "k", "old", "same", elapsed_ms=1)
    put(store, "k", *["same"] * 12, elapsed_ms=3 * DAY_MS)
    run(store, CompactHistory())
    assert b"old" not in values(store, "k")


def test_the_authors_of_dropped_repeats_are_remembered_and_outlast_a_snapshot():
    store = new_store()
    run(store, SetRule("", 2, DAY_MS))
    put(store, "k", "good", by="ann")
    first, _, by_bob, last_dropped, _ = [
        put(store, "k", "bad", by=by) for by in ("cron", "cron", "bob", "cron", "cron")
    ]
    assert store.history.of("k").dropped_repeats == (DroppedRepeats(first, last_dropped, 1, "cron", by_bob),)
    assert state_of(reloaded(store)) == state_of(store)


def test_a_snapshot_with_repeats_of_an_unknown_version_is_refused():
    store = new_store()
    put(store, "k", *["same"] * 12)
    view = store.freeze()
    builder = StoreBuilder()
    builder.add(view.next_records())
    builder.history.load(view.history.head)
    (part,) = view.history.parts()
    part.dropped_repeats["k"] = (replace(part.dropped_repeats["k"][0], after=store.revision),)
    with pytest.raises(ValueError, match="repeats of an unknown version"):
        builder.add_history(part)


def test_a_transaction_records_what_single_writes_would():
    single = new_store()
    together = new_store()
    for number, text in enumerate([*"abcdefghijklm", *"n" * 14, *"opp"]):
        note = "why" if number % 7 == 0 else ""
        put(single, "k", text, note=note)
        run(together, Transaction(then=(Put("k", text.encode()),)), note=note)
        assert versions_of(together, "k") == versions_of(single, "k")
        assert together.history.bytes_used == single.history.bytes_used == reloaded(together).history.bytes_used


# Rules


def lose_a_key(store, key):
    """Write and delete a key under a rule that keeps nothing. Return a revision at which it existed."""
    revision = put(store, key, "lost")
    run(store, Delete(key))
    return revision


@pytest.mark.parametrize("prefix", ["app/tmp/", "app/t", "tmp"])
@pytest.mark.parametrize("then", [RemoveRule, lambda prefix: SetRule(prefix[:-1], 5, DAY_MS)])
def test_a_changed_rule_hides_nothing_of_its_neighbours_and_invents_nothing(prefix, then):
    store = new_store()
    run(store, SetRule(prefix, 0, DAY_MS))
    neighbour = prefix[:-1] + "-neighbour/"
    put(store, f"{neighbour}db", "good")
    revision = lose_a_key(store, f"{prefix}x")
    put(store, f"{neighbour}db", "bad")
    run(store, then(prefix))
    store = reloaded(store)
    assert [version.value for version, _now in listing_at(store, neighbour, revision).values()] == [b"good"]
    assert key_at(store, f"{neighbour}never", revision) is None
    for unknown in ("", prefix[:2], prefix, f"{prefix}x"):
        with pytest.raises(NotKept):
            listing_at(store, unknown, revision)
    with pytest.raises(NotKept):
        key_at(store, f"{prefix}x", revision)


def test_what_removed_rules_have_lost_stays_unknown_however_many_there_are(monkeypatch):
    monkeypatch.setattr(groups, "MAX_REMOVED_RULES", 2)
    store = new_store()
    revisions = {}
    for prefix in ("a/1/", "a/2/", "b", "c/1/"):
        run(store, SetRule(prefix, 0, DAY_MS))
        revisions[prefix] = lose_a_key(store, f"{prefix}x")
        run(store, RemoveRule(prefix))
    run(store, SetRule("c/1/", 10, DAY_MS))
    assert list(store.history.groups.removed_rules) == ["b"]
    for prefix, revision in revisions.items():
        with pytest.raises(NotKept):
            key_at(store, f"{prefix}x", revision)


# Released keys


@pytest.mark.parametrize("expires", [False, True])
def test_a_released_key_keeps_the_author_of_its_value(expires):
    store = new_store()
    session = run(store, GrantLease(1000, session=Session()), by="ann").lease
    run(store, ConsulSteps(tuple(Step("lock", key, b"from ann", session=session) for key in "ab")), by="ann")
    put(store, "b", "from bob", by="bob")
    run(store, Expire(leases=((session, session),)) if expires else RevokeLease(session), by="eve", note="cleaning up")
    newest = [versions_of(store, key)[0] for key in "ab"]
    assert [(each.by, each.note, each.keys) for each in newest] == [("ann", "", 2), ("bob", "", 2)]
    assert state_of(reloaded(store)) == state_of(store)


# The format itself


@pytest.mark.parametrize("format", [-1, handshake.HISTORY_FORMAT, handshake.FORMAT + 1])
def test_a_stamp_with_an_unknown_format_is_refused(format):
    with pytest.raises(WireError, match="cannot apply entries by format"):
        check_command(Stamped(CompactHistory(), 1, format=format))


def test_a_batch_of_an_import_is_applied_once():
    store = new_store()
    command = IdempotentRequest("id", b"", PutMany((("a", b"1", 0),)))
    first = run(store, command)
    assert run(reloaded(store), command) == first == PutManyDone(store.revision, 1)
