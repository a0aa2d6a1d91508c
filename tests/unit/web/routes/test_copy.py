"""``POST /copy``."""

import pytest

from minicloud.kv.commands import Delete, Edit, Put, Rewrite, Transaction
from minicloud.kv.history import copy_plans, plans
from minicloud.kv.store import Store
from minicloud.node.node import Node
from tests.unit.web.undoing import counts, state, undo

pytestmark = pytest.mark.own_cluster

SOURCE = {"a/new": b"1", "a/other": b"2", "a/same": b"3"}
TARGET = {"b/extra": b"0", "b/other": b"old", "b/same": b"3"}
COPIED = {"b/new": b"1", "b/other": b"2", "b/same": b"3"}
NEIGHBOURS = {"a.x": b"", "a0": b"", "b0": b""}
ALL = SOURCE | TARGET | NEIGHBOURS


@pytest.fixture
def world(world):
    world.apply(Rewrite(tuple(Edit(key, 0, value) for key, value in ALL.items())))
    return world


def copy(world, source, target, query="", headers=(), node="leader"):
    return world.ask("POST", f"/copy?source={source}&target={target}&forward&{query}", dict(headers), node=node)


@pytest.mark.parametrize(
    ("query", "expected_counts", "expected"),
    [
        ("mode=only_new", (1, 0), SOURCE | COPIED | TARGET),
        ("mode=overwrite", (2, 0), SOURCE | TARGET | COPIED),
        ("mode=exact", (2, 1), SOURCE | COPIED),
        ("mode=overwrite&move", (3, 3), TARGET | COPIED),
    ],
)
def test_each_mode_makes_one_revision_that_undo_takes_back(world, query, expected_counts, expected):
    before = world.revision()
    shown = copy(world, "a/", "b/", f"{query}&dry_run", node="follower")
    assert (counts(shown), world.revision()) == (expected_counts, before)
    done = copy(world, "a/", "b/", f"{query}&if_plan={shown.json['plan']}", node="follower")
    assert (counts(done), done.json["revisions"]) == (expected_counts, [before + 1])
    assert state(world) == expected | NEIGHBOURS
    assert world.ask("GET", "/history/b/new").json["versions"][0]["note"] == ("move" if "move" in query else "copy")
    undo(world, f"revision={before + 1}")
    assert state(world) == ALL


REFUSALS = [
    ("a/", "b/", "", 409, "'b/other' already exists with another value"),
    ("a/other", "b/other", "move", 409, "another value"),
    ("flagged", "b/same", "", 409, "other flags"),
    ("a/", "b", "", 400, "'a/' and 'b/'"),
    ("a/", "a", "", 400, "'a/' is a folder, and 'a' is a key"),
    ("a/new", "a/", "", 400, "'a/' is a folder, and 'a/new' is a key"),
    ("a/new", "b/", "", 400, "'a/new' and 'b/new'"),
    ("a/new", "b", "move", 400, "'b/new'"),
    ("a/", "a/", "move", 400, "both 'a/'"),
    ("a/new", "a/new", "move&mode=overwrite", 400, "both"),
    ("a/", "a/old/", "move", 400, "'a-old/'"),
    ("a/old/", "a/", "mode=exact", 400, "inside"),
    ("a/", "c/", "move&mode=exact", 400, "overwrite"),
    ("a/", "c/", "move&mode=only_new", 400, "overwrite"),
    ("a/", "c" * 1020 + "/", "", 400, "'a/other' would have more than 1024 bytes"),
    ("a/nwe", "b/other", "mode=overwrite", 404, "'a/nwe' does not exist"),
    ("a", "b", "", 404, "final slash: 'a/' and 'b/'"),
    ("typo/", "b/", "mode=exact", 404, "no keys"),
    ("blank/", "b/", "mode=exact", 404, "empty folders"),
    ("busy/", "b/", "mode=exact", 404, "only locks"),
    ("busy/lock", "c", "", 409, "is a lock"),
    ("busy/new", "c", "move", 409, "TTL"),
    ("a/new", "busy/lock", "mode=overwrite", 409, "is a lock"),
    ("a/", "busy/", "mode=exact", 409, "TTL"),
    ("a/", "c/", "fence=busy/lock:1", 412, "not held"),
]


