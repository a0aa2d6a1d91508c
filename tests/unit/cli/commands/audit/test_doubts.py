"""In doubt, an answer says that a reader may have seen more, and that a token has lasted longer."""

import pytest

from tests.support.audit_archives import DAY, KEY, ClusterFiles, at, column, has_note, seen


@pytest.fixture
def node(lone):
    return lone.nodes[0]


def periods(answer):
    return column(answer["tokens"][1:], "token", "from", "to")


# Values


def test_the_latest_watch_and_the_highest_revision_count_in_any_order(lone, node, ask):
    first, second = lone.put(1, KEY), lone.put(200, KEY)
    for minute in (190, 5):
        node.access(minute, "watcher", prefix="shop/")
    for minute, revision in ((201, second), (202, first)):
        node.access(minute, "of a stale node", key=KEY, revision=revision)
    for revision in (first, second, first):
        node.access(203, "in the middle", prefix="shop/", revision=revision)
    assert set(seen(ask(key=KEY)).values()) == {second}


def test_the_highest_revision_counts_although_its_put_is_missing(lone, node, ask):
    lone.put(1, KEY)
    node.gap(3, 5, 20)
    for revision in (17, 12):
        node.access(4, "bob", key=KEY, revision=revision)
    assert seen(ask(key=KEY)) == {"bob": 17}


def test_a_watch_after_a_revocation_is_not_limited_by_it(lone, node, ask):
    lone.token(1, "bob")
    lone.put(2, KEY)
    lone.revoke(3, "bob")
    newer = lone.put(4, KEY)
    node.access(5, "bob", prefix="shop/")
    assert seen(ask(key=KEY)) == {"bob": newer}


@pytest.mark.parametrize("doubt", ["a gap", "a restore"])
def test_a_revocation_ends_no_watch_if_the_right_may_have_come_back(lone, node, ask, doubt):
    lone.token(1, "bob")
    lone.put(2, KEY)
    node.access(3, "bob", prefix="shop/")
    revoked = lone.revoke(4, "bob")
    if doubt == "a gap":
        node.gap(5, revoked + 1, revoked + 2)
    else:
        image = lone.image()
        lone.put(5, "other")
        lone.put_back(image)
    newer = lone.put(6, KEY)
    assert seen(ask(key=KEY)) == {"bob": newer}


def test_a_watch_may_have_seen_a_value_whose_clock_went_back(lone, node, ask):
    for minute in (1, 500, 600):
        lone.put(minute, KEY)
    newest = lone.put(10, KEY)
    lone.put(700, KEY)
    node.access(5, "bob", prefix="shop/")
    assert seen(ask(key=KEY)) == {"bob": newest}


def test_a_line_without_a_time_is_of_any_period(lone, node, ask):
    node.write("changes", {"revision": 9, "time": None, "by": "ann", "action": "put", "key": KEY})
    node.write("access", {"time": None, "by": "bob", "action": "read", "key": KEY}, now=at(1))
    answer = ask(key=KEY, since=DAY, until=2 * DAY)
    assert (column(answer["changes"], "revision"), seen(answer)) == ([9], {"bob": 9})


# Tokens


def test_an_edit_without_its_creation_has_no_beginning_and_no_end(lone, ask):
    lone.token(5, "bob", action="token_edit", ttl_ms=60_000)
    assert periods(ask(key=KEY)) == [("bob", None, None)]


def test_a_rotation_extends_the_ttl_and_a_new_token_has_its_own(lone, ask):
    lone.token(1, "bob", ttl_ms=120_000)
    lone.token(2, "bob", action="token_rotate", ttl_ms=600_000)
    lone.token(3, "bob")
    assert periods(ask(key=KEY)) == [("bob", at(1), at(3)), ("bob", at(3), None)]


def test_a_restore_revives_a_token_if_no_change_of_it_follows_or_if_one_does(lone, ask):
    for name in ("edited", "idle"):
        lone.token(1, name)
    image = lone.image()
    for name in ("edited", "idle"):
        lone.revoke(5, name)
    lone.put_back(image)
    lone.put(20, KEY, step=1)
    lone.token(30, "edited", "bank/", action="token_edit", step=1)
    assert periods(ask(key=KEY, since=10)) == [("edited", at(5), at(30)), ("idle", at(5), None)]


def test_a_cluster_that_has_run_beside_another_ends_none_of_its_tokens(lone, archive, ask):
    lone.token(1, "bob")
    ClusterFiles(archive, ["n1"], cluster="c2", minute=5)
    lone.nodes[0].restart()
    lone.put(9, KEY)
    assert periods(ask(key=KEY)) == [("bob", at(1), None)]


def test_later_missing_changes_cast_doubt_on_a_persons_secrets(lone, node, ask):
    revision = lone.put(10, KEY)
    node.gap(20, revision + 1, 50)
    assert has_note(ask(by="ann", until=5), "older tokens") and not has_note(ask(key=KEY, until=5), "older tokens")


# Changes and members


def test_a_damaged_last_change_is_missing(lone, node, ask):
    revision = lone.put(1, KEY)
    with node.file("changes").open("ab") as file:
        file.write(b"damaged\n")
    assert ask(since=5)["missing"] == [f"No node has the changes of the revision {revision}, after {at(0)}."]


def test_the_first_lines_of_the_first_revision_are_missed(lone, ask):
    lone.rotate()[0].unlink()
    lone.change(0, "(cluster)", "member_add", member="n2", step=0)
    assert "of the revision 1," in ask()["missing"][0]


def test_a_change_of_a_member_does_not_move_its_beginning(lone, ask):
    lone.change(10, "ann", "member_add", member="n2")
    lone.change(20, "ann", "member_change", member="n2")
    assert ask(since=11, until=12)["missing"] == ["There are no files of the member n2."]


def test_a_member_that_was_replaced_is_still_a_member(lone, ask):
    lone.change(10, "ann", "member_add", member="n2")
    lone.change(20, "ann", "member_change", member="n2", new_folder=True, old_folder="old")
    assert ask(since=30)["missing"] == ["There are no files of the member n2."]
