"""``POST /apply?merge`` with ``folders``, which is how a directory of settings is applied."""

import pytest

from minicloud.kv.commands import Delete, Edit, Put, Rewrite
from minicloud.kv.history import plans
from minicloud.web.routes import apply
from tests.support.audit_files import lines_in
from tests.support.world import RealWorld, new_cluster
from tests.unit.web.credentials import TOKEN, new_token
from tests.unit.web.merging import actions, post, post_behind
from tests.unit.web.undoing import counts, state, undo

pytestmark = pytest.mark.own_cluster

OWNED = {"p/shop/host": b"db1", "p/shop/old": b"x", "p/shop/sub/old": b"x", "p/blog/size": b"9", "p/blog/": b""}
OTHERS = {"p/motd": b"hello", "p/shop": b"1", "p/shop2/old": b"x", "q/shop/old": b"x"}

MERGE = "/apply?merge&prefix=p/"
BODY = {"values": {"shop/host": "db2", "blog/size": "9"}, "folders": ["shop/", "blog/"]}
APPLIED = OTHERS | {"p/shop/host": b"db2", "p/blog/size": b"9"}


def fill(world):
    world.apply(Rewrite(tuple(Edit(key, 0, value) for key, value in (OWNED | OTHERS).items())))
    return world


@pytest.fixture
def world(world):
    return fill(world)


@pytest.mark.medium(but_first=1)
@pytest.mark.parametrize("step_keys", [1, 2, 300])
def test_only_the_permanent_keys_of_the_folders_are_deleted_in_one_revision(world, monkeypatch, step_keys):
    monkeypatch.setattr(plans, "STEP_KEYS", step_keys)
    world.apply(Put("p/shop/alive", b"1", ttl_ms=600_000))
    before, revision = state(world), world.revision()
    shown = post(world, f"{MERGE}&dry_run", BODY, node="follower")
    deleted = dict.fromkeys(["p/blog/", "p/shop/old", "p/shop/sub/old"], "delete")
    assert actions(shown) == deleted | {"p/shop/host": "change"}

    once = {"Idempotency-Key": "deploy"}
    target = f"{MERGE}&if_plan={shown.json['plan']}"
    done = post(world, target, BODY, once, node="follower")
    assert (counts(done), done.json["revisions"]) == ((1, 3), [revision + 1])
    assert state(world) == APPLIED | {"p/shop/alive": b"1"}
    assert post(world, target, BODY, once).json == done.json
    assert post(world, target, BODY | {"folders": ["shop/"]}, once).code == 422
    undo(world, f"revision={revision + 1}")
    assert state(world) == before


@pytest.mark.medium
def test_a_body_may_also_name_keys_inside_and_outside_its_folders(world):
    body = {"values": {"motd": "bye"}, "delete": ["blog/size", "shop"], "folders": ["blog/"]}
    assert counts(post(world, MERGE, body)) == (1, 3)
    assert {"p/blog/", "p/blog/size", "p/shop"}.isdisjoint(state(world))


CHANGES_OF_OWNED_KEYS = [
    Put("p/blog/new", b"theirs"),
    Put("p/blog/size", b"theirs"),
    Delete("p/blog/size"),
]


@pytest.mark.medium(but_first=1)
@pytest.mark.parametrize("meanwhile", CHANGES_OF_OWNED_KEYS)
def test_a_write_between_the_search_and_the_log_leaves_no_mix(world, monkeypatch, meanwhile):
    plan = post(world, f"{MERGE}&dry_run", BODY).json["plan"]
    refused = post_behind(world, monkeypatch, meanwhile, f"{MERGE}&if_plan={plan}", BODY)
    assert (refused.problem, world.value("p/shop/host")) == ("conflict", b"db1")


@pytest.mark.medium
def test_a_key_that_is_added_late_is_noticed_even_if_the_plan_has_no_edits(world, monkeypatch):
    body = {"folders": ["new/"]}
    target = f"{MERGE}&if_plan={post(world, f'{MERGE}&dry_run', body).json['plan']}"
    search = plans.delete_other_keys

    def search_and_add(store, *arguments, **named):
        yield from search(store, *arguments, **named)
        if store.get("p/new/late") is None:
            world.node().propose(Put("p/new/late", b"1"), 1.0)

    monkeypatch.setattr(plans, "delete_other_keys", search_and_add)
    assert post(world, target, body, {"Idempotency-Key": "deploy"}).json["key"] == "p/new/late"


