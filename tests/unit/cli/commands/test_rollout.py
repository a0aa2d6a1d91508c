"""``rollout``, and the remark of ``status``, against the real routes. The tests write the records."""

import json
import sys

import pytest

from tests.support.scripted_servers import Network, document, member, members
from tests.unit.cli.commands.rollout_records import CONFIRMED, CRASHED, FAILED, TYPO, Records, records_in_new_cluster
from tests.unit.cli.in_process import SERVER, Cloudctl
from tests.unit.cli.real_routes import token_file

pytestmark = pytest.mark.medium


@pytest.fixture
def records(network, monkeypatch) -> Records:
    return records_in_new_cluster(network, monkeypatch)


def test_the_table_leads_to_the_typo(records: Records, cloudctl: Cloudctl) -> None:
    records.now("web1", "failed", **FAILED)
    records.now("web2", "on_trial", revision=2, newest_revision=2)
    records.now("web3", "waiting", newest_revision=2, lacks=list("ABCDEFG"), lacks_count=70)
    done = cloudctl("rollout", "shop", "-o", "table")
    assert done.out.decode().splitlines() == [
        "service  instance  state     revision  lacks                      reason",
        "shop     web1      failed    1         POOL                       the program ended with status 1",
        "shop     web2      on trial  2",
        "shop     web3      waiting   1         A, B, C, D, E and 65 more",
    ]
    assert done.status == 4
    assert done.err.startswith("shop: the newest settings have failed on 1 instance. Correct or undo the change.")


@pytest.mark.parametrize("operands", [["shop"], []])
def test_a_wait_passes_but_repeats_each_warning_once(records: Records, cloudctl: Cloudctl, operands: list[str]) -> None:
    for name in ("web1", "web2"):
        records.now(name, "current", warning="'shop/prot' is \x1b[1mmisspelt", **CONFIRMED)
    records.now("web3", "stopped", warning="outdated")
    done = cloudctl("rollout", *operands, "--wait", "5s")
    (warning,) = (line for line in done.err.splitlines() if "Warning" in line)
    assert warning.startswith("cloudctl: Warning: shop: 'shop/prot' is ")
    assert (done.status, "\x1b" in warning) == (0, False)


def test_a_failure_beside_a_success_is_not_blamed_on_the_change(records: Records, cloudctl: Cloudctl) -> None:
    records.now("web1", "failed", **FAILED)
    records.now("web2", "current")
    assert "They have passed on 1. Look at the log of a failed instance" in cloudctl("rollout", "shop").err


def test_a_rollback_that_is_still_on_trial_is_named(records: Records, cloudctl: Cloudctl) -> None:
    records.now("web1", "on_trial", **FAILED)
    done = cloudctl("rollout", "shop")
    assert (done.status, done.out.decode().splitlines()[1].split("\t")[2]) == (4, "rolling back")


def test_a_process_that_is_still_stopping_is_named_and_stays_stopped_for_scripts(records, cloudctl) -> None:
    records.now("web1", "waiting", folder="stopping")
    records.now("web2", "current")
    done = cloudctl("rollout", "shop", "-o", "plain")
    assert (done.status, done.out.decode().splitlines()[1]) == (6, "shop\tweb1\tstopped\t1\t\t")
    assert "may have older settings is still stopping on web1." in done.err
    assert b"stopping" in cloudctl("rollout", "shop", "-o", "table").out
    found = json.loads(cloudctl("rollout", "shop", "-o", "json").out)["services"][0]["instances"][0]
    assert (found["state"], found["is_stopping"]) == ("stopped", True)


def test_a_crash_fails_only_the_named_service(records: Records, cloudctl: Cloudctl) -> None:
    records.now("web1", "stopped", **CRASHED)
    done = cloudctl("rollout", "shop", "-o", "json")
    assert (done.status, json.loads(done.out)["result"]) == (4, "failed")
    assert done.err.startswith("shop: the program has ended with an error, and no instance runs.")
    assert cloudctl("rollout").status == 3
    records.now("web1", "current", service="blog", **CONFIRMED)
    done = cloudctl("rollout")
    assert (done.status, "shop: the program has ended" in done.err) == (0, True)


