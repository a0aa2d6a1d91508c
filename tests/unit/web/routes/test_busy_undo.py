"""``POST /undo`` while other programs count, queue, lock and let keys expire."""

import pytest

from minicloud.kv.commands import Delete, Put
from minicloud.kv.history import plans
from minicloud.web.rewriting import shown_plans
from tests.support.world import RealWorld, new_cluster
from tests.unit.web.credentials import BEARER, JSON, TOKEN, new_token
from tests.unit.web.undoing import counts, reasons, state, undo

pytestmark = [pytest.mark.thorough, pytest.mark.own_cluster]

HOUR_MS = 3_600_000


class Team:
    """A shop, whose queue keeps no history, and a deploy script."""

    def __init__(self):
        self.world = RealWorld(new_cluster(), auth_token=TOKEN)
        self.world.ask("PUT", "/history-rules?prefix=queue/&versions=0", BEARER)
        self.shop = new_token(self.world, "shop")
        self.deploy = new_token(self.world, "deploy")
        self.world.put("web/db", b"good", headers=BEARER)

    def count(self, key="shop/orders"):
        for number in range(12):
            self.world.put(key, b"%d" % number, headers=self.shop)

    def queue(self):
        self.world.put("queue/job", headers=self.shop)
        self.world.ask("DELETE", "/kv/queue/job", self.shop)

    def damage(self, key="web/db"):
        return self.world.put(key, b"bad", headers=self.deploy)

    def undo(self, query="", by="deploy", headers=()):
        return undo(self.world, f"by={by}&since=1h&{query}", BEARER | dict(headers))


@pytest.fixture
def team():
    return Team()


# By author


@pytest.mark.parametrize(("work", "words"), [(Team.count, "of 1 key"), (Team.queue, "deleted keys")])
def test_what_others_have_lost_is_a_remark(team, work, words):
    first = team.damage()
    work(team)
    team.damage("web/new")
    shown = team.undo("dry_run").json
    assert words in shown["remark"] and shown["first_revision"] == first
    once = {"Idempotency-Key": "once"}
    done = team.undo(f"if_plan={shown['plan']}", headers=once)
    assert (counts(done), done.json["remark"], team.world.value("web/db")) == ((1, 1), shown["remark"], b"good")
    assert team.undo(f"if_plan={shown['plan']}", headers=once).json == done.json


@pytest.mark.parametrize(("work", "key"), [(Team.count, "shop/orders"), (Team.queue, "queue/other")])
def test_a_retry_keeps_the_remark_if_the_author_has_written_again(team, work, key):
    team.damage()
    work(team)
    once = {"Idempotency-Key": "once"}
    warning = "If 'deploy' has made any of those changes, they stay."
    assert warning in team.undo(headers=once).json["remark"]
    team.damage(key)
    assert team.undo(headers=once).json["remark"] == f"The history has lost some changes. {warning}"


def test_a_retry_has_no_remark_if_the_history_has_lost_nothing(team):
    team.damage()
    once = {"Idempotency-Key": "once"}
    done = team.undo(headers=once)
    team.damage()
    assert team.undo(headers=once).json == done.json


def test_a_partial_undo_leaves_out_no_key_of_the_others(team):
    team.damage()
    assert "remark" not in team.undo("dry_run").json
    team.count()
    team.queue()
    done = team.undo("partial")
    assert (counts(done), done.json["left_out"], done.json["incomplete"]) == ((1, 0), [], False)


def test_lost_deletes_beside_the_author_s_writes_are_in_the_way(team):
    team.damage()
    team.queue()
    team.damage("queue/other")
    refused = team.undo()
    assert (refused.problem, refused.json["partial_helps"], team.world.value("web/db")) == ("not_kept", True, b"bad")
    assert counts(team.undo("prefix=web/")) == (1, 0)


@pytest.mark.parametrize("work", [Team.count, Team.queue])
def test_an_undo_that_finds_nothing_in_a_history_with_gaps_is_no_success(team, work):
    team.damage()
    assert counts(team.undo(by="deplyo")) == (0, 0)
    work(team)
    refused = team.undo(by="deplyo")
    assert (refused.problem, refused.json["keys"], refused.json["partial_helps"]) == ("not_kept", [], False)
    assert team.undo("partial", by="deplyo").json["incomplete"] is True


