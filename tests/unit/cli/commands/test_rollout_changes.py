"""The list of changes that ``rollout`` prints for a failed service, against the real routes.

``tests/unit/cli/rollout/test_changes.py`` has the rules that choose the rows.
"""

import re
import shlex

import pytest

from minicloud.client import TwistedClient
from tests.support.document import examples
from tests.unit.cli.commands.rollout_records import CONFIRMED, FAILED, Records, records_in_new_cluster
from tests.unit.cli.in_process import SERVER
from tests.unit.cli.real_routes import ADMIN_TOKEN, simulated_cluster, token_file

pytestmark = pytest.mark.medium

FIRST = 5
"""The revision at which the fixture writes ``shop/pool``."""
BOTH = ["shared/", "shop/"]


@pytest.fixture
def records(network, monkeypatch) -> Records:
    return records_in_new_cluster(network, monkeypatch)


def write(records: Records, values: dict[str, str], **options: object) -> int:
    return records.network.result(records.kv.apply("", values, merge=True, raw_prefix=True, **options)).revision


def value_of(records: Records, key: str) -> bytes:
    return records.network.result(records.kv.item(key)).value


def fail(records: Records, **fields: object) -> None:
    records.now("web1", "failed", **FAILED | CONFIRMED | {"passed_read_revision": FIRST} | fields)


def commands_in(text: str) -> list[list[str]]:
    return [shlex.split(command) for command in re.findall(r": cloudctl (.*)", text)]


@pytest.mark.parametrize("options", [(), ("--wait", "5s")])
def test_the_changes_are_listed_on_stderr_as_in_the_manual(records, network, cloudctl, options) -> None:
    def without_times(text: str) -> list[str]:
        return re.sub(r"\(\d{4}-[^,]*", "(TIME", text).splitlines()

    def put_at(revision: int, author: str, key: str, note: str = "") -> None:
        token = network.result(records.kv.create_token(author, prefixes=BOTH)).secret
        while network.result(records.kv.put("other", "1")).revision < revision - 1:
            pass
        network.result(network.client(SERVER, token=token).put(key, "secret", note=note))

    passed = write(records, {"shared/db/password": "old"})
    put_at(41, "pipeline", "shop/pool", "Enlarge the pool")
    put_at(44, "anna", "shared/db/password")
    fail(records, prefixes=BOTH, passed_read_revision=passed)
    records.now("web1", "current", service="billing", prefixes=["shared/"], **CONFIRMED)
    (example,) = (each for each in examples("docs/rollouts.md") if each.block.mark == "rollout-changes")
    done = cloudctl(*example.block.text.split()[1:], "-o", "json", *options)
    _, *expected = without_times(example.output.text)
    assert without_times(done.err)[-len(expected) :] == expected
    assert (done.status, b"undo" in done.out) == (4, False)


def test_only_a_named_service_that_has_failed_costs_a_read_of_the_history(records, cloudctl, monkeypatch) -> None:
    asked, history_page = [], TwistedClient.history_page

    def counted(client, **options):
        asked.append((options["prefix"], options["keys_only"]))
        return history_page(client, **options)

    monkeypatch.setattr(TwistedClient, "history_page", counted)
    fail(records)
    records.now("web1", "current", service="blog", prefixes=["blog/"], **CONFIRMED)
    assert ("changes" in cloudctl("rollout").err, asked) == (False, [])
    assert "No change was found" in cloudctl("rollout", "blog", "shop").err
    assert asked == [("shop/", True)]


@pytest.mark.parametrize(("prefix", "neighbour"), [("shop/", b"2"), ("shop", b"1"), ("", b"1")])
def test_the_printed_undo_takes_back_the_keys_that_the_service_reads(records, cloudctl, prefix, neighbour) -> None:
    passed = write(records, {"shopping/pool": "1"})
    write(records, {"shop/pool": "bad", "shopping/pool": "2"})
    fail(records, prefixes=[prefix], passed_read_revision=passed)
    (undo,) = commands_in(cloudctl("rollout", "shop").err)
    assert cloudctl(*undo, "--yes").status == 0
    assert (value_of(records, "shop/pool"), value_of(records, "shopping/pool")) == (b"5", neighbour)


def test_a_key_that_has_changed_again_gets_a_command_of_its_own(records, cloudctl) -> None:
    write(records, {"shop/pool": "bad", "shop/new": "1"})
    later = write(records, {"shop/pool": "worse"})
    fail(records)
    done = cloudctl("rollout", "shop")
    restore, undo = commands_in(done.err)
    assert (f"Changed again in revision {later}" in done.err, undo[:3]) == (True, ["undo", "--revision", str(later)])
    assert cloudctl(*restore, "--yes").status == 0
    assert (value_of(records, "shop/pool"), value_of(records, "shop/new")) == (b"5", b"1")


