"""``POST /undo`` with ``partial``, ``by`` and ``revisions``, and the errors that name keys."""

import pytest

from minicloud.kv.commands import Put
from minicloud.kv.history import plans
from minicloud.node.errors import NotLeader
from minicloud.web.rewriting.rewriter import Rewriter
from tests.support.world import RealWorld, new_cluster
from tests.unit.web.credentials import BEARER, TOKEN, new_token
from tests.unit.web.undoing import counts, reasons, state, undo

pytestmark = [pytest.mark.thorough, pytest.mark.own_cluster]


@pytest.fixture
def guarded():
    return RealWorld(new_cluster(), auth_token=TOKEN)


@pytest.fixture
def deleted(world):
    """Return the revision that has deleted four keys. One was written since, one expires, and one has lost its history."""
    world.fill(["app/a", "app/brief", "app/count", "app/lost"])
    revision = world.ask("DELETE", "/kv?prefix=app/").json["revision"]
    world.put("app/count", b"1")
    world.put("app/brief?ttl=1h")
    world.put("app/lost", b"new")
    world.ask("POST", "/forget?key=app/lost")
    return revision


IN_THE_WAY = {"app/brief": "expires", "app/count": "changed", "app/lost": "unknown"}


def test_without_partial_nothing_changes_and_the_error_names_the_keys_and_the_option(world, deleted, node):
    before = state(world)
    refused = undo(world, f"revision={deleted}", node=node)
    assert (refused.problem, state(world)) == ("conflict", before)
    assert (reasons(refused.json["keys"]), refused.json["key_count"]) == (IN_THE_WAY, 3)
    assert refused.json["partial_helps"] is True
    assert all(word in refused.json["detail"] for word in (*IN_THE_WAY, "partial"))


def test_with_partial_the_other_keys_are_taken_back(world, deleted, node):
    once = {"Idempotency-Key": "once"}
    done = undo(world, f"revision={deleted}&partial", once, node)
    assert (counts(done), reasons(done.json["left_out"]), done.json["left_out_count"]) == ((1, 0), IN_THE_WAY, 3)
    assert done.json["left_out"][1]["by"] == "(anonymous)"
    assert (world.value("app/a"), world.value("app/count")) == (b"v", b"1")
    assert undo(world, f"revision={deleted}&partial", once, node).json == done.json


def test_a_partial_undo_that_can_take_back_nothing_says_so(world, deleted):
    done = undo(world, "key=app/lost&partial")
    assert (counts(done), reasons(done.json["left_out"])) == ((0, 0), {"app/lost": "unknown"})
    assert undo(world, "key=app/lost").json["partial_helps"] is False


@pytest.mark.parametrize("form", ["revision={deleted}", "prefix=app/&at={before}"])
def test_a_key_that_changes_after_the_dry_run_is_left_out_too(world, form):
    world.fill(["app/a", "app/count"])
    query = form.format(before=world.revision(), deleted=world.ask("DELETE", "/kv?prefix=app/").json["revision"])
    plan = undo(world, f"{query}&partial&dry_run").json["plan"]
    world.apply(Put("app/count", b"1"), Put("app/unseen", b"x"))
    done = undo(world, f"{query}&partial&if_plan={plan}")
    assert (counts(done), reasons(done.json["left_out"])["app/count"]) == ((1, 0), "changed")
    assert state(world) == {"app/a": b"v", "app/count": b"1", "app/unseen": b"x"}


@pytest.mark.parametrize("headers", [{}, {"Idempotency-Key": "once"}], ids=["plain", "with a key"])
def test_a_key_that_changes_between_the_plan_and_the_write_is_left_out_too(world, monkeypatch, headers):
    world.fill(["app/a", "app/count"])
    at = world.revision()
    world.ask("DELETE", "/kv?prefix=app/")
    steps, racing = plans.EditPlan.steps, [Put("app/count", b"1")]

    def after_a_write(plan):
        if racing:
            world.node().propose(racing.pop(), 5.0)
        return steps(plan)

    monkeypatch.setattr(plans.EditPlan, "steps", after_a_write)
    done = undo(world, f"prefix=app/&at={at}&partial", headers)
    assert (counts(done), reasons(done.json["left_out"])) == ((1, 0), {"app/count": "changed"})
    assert state(world) == {"app/a": b"v", "app/count": b"1"}


def test_a_moment_that_is_not_kept_names_the_earliest_that_is(world):
    world.ask("PUT", "/history-rules?prefix=&all&versions=1")
    revisions = [world.put("app/k", value) for value in (b"1", b"2", b"3")]
    kept = world.ask("GET", "/history/app/k").json["versions"][-1]
    refusals = [undo(world, f"{form}&at={revisions[0]}") for form in ("key=app/k", "prefix=app/")]
    refusals += [world.ask("GET", f"{path}at={revisions[0]}") for path in ("/kv/app/k?", "/kv?prefix=app/&")]
    for refused in refusals:
        assert refused.problem == "not_kept"
        assert (refused.json["known_since"], refused.json["known_since_time"]) == (revisions[1], kept["time"])
        assert f"revision {revisions[1]} ({kept['time']})" in refused.json["detail"]
    assert world.ask("GET", f"/kv/app/k?at={kept['time']}").body == b"2"