def test_a_key_whose_author_is_pushed_out_after_the_dry_run_is_named(team):
    team.damage()
    team.damage("web/workers")
    plan = team.undo("partial&dry_run").json["plan"]
    team.count("web/workers")
    done = team.undo(f"partial&if_plan={plan}")
    assert (counts(done), reasons(done.json["left_out"])) == ((1, 0), {"web/workers": "unknown"})


def test_a_delete_of_the_author_that_is_lost_after_the_dry_run_is_admitted(team):
    team.world.put("mail/host", headers=BEARER)
    team.world.ask("DELETE", "/kv/mail/host", team.deploy)
    team.damage()
    team.queue()
    shown = team.undo("partial&dry_run").json
    team.world.ask("PUT", "/history-rules?prefix=mail/&versions=0", BEARER)
    done = team.undo(f"partial&if_plan={shown['plan']}")
    assert (shown["written"], shown["incomplete"]) == (2, False)
    assert (counts(done), done.json["incomplete"]) == ((1, 0), True)


def test_a_time_includes_the_change_at_that_time_and_a_revision_does_not(team):
    team.world.pass_time(1.0)
    first = team.damage()
    team.world.pass_time(1.0)
    second = team.damage("web/new")
    time = team.world.ask("GET", "/history/web/db", BEARER).json["versions"][0]["time"]
    for since, expected in ((time, first), (first, second)):
        assert undo(team.world, f"by=deploy&since={since}&dry_run", BEARER).json["first_revision"] == expected


# Revisions


@pytest.fixture
def span(world):
    """Return three revisions, of which the second has written a key that expires."""
    return [world.put("a"), world.put("alive?ttl=1h"), world.put("b")]


def test_a_range_passes_over_a_revision_without_a_permanent_key(world, span):
    assert undo(world, f"revisions={span[0]}-{span[2]}&partial&dry_run").json["unknown_revisions"] == []
    assert counts(undo(world, f"revisions={span[0]}-{span[2]}")) == (0, 2)


def test_a_range_fails_if_the_versions_of_a_revision_may_all_be_lost(world, span):
    world.apply(*(Put("counter", b"%d" % number) for number in range(12)))
    refused = undo(world, f"revisions={span[0]}-{span[2]}")
    assert (refused.problem, refused.json["partial_helps"]) == ("not_kept", True)
    done = undo(world, f"revisions={span[0]}-{span[2]}&partial")
    assert (counts(done), done.json["unknown_revisions"]) == ((0, 2), [span[1]])


def test_an_undo_of_only_such_revisions_does_not_blame_the_history(world, span):
    sentence = f"No permanent key was changed by the revision {span[1]}."
    refused = undo(world, f"revision={span[1]}")
    assert (refused.problem, refused.json["detail"]) == ("not_kept", f"{sentence} Nothing was changed.")
    assert undo(world, f"revision={span[1]}&partial").json["remark"] == sentence


def test_a_leader_that_remembers_an_empty_revision_writes_no_more_than_a_restarted_node_has_shown(world):
    world.put("alive/worker?ttl=1h")
    empty = world.ask("DELETE", "/kv?prefix=alive/").json["revision"]
    world.apply(*(Put("counter", b"%d" % number) for number in range(12)))
    query = f"revisions={empty},{world.put('counter', b'bad')},{world.put('b')}&partial"
    remembered = world.node().store.history.empty_revisions
    remembered.remove(empty)
    shown = undo(world, f"{query}&dry_run").json
    remembered.append(empty)
    done = undo(world, f"{query}&if_plan={shown['plan']}")
    assert (counts(done), done.json["left_out"]) == ((shown["written"], shown["deleted"]), shown["left_out"])


# Between the dry run and the write


@pytest.fixture
def damaged(world):
    """Return the query of a partial undo that has a key to change, one to add and one to delete."""
    world.fill(["app/changed", "app/deleted", "app/same"])
    query = f"prefix=app/&at={world.revision()}&partial"
    world.apply(Put("app/changed", b"bad"), Delete("app/deleted"), Put("app/added", b"bad"))
    return query