def test_a_slip_is_explained_and_changes_nothing(world):
    world.apply(Put("blank/", b""), Put("blank/sub/", b""), Put("busy/new", b"1", ttl_ms=600_000))
    world.apply(Rewrite((Edit("flagged", 0, b"3", 7),)))
    world.ask("POST", "/locks/busy/lock?ttl=10m")
    before = state(world)
    for source, target, query, status, words in REFUSALS:
        response = copy(world, source, target, query)
        assert (response.code, state(world)) == (status, before), (source, target, query)
        assert words in response.json["detail"]


def test_a_move_keeps_bytes_flags_and_markers_and_its_retry_moves_nothing_more(world):
    world.apply(Rewrite((Edit("x/", 0, b""), Edit("x/logo", 0, b"\xff\x00", 2**63))))
    world.apply(Put("x/session", b"1", ttl_ms=600_000))
    world.ask("POST", "/locks/x/lock?ttl=10m")
    once = {"Idempotency-Key": "rename"}
    done = copy(world, "x/", "y/", "move", once)
    assert (counts(done), done.json["skipped"]) == ((2, 2), ["x/lock", "x/session"])
    assert sorted(state(world).keys() - ALL.keys()) == ["x/lock", "x/session", "y/", "y/logo"]
    logo = world.ask("GET", "/kv/y/logo?format=json").json
    assert (logo["value_base64"], logo["flags"]) == ("/wA=", 2**63)

    world.put("x/later", b"1")
    assert copy(world, "x/", "y/", "move", once).json == done.json
    assert copy(world, "x/", "y/", "", once).code == 422
    assert (world.value("x/later"), world.value("y/later")) == (b"1", None)


def test_expiring_keys_of_the_target_stay_and_are_named(world):
    world.apply(Put("b/session", b"x", ttl_ms=600_000), Put("c/new", b"x", ttl_ms=600_000))
    assert copy(world, "a/", "b/", "mode=exact").json["skipped"] == ["b/session"]
    assert copy(world, "a/", "c/", "mode=only_new").json["skipped"] == ["c/new"]
    assert (world.value("b/session"), world.value("c/new")) == (b"x", b"x")


@pytest.mark.thorough(but_first=5)
@pytest.mark.parametrize("after", ["the search", "the dry run"])
@pytest.mark.parametrize(
    ("query", "meanwhile"),
    [
        ("move&mode=overwrite", Delete("b/same")),  # An opposite move does that.
        ("mode=exact", Put("b/late", b"x")),
        ("move&mode=overwrite", Put("a/late", b"x")),
        ("move&mode=overwrite", Put("a/same", b"x")),
        ("move&mode=overwrite", Delete("a/same")),
        ("mode=exact", Delete("b/same")),
        ("mode=only_new", Put("b/new", b"x")),
    ],
)
def test_a_concurrent_write_is_a_conflict(world, monkeypatch, query, meanwhile, after):
    propose = Node.propose

    def propose_behind_another_write(node, command, *arguments, **named):
        propose(node, meanwhile, 1.0)
        return propose(node, command, *arguments, **named)

    with monkeypatch.context() as patch:
        if after == "the search":
            patch.setattr(Node, "propose", propose_behind_another_write)
        else:
            query += "&if_plan=" + copy(world, "a/", "b/", f"{query}&dry_run").json["plan"]
            world.apply(meanwhile)
        assert copy(world, "a/", "b/", query).problem == "conflict"
    expected = ALL | {meanwhile.key: b"x"}
    if isinstance(meanwhile, Delete):
        del expected[meanwhile.key]
    assert state(world) == expected


def test_the_source_is_read_at_one_revision_although_the_search_pauses():
    store = Store()
    for number in range(1000):
        store.apply(number + 1, Put(f"a/{number:03}", b"old"))
    search = copy_plans.plan_copy(store, copy_plans.Copy("a/", "b/", None, is_move=False))
    next(search)
    store.apply(1001, Put("a/999", b"new"))
    store.apply(1002, Delete("a/998"))
    with pytest.raises(StopIteration) as end:
        while True:
            next(search)
    assert [edit.value for edit in end.value.value.edits] == [b"old"] * 1000


