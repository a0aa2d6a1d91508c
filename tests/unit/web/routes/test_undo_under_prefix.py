"""``POST /undo`` with both ``revision`` and ``prefix``."""

import pytest

from minicloud.kv.commands import Delete, Put, Transaction
from tests.support.world import RealWorld, new_cluster
from tests.unit.web.credentials import TOKEN, new_token
from tests.unit.web.undoing import counts, reasons, state, undo

pytestmark = [pytest.mark.medium, pytest.mark.own_cluster]

BEFORE = {"blog/old": b"true", "blog/pool": b"5", "shop/color": b"red", "shop/pool": b"6"}


@pytest.fixture
def world():
    world = RealWorld(new_cluster())
    together(world, BEFORE)
    return world


def together(world, values):
    """Write the values in one revision, and return it. None deletes a key."""
    steps = (Delete(key) if value is None else Put(key, value) for key, value in values.items())
    world.apply(Transaction(then=tuple(steps)))
    return world.revision()


def test_only_the_keys_of_the_revision_under_the_prefix_are_taken_back(world):
    run = together(
        world, {"shop/pool": b"x", "shop/extra": b"1", "shop/color": None, "shopping": b"1", "blog/pool": b"7"}
    )
    together(world, {"shop/later": b"1", "blog/pool": b"8"})
    query, once = f"revision={run}&prefix=shop/", {"Idempotency-Key": "once"}
    assert undo(world, f"revision={run}&prefix=shop").problem == "bad_parameter"
    plan = undo(world, f"{query}&dry_run").json["plan"]
    done = undo(world, f"{query}&if_plan={plan}", once)
    assert counts(done) == (2, 1)
    assert state(world) == BEFORE | {"shop/later": b"1", "blog/pool": b"8", "shopping": b"1"}
    assert undo(world, f"{query}&if_plan={plan}", once).json == done.json
    assert (
        world.ask("GET", "/history/shop/pool").json["versions"][0]["note"]
        == f"undo of revision {run}, under one prefix"
    )


def test_several_revisions_are_taken_back_and_a_later_change_is_in_the_way(world):
    first = together(world, {"shop/pool": b"x", "blog/pool": b"7"})
    second = together(world, {"shop/pool": b"y", "blog/pool": b"8"})
    assert reasons(undo(world, f"revision={first}&prefix=shop/").json["keys"]) == {"shop/pool": "changed"}
    assert counts(undo(world, f"revisions={first},{second}&prefix=shop/")) == (1, 0)
    assert state(world) == BEFORE | {"blog/pool": b"8"}


def test_a_token_needs_rights_only_for_the_prefix():
    world = RealWorld(new_cluster(), auth_token=TOKEN)
    shop = new_token(world, "shop", prefixes=["shop/"], read_prefixes=["blog/"])
    run = together(world, {"shop/pool": b"x", "blog/pool": b"7", "secret": b"1"})
    for query in ("", "&prefix=blog/", "&prefix=s&raw_prefix&dry_run", "&prefix=&raw_prefix"):
        assert undo(world, f"revision={run}{query}", shop).problem == "forbidden"
    assert counts(undo(world, f"revision={run}&prefix=shop/", shop)) == (0, 1)


def test_a_revision_without_keys_under_the_prefix_is_refused(world):
    run = together(world, {"blog/pool": b"7"})
    assert "No permanent key under 'shop/' was changed" in undo(world, f"revision={run}&prefix=shop/").json["detail"]


def test_only_lost_history_under_the_prefix_is_in_the_way(world):
    run = together(world, {"shop/pool": b"x", "blog/pool": b"7", "blog/old": b"false"})
    for number in range(12):
        world.put("blog/pool", b"%d" % number)
    assert undo(world, f"revision={run}").code == 410
    assert reasons(undo(world, f"revision={run}&prefix=blog/").json["keys"]) == {"blog/pool": "unknown"}
    assert counts(undo(world, f"revision={run}&prefix=shop/")) == (1, 0)


@pytest.mark.parametrize("flag", ["", "&dry_run", "&partial"])
def test_a_move_into_the_prefix_is_refused_with_the_undo_that_works(world, flag):
    moved = together(world, {"blog/old": None, "shop/new": b"true"})
    refused = undo(world, f"revision={moved}&prefix=shop/{flag}")
    assert (refused.problem, world.value("shop/new")) == ("conflict", b"true")
    assert f"'cloudctl undo shop/new --at {moved - 1}'" in refused.json["detail"]
    assert "blog/" not in refused.json["detail"]
    assert counts(undo(world, f"key=shop/new&at={moved - 1}")) == (0, 1)


def test_a_key_that_a_shell_would_misread_stays_out_of_the_suggested_command(world):
    moved = together(world, {"blog/old": None, "shop/$(new)": b"true"})
    assert "'cloudctl undo KEY --at" in undo(world, f"revision={moved}&prefix=shop/").json["detail"]


@pytest.mark.parametrize(
    "values",
    [
        pytest.param({"shop/color": None, "shop/colour": b"red"}, id="a move within the prefix"),
        pytest.param({"shop/color": None, "blog/color": b"red"}, id="a move out of the prefix"),
        pytest.param({"blog/old": None, "shop/new": b"false"}, id="another value"),
        pytest.param({"blog/old": None, "shop/new": b"true", "blog/pool": b"7"}, id="more writes than deletes"),
    ],
)
def test_a_revision_that_moves_nothing_into_the_prefix_is_taken_back(world, values):
    counts(undo(world, f"revision={together(world, values)}&prefix=shop/"))
    assert (world.value("shop/color"), world.value("shop/colour"), world.value("shop/new")) == (b"red", None, None)