def test_after_a_crash_a_wait_lasts_until_a_successor_has_passed(records: Records, cloudctl: Cloudctl) -> None:
    records.now("web1", "stopped", **CRASHED)
    assert cloudctl("rollout", "shop", "--wait", "2s").status == 4
    records.later(5, "web2", "current", **CONFIRMED)
    assert cloudctl("rollout", "shop", "--wait", "1m").status == 0


@pytest.mark.parametrize(
    ("arguments", "status"),
    [(("shop",), 6), (("shop", "--expect", "1"), 0), (("shop", "--expect", "2"), 6), ((), 0)],
)
def test_a_lost_instance_is_named_and_holds_up_a_wait_without_expect(records, cloudctl, arguments, status) -> None:
    records.now("web1", "current", newest_id="2:1", **CONFIRMED)
    records.remember("web2")
    done = cloudctl("rollout", *arguments, "--wait", "2s")
    assert (done.status, "The wait has ended" in done.err) == (status, status == 6)
    assert done.out.decode().splitlines()[2] == "shop\tweb2\tlost\t1\t\t"
    assert "web2 (revision 1) is lost" in done.err
    assert ("--forget" in done.err) == ("--expect N" in done.err) == ("--expect" not in arguments)


def test_expect_excuses_only_lost_instances(records: Records, cloudctl: Cloudctl) -> None:
    records.now("web1", "current", **CONFIRMED)
    records.now("web2", "waiting", **CONFIRMED)
    records.remember("web3", revision=0)
    done = cloudctl("rollout", "shop", "--expect", "1", "-o", "json")
    lost = json.loads(done.out)["services"][0]["instances"][2]
    assert (done.status, lost["state"], lost["revision"], lost["may_lack_changes"]) == (6, "lost", None, True)


@pytest.mark.parametrize(
    ("crash", "arguments", "status"),
    [
        ({}, ("shop",), 4),
        ({}, ("shop", "--expect", "1"), 0),
        ({}, ("shop", "--expect", "2"), 4),
        ({"has_successor": True}, ("shop",), 0),
        ({"has_successor": True, "is_repeated": True}, ("shop", "--expect", "1"), 4),
        ({"is_repeated": True}, (), 0),
    ],
)
def test_a_crash_is_named_and_may_fail_a_wait_at_its_end(records, cloudctl, crash, arguments, status) -> None:
    records.now("web1", "current", **CONFIRMED)
    records.crash("web2", **crash)
    done = cloudctl("rollout", *arguments, "--wait", "2s", "-o", "table")
    assert (done.status, "The wait has ended" in done.err) == (status, status == 4)
    assert done.err.count("web2 has crashed with revision 1: the program ended with status 1.") == 1
    assert b"crashed" in done.out


def test_a_lapsed_key_is_named_and_gets_no_undo(records: Records, cloudctl: Cloudctl) -> None:
    lapsed = {"lapsed_keys": ["shop/pool"], "reason": "'shop/pool' now \x1b[1mexpires", "passed_read_revision": 1}
    records.now("web1", "refused", **FAILED | CONFIRMED | lapsed)
    done = cloudctl("rollout", "shop")
    assert "shop: an undo cannot help: 'shop/pool' now " in done.err
    assert (done.status, done.err.count("undo"), "\x1b" in done.err) == (4, 1, False)