def test_an_author_s_changes_are_taken_back_and_the_colleagues_stay(guarded, node):
    world, script = guarded, new_token(guarded, "script")
    world.put("app/a", b"good", headers=script)
    since = world.put("app/shared", b"good", headers=BEARER)
    for key in ("app/a", "app/a", "app/new", "app/shared", "other"):
        world.put(key, b"bad", headers=script)
    world.put("app/shared", b"fixed", headers=BEARER)
    world.put("app/colleague", b"mine", headers=BEARER)
    query = f"by=script&since={since}&prefix=app/"
    assert reasons(undo(world, query, BEARER, node).json["keys"]) == {"app/shared": "changed"}
    assert counts(undo(world, query + "&partial", BEARER, node)) == (1, 1)
    assert state(world) == {"app/a": b"good", "app/shared": b"fixed", "app/colleague": b"mine", "other": b"bad"}


def test_an_undo_by_author_needs_the_right_to_all_keys_or_a_prefix(guarded):
    app = new_token(guarded, "app", prefixes=["app/"])
    guarded.put("app/k", headers=app)
    for flag in ("", "&dry_run"):
        assert undo(guarded, f"by=app&since=1h{flag}", app).problem == "forbidden"
    assert counts(undo(guarded, "by=app&since=1h&prefix=app/", app)) == (0, 1)


def test_just_the_revisions_of_a_large_delete_are_taken_back(world, monkeypatch, node):
    monkeypatch.setattr("minicloud.kv.store.MAX_DELETED_KEYS", 2)
    keys = [f"app/{number}" for number in range(5)]
    world.fill(keys)
    revisions = world.ask("DELETE", "/kv?prefix=app/").json["revisions"]
    assert len(revisions) == 3
    world.put("app/later", b"v")
    assert counts(undo(world, f"revisions={revisions[0]}-{revisions[1]},{revisions[2]}", node=node)) == (5, 0)
    assert state(world) == dict.fromkeys([*keys, "app/later"], b"v")
    assert undo(world, f"revisions={revisions[0]},{revisions[1]}").json["key_count"] == 4


@pytest.mark.parametrize("query", ["revision=1769860800", "revisions=1,1769860800", "by=a&since=1769860800"])
def test_a_revision_in_the_future_is_an_error(world, query):
    refused = undo(world, query)
    assert (refused.problem, refused.json["newest_revision"]) == ("bad_parameter", world.revision())


@pytest.mark.parametrize(
    "query",
    [
        "by=a",
        "since=1h",
        "by=&since=1h",
        "by=a&since=1h&at=1",
        "by=a&since=1h&key=k",
        "revisions=",
        "revisions=1&revision=1",
        "revisions=1&prefix=a&at=1",
        "revisions=1&at=1",
        "revisions=1-9999",
        "partial",
    ],
)
def test_no_form_of_undo_is_guessed(make_world, query):
    assert undo(make_world(), query).problem == "bad_parameter"


def test_the_retry_of_a_partial_undo_of_one_key_does_not_need_its_own_change_in_the_history(world):
    world.put("k", b"good")
    world.put("k", b"wrong")
    once = {"Idempotency-Key": "once"}
    first = undo(world, "key=k&partial", once)
    world.put("k", b"later")
    world.ask("POST", "/forget?key=k")
    again = undo(world, "key=k&partial", once)
    assert (counts(again), again.json["left_out"]) == ((1, 0), [])
    assert again.json == first.json
    assert state(world) == {"k": b"later"}


@pytest.mark.parametrize("form", ["prefix=app/&at={}", "by=(anonymous)&since={}"])
def test_the_retry_of_an_unfinished_partial_undo_leaves_the_writes_that_came_after_it(world, monkeypatch, form):
    world.fill(["app/a", "app/b", "app/c"])
    query = form.format(world.revision()) + "&partial"
    world.put("app/a", b"wrong")
    world.put("app/b", b"wrong")
    once = {"Idempotency-Key": "once"}

    async def lose_the_lead(*_arguments):
        raise NotLeader(None)

    with monkeypatch.context() as patch:
        patch.setattr(Rewriter, "_write_final_step", lose_the_lead)
        assert undo(world, query, once).json["written"] == 2
    world.put("app/a", b"later")
    world.put("app/c", b"later")
    again = undo(world, query, once)
    assert state(world) == {"app/a": b"later", "app/b": b"v", "app/c": b"later"}
    assert (counts(again), reasons(again.json["left_out"])) == ((2, 0), {"app/c": "changed"})