def test_a_value_that_the_history_has_lost_gets_no_command(records, cloudctl) -> None:
    write(records, {"shop/pool": "bad"})
    records.network.result(records.kv.forget("shop/pool"))
    fail(records)
    done = cloudctl("rollout", "shop")
    assert ("has lost the earlier value of shop/pool." in done.err, commands_in(done.err)) == (True, [])


def test_a_delete_that_the_history_has_lost_is_not_passed_over_in_silence(records, cloudctl) -> None:
    write(records, {"shop/color": "red"}, delete=["shop/pool"])
    fail(records)
    assert "shop/color added, shop/pool deleted" in cloudctl("rollout", "shop").err
    records.network.result(records.kv.remove_history_rule("", all=True))
    assert "deleted keys may be missing" in cloudctl("rollout", "shop").err


def test_the_rows_in_the_middle_are_counted_and_a_command_shows_them(records, cloudctl) -> None:
    for number in range(10):
        write(records, {f"shop/{name}{number}": "1" for name in "abcd"})
    fail(records)
    done = cloudctl("rollout", "shop")
    assert re.findall(r"shop/a(\d).* and 1 more|and (2) more changes", done.err) == [
        *((digit, "") for digit in "01234"),
        ("", "2"),
        *((digit, "") for digit in "789"),
    ]
    shown = cloudctl(*commands_in(done.err)[5]).out
    assert (b"shop/a4" in shown, b"shop/a5" in shown) == (False, True)


def test_a_full_page_says_that_older_changes_are_missing(records, cloudctl) -> None:
    write(records, {f"shop/{number}": "1" for number in range(1001)})
    fail(records)
    done = cloudctl("rollout", "shop")
    assert "Older changes under shop/ did not fit. See: cloudctl history --prefix shop/\n" in done.err
    assert " and at least 997 more " in done.err


def test_a_crash_says_how_long_before_it_a_change_came_and_asks_for_a_start(records, cloudctl) -> None:
    (version,) = records.network.result(records.kv.history_page("shop/pool")).versions
    records.crash("web1", revision=FIRST, first_revision=FIRST, began_at=int(version.time.timestamp()) + 120)
    done = cloudctl("rollout", "shop")
    assert "The cause may be none of them" in done.err
    assert re.search(r", (2m 0s|1m 59s) before the crash, ", done.err)
    assert "start the service again" in done.err
    records.now("web2", "current", **CONFIRMED)
    assert "start the service again" not in cloudctl("rollout", "shop").err


@pytest.mark.parametrize("readable", [[], ["shop/"]])
def test_a_prefix_that_the_token_may_not_read_is_named(records, cloudctl, tmp_path, readable) -> None:
    rights = [word for prefix in ("rollout/shop/", *readable) for word in ("--read-prefix", prefix)]
    token = token_file(cloudctl, tmp_path, "pipeline", *rights)
    write(records, {"shop/pool": "bad", "shared/password": "new"})
    fail(records, prefixes=BOTH)
    done = cloudctl("rollout", "shop", "--token-file", token)
    assert re.findall(r"may not read the changes under (\S+)\.", done.err) == sorted({*BOTH} - {*readable})
    assert (done.status, "shop/pool" in done.err, "password" in done.err) == (4, bool(readable), False)


def test_without_a_token_the_list_asks_for_one(network, monkeypatch, cloudctl) -> None:
    simulated_cluster(network, monkeypatch, with_tokens=True, auth_reads=False)
    fail(Records(network, network.client(SERVER, token=ADMIN_TOKEN)))
    monkeypatch.delenv("AUTH_TOKEN")
    done = cloudctl("rollout", "shop")
    assert (done.status, "This token" in done.err) == (4, False)
    assert re.search(r"To see the changes under shop/, .* --token-file FILE", done.err)


def test_a_key_that_has_expired_is_marked_and_can_be_restored(records, network, cloudctl) -> None:
    network.result(records.kv.put("shop/pool", "6", ttl=1))
    network.advance(3)
    fail(records)
    done = cloudctl("rollout", "shop")
    assert "shop/pool set to expire" in done.err
    (undo,) = commands_in(done.err)
    assert (cloudctl(*undo, "--yes").status, value_of(records, "shop/pool")) == (0, b"5")


def test_names_and_notes_cannot_control_the_terminal(records, cloudctl) -> None:
    for value in "12":
        write(records, {"shop/a\u202e": value, "shop/pool": value}, note="\u202e")
    fail(records, prefixes=["shop/", "shop/a\u202e"])
    records.now("web1", "current", service="b\u202e", **CONFIRMED)
    done = cloudctl("rollout", "shop")
    assert ("affects b\\u202e" in done.err, "\u202e" in done.err) == (True, False)