def test_scripts_see_a_crashed_instance_as_stopped(records: Records, cloudctl: Cloudctl) -> None:
    records.crash("web1", revision=5, first_revision=3)
    done = cloudctl("rollout", "shop", "-o", "plain")
    assert done.out.decode().splitlines()[1].split("\t")[1:4] == ["web1", "stopped", "5"]
    assert "began with revision 3" in done.err
    (found,) = json.loads(cloudctl("rollout", "shop", "-o", "json").out)["services"][0]["instances"]
    assert (found["state"], found["crash"]["first_revision"]) == ("stopped", 3)
    assert "the service shop has" in cloudctl("status").err


def test_only_a_writer_may_forget_and_only_lost_or_crashed_instances(records, cloudctl, tmp_path) -> None:
    records.now("web1", "current", **CONFIRMED)
    records.now("web3", "stopped", **CRASHED)
    records.remember("web1")
    records.remember("web2")
    records.crash("web3")
    reader = token_file(cloudctl, tmp_path, "reader", "--prefix", "shop/", "--read-prefix", "rollout/shop/")
    writer = token_file(cloudctl, tmp_path, "writer", "--prefix", "rollout/shop/")
    before = records.keys()
    assert cloudctl("rollout", "shop", "--forget", "web2", "--token-file", reader).status == 1
    done = cloudctl("rollout", "shop", "--forget", "web2", "--forget", "web1")
    assert (done.status, "no lost or crashed instance web1" in done.err, records.keys()) == (3, True, before)
    assert cloudctl("rollout", "shop", "--forget", "web2", "--forget", "web3", "--token-file", writer).status == 0
    assert records.keys() == ["instances/web1", "last/instances/web1"]


def test_after_a_failure_a_wait_lasts_until_no_instance_will_be_stopped(records: Records, cloudctl: Cloudctl) -> None:
    records.later(1, "web1", "on_trial", **FAILED)
    records.later(1, "web2", "waiting", **TYPO)
    records.later(2, "web1", "failed", **FAILED)
    records.later(3, "web2", "on_trial", **FAILED)
    records.later(4, "web2", "failed", **FAILED)
    done = cloudctl("rollout", "shop", "--wait", "1m")
    assert (done.status, [row.split("\t")[2] for row in done.out.decode().splitlines()[1:]]) == (4, ["failed"] * 2)
    assert "not over" not in done.err
    assert "The wait has ended" not in done.err


@pytest.mark.thorough(but_first=2)
@pytest.mark.parametrize(
    ("other", "fields", "is_over"),
    [
        ("waiting", TYPO, False),
        ("stopped", {}, True),
        ("on_trial", FAILED, False),
        ("down", FAILED, True),
        ("current", {"newest_revision": 2}, True),
        ("dancing", {}, True),
    ],
)
def test_a_failed_wait_says_if_the_rollout_goes_on_at_its_deadline(records, cloudctl, other, fields, is_over) -> None:
    records.later(1, "web1", "failed", **FAILED)
    records.later(1, "web2", other, **fields)
    done = cloudctl("rollout", "shop", "--wait", "3s")
    assert done.status == 4
    assert ("may still restart 1 instance" not in done.err) == ("The wait has ended" not in done.err) == is_over


@pytest.mark.parametrize(
    ("next_state", "status", "result"),
    [("current", 0, "done"), ("waiting", 6, "pending"), pytest.param(None, 6, "pending", marks=pytest.mark.thorough)],
)
@pytest.mark.parametrize("chosen", ["plain", "json"])
def test_without_a_wait_only_a_confirmation_gives_0(records, cloudctl, chosen, next_state, status, result) -> None:
    records.now("web1", "current")
    if next_state:
        records.later(2, "web1", next_state)
    done = cloudctl("rollout", "shop", "-o", chosen)
    assert (done.status, "The wait has ended" in done.err) == (status, next_state is None)
    if chosen == "json":
        assert json.loads(done.out)["result"] == result
    else:
        assert done.out.decode().splitlines()[1:] == ["shop\tweb1\tcurrent\t1\t\t"]


