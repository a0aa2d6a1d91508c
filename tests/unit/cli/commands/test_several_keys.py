"""``get`` and ``delete`` of several keys, and a delete by prefix among locks."""

import json

import pytest

from minicloud.common.limits import MAX_OPERATIONS
from minicloud.kv.commands import Acquire, Put
from tests.unit.cli.in_process import answer
from tests.unit.web.undoing import state

pytestmark = pytest.mark.medium(but_first=1)


@pytest.fixture
def world(world):
    world.apply(Put("a", b"1"), Put("b", b"two\n"), Put("bin", b"\xff"), Put("db/host", b"db1"))
    return world


def test_get_prints_each_value_with_a_line_end_in_the_given_order(cloudctl, world):
    before = world.revision()
    assert cloudctl("get", "bin", "b", "a", "a").out == b"\xff\ntwo\n\n1\n1\n"
    assert (cloudctl("get", "a").out, world.revision()) == (b"1", before)


def test_get_gives_a_line_of_json_or_a_row_for_each_key(cloudctl, world, terminal):
    cloudctl("get", "a", "bin", "-o", "json", on=terminal)
    assert [json.loads(line)["key"] for line in terminal.getvalue().splitlines()] == ["a", "bin"]
    table = cloudctl("get", "a", "bin", "-o", "table").out.decode()
    assert (table.count("create_revision"), table.count("value_base64")) == (1, 1)


def test_get_reads_all_keys_at_an_earlier_revision(cloudctl, world):
    world.ask("PUT", "/history-rules?prefix=&versions=5")
    world.apply(Put("a", b"old"), Put("b", b"old"))
    then = world.revision()
    world.apply(Put("a", b"new"), Put("b", b"new"))
    assert cloudctl("get", "a", "b", "--at", str(then)).out == b"old\nold\n"


@pytest.mark.parametrize("words", [["get"], ["get", "-o", "json"], ["get", "--stale"], ["delete"]], ids=" ".join)
def test_missing_keys_are_named_and_nothing_is_printed_or_deleted(cloudctl, world, words):
    before = state(world)
    done = cloudctl(*words, "a", "none", "b", "nor")
    assert (done.status, done.out, state(world)) == (3, b"", before)
    assert "'none', 'nor'" in done.err


def test_delete_takes_one_revision(cloudctl, world):
    before = world.revision()
    done = cloudctl("delete", "a", "b", "a", "-o", "json", "-m", "tidy")
    assert json.loads(done.out) == {"revision": before + 1, "deleted": 2}
    assert set(state(world)) == {"bin", "db/host"}


def test_missing_ok_skips_missing_keys_and_one_key_never_needs_it(cloudctl, world):
    assert cloudctl("delete", "none", "a", "--missing-ok").out.startswith(b"1 key deleted")
    assert (cloudctl("delete", "none").status, cloudctl("delete", "none", "--missing-ok").status) == (0, 0)


@pytest.mark.parametrize(("words", "status"), [((), 3), (("--missing-ok",), 1)])
def test_a_folder_among_the_keys_is_not_skipped_in_silence(cloudctl, world, words, status):
    done = cloudctl("delete", "a", "db/", *words)
    assert (done.status, world.value("a")) == (status, b"1")
    assert "delete --prefix db/" in done.err


def test_delete_takes_as_many_of_the_longest_keys_as_a_transaction(cloudctl, world):
    keys = [f"{number:01024}" for number in range(MAX_OPERATIONS + 1)]
    world.fill(keys)
    assert (cloudctl("delete", *keys).status, world.value(keys[0])) == (2, b"v")
    assert (cloudctl("delete", *keys[1:]).status, len(world.node().store)) == (0, 5)


@pytest.mark.parametrize(
    ("words", "status"), [(["--if-revision", "1"], 2), ([""], 2), (["--prefix", "a/"], 2), (["--fence", "job:1"], 4)]
)
def test_several_keys_stay_if_an_option_cannot_hold(cloudctl, world, words, status):
    assert (cloudctl("delete", "a", "b", *words).status, world.value("a")) == (status, b"1")


def test_a_delete_by_prefix_shows_only_what_will_go_and_counts_the_locks(cloudctl, by_hand, world, monkeypatch):
    world.apply(*(Acquire(f"db/a{number}", b"", 60_000, "ticket") for number in range(25)))
    dry_run = cloudctl("delete", "--prefix", "db/", "--dry-run")
    assert (dry_run.out, "25 held locks would stay" in dry_run.err) == (b"db/host\n", True)
    answer(monkeypatch, "y")
    done = by_hand("delete", "--prefix", "db/", "-o", "json")
    assert done.err.startswith("- db/host\n25 held locks will stay.\n") and "Delete 1 key?" in done.err
    assert "25 held locks stayed" in done.err
    assert json.loads(done.out)["kept_locks"] == 25
    again = by_hand("delete", "--prefix", "db/")
    assert (again.status, "Delete" in again.err, len(world.node().store)) == (0, False, 28)