def test_only_the_edits_count_against_the_limits_of_a_revision(world, monkeypatch):
    monkeypatch.setattr(plans, "MAX_EDITS", 2)
    for query in ("move&mode=overwrite", "mode=exact"):
        response = copy(world, "a/", "b/", query)
        assert (response.code, response.problem, state(world)) == (409, "too_many", ALL)
    assert counts(copy(world, "a/", "b/", "mode=overwrite")) == (2, 0)
    monkeypatch.setattr(plans, "MAX_EDIT_BYTES", 5)
    assert copy(world, "a/new", "c", "move").json["detail"].endswith("Copy the key, and then delete it.")
    assert counts(copy(world, "a/new", "copied")) == (1, 0)


def test_a_blocked_undo_warns_if_it_could_only_delete(world):
    moved = copy(world, "a/new", "c", "move").json["revision"]
    world.put("a/new", b"reused")
    refusal = undo(world, f"revision={moved}").json
    assert refusal["partial_only_deletes"]

    moved = copy(world, "a/same", "d", "move").json["revision"]
    world.put("d", b"changed")
    refusal = undo(world, f"revision={moved}").json
    assert not refusal["partial_only_deletes"]


# The undo of one key of a move


@pytest.mark.parametrize("query", ["", "&partial", "&dry_run"])
@pytest.mark.parametrize("key", ["b/new", "b/other", "b/same"])
def test_the_undo_of_only_a_new_name_is_refused(world, key, query):
    revision = copy(world, "a/", "b/", "mode=overwrite&move").json["revision"]
    moved = state(world)
    refused = undo(world, f"key={key}{query}")
    assert (refused.problem, state(world)) == ("conflict", moved)
    assert f"undo --revision {revision}'" in refused.json["detail"]


@pytest.mark.parametrize("afterwards", [Put("c", b"1"), Put("a/new", b"other"), Delete("a.x")])
def test_a_rename_by_a_transaction_is_found_after_other_writes_and_in_steps(world, monkeypatch, afterwards):
    monkeypatch.setattr("minicloud.kv.history.undo.MAX_SEARCHED", 1)
    world.apply(Transaction(then=(Put("c", b"1"), Delete("a/new"))), afterwards)
    assert undo(world, "key=c").problem == "conflict"


def test_a_moment_or_the_old_name_takes_back_one_key_of_a_move(world):
    revision = copy(world, "a/", "b/", "mode=overwrite&move").json["revision"]
    assert counts(undo(world, f"key=b/new&at={revision - 1}")) == (0, 1)
    assert counts(undo(world, "key=a/other")) == (1, 0)


def test_the_refusal_names_the_undo_that_works_once_the_old_name_is_back(world):
    at = copy(world, "a/new", "c", "move").json["revision"] - 1
    undo(world, "key=a/new")
    assert (
        f"If the old name is back already, or to give up the value, undo with --at {at},"
        in undo(world, "key=c").json["detail"]
    )
    assert (counts(undo(world, f"key=c&at={at}")), world.value("a/new")) == ((0, 1), b"1")


def test_a_change_after_a_move_is_taken_back(world):
    copy(world, "a/new", "c", "move")
    world.put("c", b"changed")
    assert (counts(undo(world, "key=c")), world.value("c")) == ((1, 0), b"1")


@pytest.mark.parametrize(
    "commands",
    [
        [Transaction(then=(Put("c", b"1"), Delete("a/other")))],
        [Transaction(then=(Put("c", b"1"), Put("a/new", b"other")))],
        [Delete("a/new"), Transaction(then=(Put("c", b"1"), Put("d", b"1")))],
    ],
    ids=["deletes another value", "replaces the same value", "deleted by another revision"],
)
def test_a_key_of_a_revision_that_is_no_move_is_taken_back(world, commands):
    world.apply(*commands)
    assert counts(undo(world, "key=c")) == (0, 1)