@pytest.mark.parametrize("arguments", [(), ("shop", "--expect", "3")])
def test_instances_without_a_common_prefix_get_a_warning(records: Records, cloudctl: Cloudctl, arguments) -> None:
    records.now("web1", "current", prefixes=["shop/", "berlin/"], **CONFIRMED)
    records.now("web2", "current", prefixes=["shop/", "staging/"], **CONFIRMED)
    records.now("web3", "stopped", prefixes=["staging/"])
    assert "Warning" not in cloudctl("rollout", *arguments).err
    records.now("web3", "current", prefixes=["staging/"], **CONFIRMED)
    done = cloudctl("rollout", *arguments)
    assert done.status == 0
    assert "no prefix in common: berlin/ + shop/, staging/." in done.err


def test_json_has_the_same_facts(records: Records, cloudctl: Cloudctl) -> None:
    records.now("web1", "failed", **FAILED)
    records.now("web2", "dancing")
    found = json.loads(cloudctl("rollout", "shop", "-o", "json").out)
    (service,) = found["services"]
    assert (found["result"], service["name"], service["result"]) == ("failed", "shop", "failed")
    assert service["instances"][0] == {
        "name": "web1",
        "state": "failed",
        "prefixes": ["shop/"],
        "revision": 1,
        **FAILED,
    }
    assert (service["instances"][1]["state"], service["instances"][1]["revision"]) == ("unknown", None)


@pytest.mark.parametrize(
    ("state", "options", "status", "message"),
    [
        ("current", (), 0, "have passed on 1 of 1 instances that report."),
        ("current", ("--expect", "2"), 6, "have passed on 1 of the 2 expected instances."),
        ("starting", (), 6, "have passed on 0 of 1 instance so far."),
        ("stopped", (), 3, "if it runs with --service shop."),
    ],
)
def test_the_exit_status(records: Records, cloudctl: Cloudctl, state, options, status, message) -> None:
    records.now("web1", state, **CONFIRMED)
    records.now("web1", "failed", service="shop/beta", **FAILED)
    done = cloudctl("rollout", "shop", *options)
    assert done.status == status
    assert done.err.endswith(f"{message}\n")


@pytest.mark.parametrize(
    ("operands", "status", "results"),
    [
        ("web api=2", 0, "done done"),
        ("web=1 api --expect 2", 0, "done done"),
        ("web api=2 --expect 2", 6, "pending done"),
        ("web aip", 3, "done empty"),
        ("aip api=3 web", 6, "empty pending done"),
        ("aip api=3 shop", 4, "empty pending failed"),
        ("api api=3 api", 6, "pending"),
        ("a=b", 3, "empty"),
    ],
)
@pytest.mark.parametrize("options", [(), ("--wait", "1s")], ids=["at once", "wait"])
def test_several_services_are_each_judged_alone(records, cloudctl, options, operands, status, results) -> None:
    for service, name in (("web", "web1"), ("api", "api1"), ("api", "api2")):
        records.now(name, "current", service=service, **CONFIRMED)
    records.crash("web1")
    done = cloudctl("rollout", *operands.split(), *options, "-o", "json")
    found = json.loads(done.out)
    assert (done.status, found["result"]) == (status, {0: "done", 3: "empty", 4: "failed", 6: "pending"}[status])
    assert [each["result"] for each in found["services"]] == results.split()


def test_a_wait_outlasts_the_failure_of_one_service_until_the_others_have_ended(records, cloudctl) -> None:
    records.now("web1", "failed", **FAILED | CONFIRMED)
    records.later(3, "web1", "current", service="blog")
    done = cloudctl("rollout", "shop", "blog", "--wait", "1m", "-o", "json")
    assert [each["result"] for each in json.loads(done.out)["services"]] == ["failed", "done"]
    assert (done.status, "The wait has ended" in done.err) == (4, False)