@pytest.mark.parametrize(
    ("key", "expected_counts", "left_out", "skipped"),
    [
        ("app/same", (2, 1), {}, ["app/same"]),
        ("app/deleted", (1, 1), {}, ["app/deleted"]),
        ("app/changed", (1, 1), {"app/changed": "expires"}, []),
        ("app/added", (2, 0), {"app/added": "expires"}, []),
    ],
)
def test_a_key_that_comes_into_use_is_named_and_the_others_go_back(
    world, damaged, node, key, expected_counts, left_out, skipped
):
    plan = undo(world, f"{damaged}&dry_run", node=node).json["plan"]
    world.apply(Put(key, b"brief", ttl_ms=HOUR_MS))
    once = {"Idempotency-Key": "once"}
    done = undo(world, f"{damaged}&if_plan={plan}", once, node)
    assert (counts(done), reasons(done.json["left_out"]), done.json["skipped"]) == (expected_counts, left_out, skipped)
    assert undo(world, f"{damaged}&if_plan={plan}", once, node).json == done.json


@pytest.mark.parametrize(
    ("max_in_use_keys", "left_out"),
    [(1, {"app/same": "changed"}), (0, {"app/deleted": "unknown", "app/same": "unknown"})],
)
def test_a_key_in_use_that_ends_is_not_written_unseen(world, damaged, monkeypatch, max_in_use_keys, left_out):
    monkeypatch.setattr(shown_plans, "MAX_IN_USE_KEYS", max_in_use_keys)
    world.apply(Put("app/same", b"brief", ttl_ms=HOUR_MS))
    plan = undo(world, f"{damaged}&dry_run").json["plan"]
    world.apply(Delete("app/same"))
    done = undo(world, f"{damaged}&if_plan={plan}")
    assert reasons(done.json["left_out"]) == left_out
    assert state(world) == dict.fromkeys({"app/changed", "app/deleted"} - left_out.keys(), b"v")


def test_any_number_of_keys_in_use_may_stay_as_they_are(world, damaged, monkeypatch):
    monkeypatch.setattr(shown_plans, "MAX_IN_USE_KEYS", 0)
    world.apply(Put("app/same", b"brief", ttl_ms=HOUR_MS))
    plan = undo(world, f"{damaged}&dry_run").json["plan"]
    assert counts(undo(world, f"{damaged}&if_plan={plan}")) == (2, 1)


@pytest.mark.parametrize("flag", ["&partial", ""], ids=["partial", "in steps"])
@pytest.mark.parametrize(
    "other",
    [
        "by=(anonymous)&since={at}",
        "by=(anonymous)&since={at}&prefix=bank/",
        "by=(anonymous)&since=1&prefix=web/",
        "by=other&since={at}&prefix=web/",
        "prefix=&raw_prefix&at={at}",
        "key=bank/balance",
        "revision={last}",
    ],
)
def test_a_plan_fits_no_other_undo(world, monkeypatch, flag, other):
    monkeypatch.setattr(plans, "MAX_EDITS", 1)
    at = world.put("first")
    world.put("web/a")
    world.put("web/b")
    last = world.put("bank/balance")
    before = state(world)
    plan = undo(world, f"by=(anonymous)&since={at}&prefix=web/{flag}&dry_run").json["plan"]
    assert undo(world, f"{other.format(at=at, last=last)}{flag}&if_plan={plan}").problem == "conflict"
    applied = world.ask("POST", f"/apply?prefix=bank/&allow_empty&if_plan={plan}", JSON, b"{}")
    assert (applied.problem, state(world)) == ("conflict", before)


def test_a_plan_fits_no_other_cluster(world, damaged, monkeypatch):
    before = state(world)
    with monkeypatch.context() as patch:
        patch.setattr(type(world.node()), "cluster_id", "d" * 32)
        plan = undo(world, f"{damaged}&dry_run").json["plan"]
    assert (undo(world, f"{damaged}&if_plan={plan}").problem, state(world)) == ("conflict", before)


# A folder instead of a key


@pytest.mark.parametrize("flag", ["", "&partial", "&dry_run"])
@pytest.mark.parametrize("name", ["app/", "app"])
def test_the_name_of_a_folder_is_no_key(world, name, flag):
    at = world.put("app/db")
    world.apply(Delete("app/db"))
    refused = undo(world, f"key={name}&at={at}{flag}")
    assert (refused.problem, refused.json["prefix"]) == ("key_not_found", "app/")
    assert counts(undo(world, f"key=ap&at={at}")) == (0, 0)