@pytest.mark.medium(but_first=1)
@pytest.mark.parametrize("meanwhile", [*CHANGES_OF_OWNED_KEYS, Put("p/shop/old", b"theirs"), Delete("p/shop/old")])
def test_a_plan_covers_every_permanent_key_of_the_folders(world, meanwhile):
    plan = post(world, f"{MERGE}&dry_run", BODY).json["plan"]
    world.apply(meanwhile)
    assert post(world, f"{MERGE}&if_plan={plan}", BODY).problem == "conflict"
    assert (post(world, MERGE, BODY).code, state(world)) == (200, APPLIED)


@pytest.mark.medium(but_first=1)
@pytest.mark.parametrize("meanwhile", [Put("p/shop2/new", b"1"), Put("p/shop/alive", b"1", ttl_ms=600_000)])
def test_other_keys_and_keys_that_expire_disturb_no_plan(world, monkeypatch, meanwhile):
    plan = post(world, f"{MERGE}&dry_run", BODY).json["plan"]
    world.apply(Put("p/motd", b"later"))
    assert counts(post_behind(world, monkeypatch, meanwhile, f"{MERGE}&if_plan={plan}", BODY)) == (1, 3)
    assert world.value(meanwhile.key) == b"1"


@pytest.mark.medium
def test_bad_folders_are_explained_and_change_nothing(world):
    for target, folders, words in (
        ("/apply?prefix=p/&allow_empty", [], "need ?merge"),
        ("/apply?merge&prefix=", ["p/"], "raw_prefix"),
        (MERGE, "shop/", "expected an array"),
        (MERGE, ["shop"], "'p/shop': its name in folders must end with /"),
        (MERGE, [""], "must end with /"),
        (MERGE, ["a\n/"], "control character"),
        (MERGE, ["shop/", "shop/"], "overlaps"),
        (MERGE, ["shop/sub/", "shop-2/", "shop0/", "shop/"], "'p/shop/sub/': it overlaps with the folder 'p/shop/'"),
    ):
        refused = post(world, target, {"folders": folders})
        assert (refused.code, state(world)) == (400, OWNED | OTHERS), folders
        assert words in refused.json["detail"]


@pytest.mark.medium
def test_the_limits_hold_for_the_sum_of_the_folders(world, monkeypatch):
    monkeypatch.setattr(apply, "MAX_APPLY_KEYS", 4)
    monkeypatch.setattr(apply, "MAX_APPLY_FOLDERS", 2)
    assert "compares at most 4 keys" in post(world, MERGE, BODY).json["detail"]
    assert "at most 2 folders" in post(world, MERGE, {"folders": ["a/", "b/", "c/"]}).json["detail"]
    assert counts(post(world, MERGE, {"folders": ["shop/", "shop2/"]})) == (0, 4)


@pytest.mark.medium
def test_a_long_body_with_folders_is_not_taken_for_one_with_a_repeated_field(world):
    values = {f"many/{number}": "" for number in range(10_001)}
    body = {"values": values, "flags": dict.fromkeys(values, 1), "folders": ["a" * 230_000]}
    assert "The folder" in post(world, MERGE, body).json["detail"]


@pytest.mark.medium(but_first=1)
@pytest.mark.parametrize("target", [MERGE, "/apply?prefix=p/"])
def test_the_refusal_of_a_key_with_a_ttl_says_how_to_make_it_permanent(world, target):
    world.apply(Put("p/shop/host", b"db1", ttl_ms=600_000))
    body = {"values": {"shop/host": "db2"}}
    assert "To make it permanent, put it again without a TTL" in post(world, target, body).json["detail"]
    world.put("p/shop/host", b"db1")
    assert post(world, target, body).code == 200


@pytest.mark.medium
def test_a_token_needs_each_whole_folder_and_the_audit_log_names_a_refused_one(monkeypatch):
    world = fill(RealWorld(new_cluster(), auth_token=TOKEN, auth_reads=True, has_audit_logs=True))
    token = new_token(world, "ci", prefixes=["p/shop/", "p/blog/sub/"], read_prefixes=["p/shop2/"])
    monkeypatch.setattr(apply, "MAX_APPLY_KEYS", 3)  # A refusal must not reveal how many keys a folder has.
    for query in ("", "&dry_run"):
        assert post(world, MERGE + query, {"folders": ["shop/", "blog/"]}, token).code == 403
    assert post(world, MERGE, {"folders": ["shop2/"]}, token).code == 403
    assert counts(post(world, f"{MERGE}&dry_run", {"folders": ["shop2/"]}, token)) == (0, 1)
    assert counts(post(world, MERGE, {"folders": ["shop/"]}, token)) == (0, 3)

    lines = lines_in(world.audit_files("leader"), "access")
    accesses = [(each["action"], each.get("prefix") or each.get("key")) for each in lines]
    assert {("refused", "p/blog/"), ("refused", "p/shop2/"), ("read", "p/shop2/old")} <= set(accesses)