def test_without_a_wait_only_the_services_that_seem_done_must_confirm(records, cloudctl) -> None:
    records.now("web1", "failed", **FAILED)
    records.now("web1", "current", service="blog")
    records.later(2, "web1", "waiting", service="blog")
    done = cloudctl("rollout", "shop", "blog", "-o", "json")
    assert [each["result"] for each in json.loads(done.out)["services"]] == ["failed", "pending"]
    assert (done.status, "The wait has ended" in done.err) == (4, False)


@pytest.mark.parametrize("word", ["shop=0", "shop=", "shop=-1"])
def test_a_number_of_instances_must_be_positive(network: Network, cloudctl: Cloudctl, word: str) -> None:
    done = cloudctl("rollout", word)
    assert (done.status, "at least 1" in done.err) == (2, True)


@pytest.mark.parametrize("trouble", ["a crash", "a lost instance", None])
def test_a_wait_without_a_name_ends_with_what_it_has_ignored(records, cloudctl, trouble) -> None:
    records.now("web1", "current", service="blog", **CONFIRMED)
    if trouble:
        (records.crash if trouble == "a crash" else records.remember)("web2")
    done = cloudctl("rollout", "--wait", "5s")
    warning = f"ignored {trouble} of shop. To take that into account, name the service, as in: cloudctl rollout shop"
    assert (done.status, warning in done.err.splitlines()[-1], "ignored" in done.err) == (0, *[bool(trouble)] * 2)


def test_text_from_a_record_cannot_control_the_terminal(records: Records, cloudctl: Cloudctl) -> None:
    hostile = {**FAILED, "reason": "\x1b[2J\nx", "lacks": ["\x1b[2J"]}
    records.now("a\u202e", "failed", service="b\u202e", **hostile)
    for done in (cloudctl("rollout"), cloudctl("rollout", "--wait", "1s"), cloudctl("status")):
        assert "\\u202e" in done.err
        assert not {"\x1b", "\u202e"} & set(done.out.decode() + done.err)


def test_without_a_name_it_shows_the_services_that_the_token_may_read(records, cloudctl, tmp_path) -> None:
    assert (done := cloudctl("rollout")).status == 3
    assert "--service NAME" in done.err
    records.now("web1", "current", **CONFIRMED)
    records.now("web1", "failed", service="blog", **FAILED)
    pipeline = token_file(cloudctl, tmp_path, "pipeline", "--prefix", "shop/", "--read-prefix", "rollout/shop/")
    done = cloudctl("rollout", "--token-file", pipeline)
    assert (done.status, done.out.decode().splitlines()[1:]) == (0, ["shop\tweb1\tcurrent\t1\t\t"])
    assert cloudctl("rollout").status == 4


def test_a_token_for_the_records_alone_still_works_but_a_wait_warns(records, cloudctl, tmp_path) -> None:
    narrow = token_file(cloudctl, tmp_path, "narrow", "--read-prefix", "rollout/shop/lock/instances/")
    records.later(1, "web1", "current", **CONFIRMED)
    done = cloudctl("rollout", "shop", "--wait", "1m", "--token-file", narrow)
    assert done.status == 0
    assert done.err.count("misses processes that are still stopping") == 1
    assert cloudctl("rollout", "shop", "--token-file", narrow).status == 0


def test_a_token_without_the_right_gets_an_error_and_no_remark(records, cloudctl, tmp_path) -> None:
    records.now("web1", "down")
    weak = token_file(cloudctl, tmp_path, "weak", "--prefix", "shop/")
    for arguments in ((), ("shop",), ("shop", "--wait", "1h")):
        assert cloudctl("rollout", *arguments, "--token-file", weak).status == 1
    assert "service" not in cloudctl("status", "--token-file", weak).err


def test_a_wait_ignores_what_was_checked_before_it_and_shows_the_progress(records: Records, cloudctl: Cloudctl) -> None:
    records.now("web1", "failed", **FAILED)
    records.remember("web1")
    records.later(1, "web1", "on_trial")
    records.later(2, "web1", "current")
    done = cloudctl("rollout", "shop", "--wait", "1m", "--expect", "1")
    assert done.status == 0
    assert done.err.splitlines() == [
        "shop: 1 unconfirmed",
        "shop: 1 on trial",
        "shop: 1 current",
        "shop: the newest settings have passed on 1 instance.",
    ]


@pytest.mark.parametrize(("service", "status"), [("shop", 6), ("blog", 3)])
def test_a_wait_ends_with_its_time(records: Records, cloudctl: Cloudctl, service: str, status: int) -> None:
    records.now("web1", "current")
    done = cloudctl("rollout", service, "--wait", "2s")
    assert done.status == status
    assert "The wait has ended after 2s." in done.err


@pytest.mark.thorough
def test_a_wait_lasts_through_an_outage(records: Records, network: Network, cloudctl: Cloudctl) -> None:
    node = network.servers.pop(SERVER)
    network.cut(SERVER)
    assert cloudctl("rollout", "shop", "--wait", "1s").status == 5
    network.clock.callLater(3, network.servers.update, {SERVER: node})
    records.later(5, "web1", "current")
    done = cloudctl("rollout", "shop", "--wait", "1m", "--timeout", "1s")
    assert (done.status, done.err.count("the records cannot be read")) == (0, 1)


@pytest.mark.parametrize(
    "arguments",
    [
        ("rollout", "shop/"),
        ("rollout", "--expect", "3"),
        ("rollout", "--forget", "web1"),
        ("rollout", "shop", "blog", "--forget", "web1"),
        ("rollout", "shop=2", "--forget", "web1"),
        ("rollout", "shop", "blog/"),
        ("rollout", "=2"),
        ("rollout", "shop=2", "shop=3"),
        ("rollout", "shop", "--forget", "web1", "--wait", "1m"),
        ("run", "shop/", "--service", "shop/", "--", "python"),
        ("run", "shop/", "--service", "x" * 600, "--", "python"),
        ("run", "shop/", "--service", "shop", "--rolling", "lock", "--", "python"),
        ("run", "shop/", "--stop-signal", "QUIT", "--", "python"),
        ("run", "shop/", "--restart", "--stop-signal", "KILL", "--", "python"),
    ],
)
def test_wrong_usage_is_refused_before_any_request(network: Network, cloudctl: Cloudctl, arguments) -> None:
    done = cloudctl(*[sys.executable if word == "python" else word for word in arguments])
    assert done.status == 2
    assert any(word in done.err.splitlines()[-1] for word in ("service", "--stop-signal"))


def test_status_remarks_on_a_failed_service_and_keeps_its_verdict(records: Records, cloudctl: Cloudctl) -> None:
    records.now("web1", "current")
    before = cloudctl("status")
    records.now("web2", "failed", **FAILED)
    after = cloudctl("status")
    remark = "Note: the service shop has an instance that has failed or is unhealthy. See: cloudctl rollout shop\n"
    assert after.status == before.status
    assert after.err.partition("Verdict")[2] == before.err.partition("Verdict")[2] + remark
    assert f"See: cloudctl rollout shop --server {SERVER}\n" in cloudctl("status", "--server", SERVER).err


def test_status_asks_for_no_services_without_a_leader(network: Network, cloudctl: Cloudctl) -> None:
    network.serve(SERVER, members(member("node1", SERVER)), document({"node_id": "node1", "state": "Candidate"}))
    cloudctl("status")
    assert [seen.uri for seen in network.seen if "/kv" in seen.uri] == []
    assert network.seen


def test_no_restart_is_advised_for_an_instance_that_refuses_the_settings(records: Records, cloudctl: Cloudctl) -> None:
    records.now("old", "current")
    records.now("new", "refused", has_failed=True, reason="'shop/pool': expected int (invalid)")
    done = cloudctl("rollout", "shop")
    assert (done.status, "Correct or undo" in done.err, "restart" in done.err) == (4, True, False)
