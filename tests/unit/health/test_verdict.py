"""The verdict on a cluster, from made-up documents. tests/cluster/test_verdicts.py breaks real clusters."""

import ast
from typing import Any, get_type_hints

import pytest
from attrs import evolve

from minicloud.common.status import RaftStatusDocument
from minicloud.common.tls.refusals import CertificateRefusal
from minicloud.health import GUIDES, Observed, ReportedStatus, judge, judge_without_status, restart_risks
from tests.support.leader_changes import record
from tests.support.processes import TOP

GIB, DAY_S = 2**30, 86400

CURRENT = {"term": 2, "leader_id": "n1", "last_contact_ms": 10, "uptime_seconds": 99.0, "version": "0.30.0"}
CURRENT |= {"format": 8, "cluster_id": "c", "failed_links": {}, "commit_index": 9000, "applied_index": 9000}
LEADERLESS = {"state": "Candidate", "leader_id": None}


def node(name: str, base: dict[str, Any] = CURRENT, **changes: Any) -> Observed:
    """Return a voter as its leader n1 sees it."""
    status = base | {"node_id": name, "state": "Leader" if name == "n1" else "Follower"} | changes
    return Observed(name, "Voter", status, responds=True, healthy=True)


def silent(name: str, healthy: bool | None = False) -> Observed:
    return Observed(name, "Voter", None, responds=False, healthy=healthy)


def codes(*nodes: Observed) -> list[str]:
    verdict = judge(nodes)
    return [each.code for each in (verdict, *verdict.also)]


@pytest.mark.parametrize(
    ("voters", "down", "code", "survives"),
    [
        (1, 0, "healthy", "Survives no failure"),
        (2, 0, "at_risk", "Survives no failure"),
        (2, 1, "no_quorum", ""),
        (3, 0, "healthy", "Survives 1 failure"),
        (3, 1, "at_risk", "Survives no further failure"),
        (3, 2, "no_quorum", ""),
        (4, 2, "no_quorum", ""),
        (5, 0, "healthy", "Survives 2 failures"),
        (5, 1, "degraded", "Survives 1 further failure"),
        (5, 2, "at_risk", "Survives no further failure"),
    ],
)
def test_the_verdict_counts_the_voters(voters: int, down: int, code: str, survives: str) -> None:
    names = [f"n{number}" for number in range(1, voters + 1)]
    up, gone = names[: voters - down], names[voters - down :]
    verdict = judge([*map(node, up), *map(silent, gone)])
    assert (verdict.code, verdict.survives, verdict.also) == (code, survives, ())
    assert verdict.down == tuple(gone)
    assert all(name in verdict.next_step for name in gone)


def test_removing_a_member_is_advised_only_if_it_is_silent_and_the_cluster_has_a_quorum() -> None:
    up = [node("n1"), node("n2")]
    assert "gone for good, run cloudctl remove n3," in judge([*up, silent("n3")]).next_step
    assert "cloudctl remove NODE_ID," in judge([*up, node("n3"), silent("n4"), silent("n5")]).next_step
    assert "remove" not in judge([*up, evolve(node("n3"), healthy=False)]).next_step
    assert "remove" not in judge([*up, silent("n3"), silent("n4")]).next_step


def test_a_learner_that_is_down_costs_no_tolerance_but_is_not_healthy() -> None:
    verdict = judge([node("n1"), node("n2"), node("n3"), evolve(silent("n4"), suffrage="Learner")])
    assert (verdict.code, verdict.survives) == ("degraded", "Survives 1 failure")


@pytest.mark.parametrize(("voters", "down"), [(2, 0), (3, 1), (4, 1), (5, 2)])
def test_a_learner_that_is_down_does_not_hide_a_risk(voters: int, down: int) -> None:
    members = [(node if number <= voters - down else silent)(f"n{number}") for number in range(1, voters + 1)]
    verdict = judge([*members, evolve(silent("n9"), suffrage="Learner")])
    assert judge(members).code == verdict.code == "at_risk"
    assert "n9" in verdict.text
    assert ("third voter" in verdict.next_step) == (voters == 2)


@pytest.mark.parametrize("kind", ["leases", "lock_waiters"])
def test_the_verdict_names_the_token_that_holds_most_of_a_capacity(kind: str) -> None:
    roomy = {"used": 79, "limit": 100, "owner": None, "owner_used": None}
    assert codes(node("n1", places={kind: roomy})) == ["healthy"]
    verdict = judge([node("n1", places={kind: {"used": 80, "limit": 100, "owner": "leaky", "owner_used": 75}})])
    assert verdict.code == "crowded" and "The token leaky has 75" in verdict.text
    assert ("lease revoke --owner leaky" in verdict.next_step) == (kind == "leases")


def test_the_advice_for_a_full_store_names_du() -> None:
    assert "'cloudctl du'" in judge([node("n1", store_bytes=80, max_store_bytes=100)]).next_step


def test_a_disk_with_little_room_for_the_next_snapshot_is_nearly_full() -> None:
    disk = {"disk_free_bytes": 4 * GIB, "disk_total_bytes": 10 * GIB}
    assert [codes(node("n1", store_bytes=size * GIB, **disk)) for size in (2, 3)] == [["healthy"], ["disk_full"]]


def test_causes_come_before_effects_and_outages_before_warnings() -> None:
    first = node(
        "n1",
        failed_links={"n4": "wrong_secret", "n5": "wrong_instance"},
        store_bytes=80,
        max_store_bytes=100,
        lag_entries={"n2": 5001},
        certificate_expires_in_seconds=29 * DAY_S,
    )
    others = node("n2", disk_free_bytes=GIB, disk_total_bytes=20 * GIB), node("n3", version="0.4.0", cluster_id="d")
    assert codes(first, *others, silent("n4"), silent("n5")) == [
        "two_clusters",
        "wrong_secret",
        "wrong_data_folder",
        "disk_full",
        "at_risk",
        "store_full",
        "lagging",
        "certificate_expires",
        "mixed_versions",
    ]
    warned = node("n1", other_clusters={"d": "There is another cluster."}, refused_ids=["n2"])
    assert codes(warned, silent("n2"), silent("n3")) == ["no_quorum", "two_clusters", "wrong_data_folder"]


@pytest.mark.parametrize(
    ("changes", "code", "level"),
    [
        ({"store_bytes": 79, "max_store_bytes": 100}, "healthy", "ok"),
        ({"disk_free_bytes": 50 * GIB, "disk_total_bytes": 1000 * GIB}, "healthy", "ok"),
        (
            {"disk_free_bytes": 50 * GIB, "disk_total_bytes": 1000 * GIB, "data_dir_bytes": 30 * GIB},
            "disk_full",
            "warn",
        ),
        ({"disk_free_bytes": GIB // 2, "disk_total_bytes": GIB}, "healthy", "ok"),
        ({"disk_free_bytes": 0, "disk_total_bytes": GIB}, "disk_full", "warn"),
        ({"applied_index": 4000}, "healthy", "ok"),
        ({"applied_index": 3999}, "lagging", "warn"),
        ({"certificate_expires_in_seconds": 30 * DAY_S}, "healthy", "ok"),
        ({"certificate_expires_in_seconds": 7 * DAY_S, "certificate_renew_in_seconds": 4 * DAY_S}, "healthy", "ok"),
        ({"certificate_expires_in_seconds": DAY_S, "certificate_renew_in_seconds": -1}, "certificate_expires", "warn"),
        ({"certificate_expires_in_seconds": 0}, "certificate_expires", "bad"),
        ({"failed_links": {"n3": "tls"}}, "wrong_certificate", "bad"),
        ({"failed_links": {"n3": "wrong_certificate"}}, "wrong_certificate", "bad"),
        ({"problem": "Not trusted.", "problem_code": "cannot_join"}, "no_cluster", "bad"),
        ({"certificate_flaws": ["It does not name 10.0.0.7."]}, "wrong_certificate", "warn"),
        ({"refused_files": []}, "healthy", "ok"),
        ({"refused_files": ["auth_token_file"]}, "refused_file", "warn"),
        ({"problem": "Full.", "problem_code": "disk_full"}, "disk_full", "bad"),
        ({"problem": "A copy.", "problem_code": "copy"}, "wrong_data_folder", "bad"),
        ({"problem": "Two.", "problem_code": "two_clusters"}, "two_clusters", "bad"),
        ({"problem": "No route.", "problem_code": "leader_unreachable"}, "cannot_forward", "warn"),
        ({"problem": "Something new.", "problem_code": "of_a_later_version"}, "suspended", "bad"),
        ({"problem": "Denied.", "problem_code": "folder_unreachable"}, "folder_unreachable", "bad"),
        ({"keeps_history": False}, "healthy", "ok"),
        ({"history_cut_seconds_ago": 3599}, "history_cut", "warn"),
        ({"history_cut_seconds_ago": 3600}, "healthy", "ok"),
        ({"state": "Removed"}, "not_a_member", "bad"),
    ],
)
def test_a_single_node_is_judged_by_its_status(changes: dict[str, Any], code: str, level: str) -> None:
    verdict = judge([node("n1", **changes)])
    assert (verdict.code, verdict.level) == (code, level)


def test_a_member_whose_certificate_is_refused_is_more_than_unknown() -> None:
    moved = evolve(
        silent("n3", healthy=True), certificate_refusal="its TLS certificate is not valid for this host name"
    )
    verdict = judge([node("n1"), node("n2"), moved])
    assert (verdict.code, verdict.level) == ("wrong_certificate", "warn")
    assert verdict.text == "n3 cannot be asked: its TLS certificate is not valid for this host name."


def test_the_odd_one_out_is_blamed_for_a_wrong_secret() -> None:
    odd = node("n2", failed_links={"n1": "wrong_secret", "n3": "wrong_secret"}, **LEADERLESS)
    for first in (node("n1"), node("n1", **LEADERLESS)):
        assert judge([first, odd, node("n3")]).text == "n2 has no secret in common with n1, n3."


def test_a_member_that_is_up_is_not_blamed_for_its_folder() -> None:
    assert codes(node("n1"), node("n2", failed_links={"n3": "wrong_instance"}), node("n3")) == ["healthy"]


def test_a_link_is_broken_if_two_running_voters_both_miss_it() -> None:
    second, third = node("n2", unlinked_ids=["n3"]), node("n3", unlinked_ids=["n2"])
    assert judge([node("n1"), second, third]).text.startswith("n2 and n3 cannot reach each other.")
    assert codes(node("n1"), second, third) == ["broken_link"]
    assert codes(node("n1"), second, node("n3")) == ["healthy"]
    assert codes(node("n1"), second, node("n3", unlinked_ids=["n2"], uptime_seconds=1.0)) == ["healthy"]
    assert codes(node("n1"), second, silent("n3")) == ["at_risk"]
    assert codes(node("n1"), second, node("n4"), evolve(third, suffrage="Learner")) == ["healthy"]


def test_a_step_that_cannot_be_undone_comes_with_a_warning() -> None:
    cut_off = judge([node("n1", **LEADERLESS), silent("n2", None), silent("n3", None)])
    assert "quorum of their own" in cut_off.next_step
    assert cut_off.next_step.endswith("it can lose writes.")
    assert judge([node("n1"), node("n2"), node("n3", version="0.31.0", format=9)]).next_step.startswith("Take a backup")


@pytest.mark.parametrize(
    ("version", "log_format", "step"),
    [
        ("0.29.0", 8, "These versions read each other's data"),
        ("0.30.1", 8, "These versions read each other's data"),
        ("0.31.0", 8, "These versions read each other's data"),
        ("0.31.0", 9, "may be irreversible"),
        ("0.28.0", 8, "This step is untested"),
        ("0.32.0", 9, "This step is untested"),
    ],
)
def test_mixed_versions_say_whether_the_step_is_tested_and_can_be_undone(version, log_format, step) -> None:
    verdict = judge([node("n1"), node("n2"), node("n3", version=version, format=log_format)])
    assert verdict.code == "mixed_versions"
    assert step in verdict.next_step


@pytest.mark.parametrize(
    ("offsets_s", "wrong"),
    [
        ([DAY_S], []),
        ([0, 100, -70], []),
        ([0, 0, None], []),
        ([2 * DAY_S, 0, 1], ["n1 is 2 days ahead of"]),
        ([0, -240, 0], ["n2 is 4 minutes behind"]),
        ([0, 3 * 3600, None], ["n1 is 3 hours behind", "n2 is 3 hours ahead of"]),
        ([0, 0, 0, 600, 600], ["n4 is 10 minutes ahead of", "n5 is 10 minutes ahead of"]),
    ],
)
def test_a_clock_that_agrees_with_no_majority_is_named(offsets_s, wrong) -> None:
    times = [None if each is None else 1e9 + each for each in offsets_s]
    verdict = judge([node(f"n{number}", unix_time=time) for number, time in enumerate(times, start=1)])
    assert verdict.code == ("wrong_clock" if wrong else "healthy")
    assert not wrong or verdict.text == " ".join(f"The clock of {each} the other members'." for each in wrong)


def test_a_member_that_is_too_old_is_named_ahead_of_the_lost_quorum() -> None:
    verdict = judge([node("n1", failed_links={"n2": "too_old"}, **LEADERLESS), silent("n2"), silent("n3")])
    assert (verdict.code, verdict.level, verdict.also[0].level) == ("too_old", "bad", "bad")
    assert "on n2 is too old" in verdict.text
    assert verdict.next_step == "Stop all nodes, upgrade them, and start them again."


def test_a_displaced_node_is_not_promised_a_rebuild() -> None:
    assert "rebuilds itself" in judge([node("n1", problem="A copy.", problem_code="copy")]).next_step
    assert "another node_id" in judge([node("n1", problem="Taken.", problem_code="displaced")]).next_step


def test_silence_is_never_healthy() -> None:
    assert codes(node("n1"), node("n2"), silent("n3", healthy=True)) == ["unknown"]
    assert codes(node("n1"), node("n2"), Observed("n3", "Voter", None, responds=None)) == ["unknown"]
    assert codes(node("n1"), node("n2"), node("n3", node_id="n2")) == ["unknown"]
    assert codes() == ["no_cluster"]


def test_there_is_nothing_to_do_about_a_member_that_was_not_asked_yet() -> None:
    unasked = Observed("n3", "Voter", None, responds=None, healthy=True)
    assert judge([node("n1"), node("n2"), unasked]).next_step == ""
    assert "advertise_addr" in judge([node("n1"), node("n2"), silent("n3", healthy=True)]).next_step


def test_a_follower_counts_like_the_leader_unless_it_is_http_that_fails() -> None:
    assert codes(node("n1"), node("n2"), silent("n3", healthy=None)) == ["at_risk"]
    cut_off = evolve(node("n3", last_contact_ms=60_000, **LEADERLESS), healthy=None)
    assert codes(node("n1"), node("n2"), cut_off) == ["at_risk"]
    assert codes(silent("n1", healthy=True), node("n2"), silent("n3", healthy=None)) == ["unknown"]
    assert codes(silent("n1"), node("n2"), silent("n3", healthy=None)) == ["no_quorum"]


def test_an_election_that_does_not_end_is_a_lost_quorum() -> None:
    for contact_ms, title in ((300, "Electing a leader"), (60_000, "Quorum lost")):
        two = [node(name, last_contact_ms=contact_ms, **LEADERLESS) for name in ("n1", "n2")]
        assert judge([*two, silent("n3", healthy=None)]).title == title
    unasked = [Observed(name, "Voter", None, responds=None) for name in ("n2", "n3")]
    assert judge([node("n1", **LEADERLESS), *unasked]).title == "No leader"


@pytest.mark.parametrize(
    "value",
    [None, True, -1, 10**400, float("nan"), "x", "\ud800", [[]], {"n1": []}, {"leases": {"\ud800": 1}}],
    ids=lambda value: type(value).__name__,
)
def test_a_field_of_any_type_gives_a_verdict(value: object) -> None:
    fields = set(RaftStatusDocument.__struct_fields__)
    for changes in (dict.fromkeys(fields - {"node_id"}, value), *({name: value} for name in fields)):
        assert judge([node("n1", **changes), node("n2", **changes), node("n3")]).code in GUIDES


def test_a_field_of_another_type_is_unknown_and_spoils_no_other() -> None:
    status = node("n1", term="2", store_bytes=True, refused_ids=[1], disk_free_bytes=2**70, max_store_bytes=9).status
    assert (status.term, status.store_bytes, status.refused_ids, status.disk_free_bytes) == (0, None, [], None)
    assert (status.max_store_bytes, status.state) == (9, "Leader")


def test_the_verdicts_read_only_fields_that_a_node_sends_and_no_default_claims_anything() -> None:
    sent = get_type_hints(RaftStatusDocument)
    for name, kind in get_type_hints(ReportedStatus).items():
        assert kind in (sent[name], sent[name] | None), name
    assert [name for name in ReportedStatus.__struct_fields__ if getattr(silent("n1").status, name)] == []


def test_a_newer_node_may_send_new_fields_and_new_words() -> None:
    change = record("new_sight", stall_kind="new_kind") | {"new_field": 1}
    status = node("n1", leader_changes=[change], problem_code="new_problem", new_field=1).status
    assert ([each.saw for each in status.leader_changes], status.problem_code) == (["new_sight"], "new_problem")


def test_a_new_cluster_that_waits_for_a_node_is_called_waiting() -> None:
    status = {"state": "Learner", "cluster_id": "", "problem": "It waits for 3 empty nodes.", "problem_code": "waiting"}
    verdict = judge([Observed(name, "", status, responds=True) for name in ("n1", "n2")])
    assert (verdict.title, verdict.code, verdict.level) == ("Waiting for other nodes", "suspended", "bad")
    assert verdict.text == "n1 says: It waits for 3 empty nodes. Also affected: n2."


def titles_and_codes() -> set[tuple[str, str]]:
    """Return those of every finding in the source."""
    found = set()
    for path in (TOP / "minicloud" / "health").glob("*.py"):
        for call in ast.walk(ast.parse(path.read_text(encoding="utf-8"))):
            if isinstance(call, ast.Call) and ast.unparse(call.func) == "Verdict":
                code, _level, title = map(ast.literal_eval, call.args[:3])
                found.add((title, code))
    return found


def test_the_runbook_leads_from_the_title_of_each_verdict_to_its_section() -> None:
    runbook = (TOP / "docs" / "operations.md").read_text(encoding="utf-8")
    table = runbook.partition("\n## Verdicts\n")[2].partition("\n## ")[0]
    rows = [line[2:-2].split(" | ") for line in table.splitlines() if line.count(" | ") == 2]
    assert {code for _title, code in titles_and_codes()} == set(GUIDES)
    for title, code in titles_and_codes():
        (row,) = [row for row in rows if title in row[0].split("; ")]
        link = GUIDES[code].removeprefix("docs/").removeprefix("operations.md")
        assert row[1] == f"`{code}`", title
        assert link in ("", "#troubleshooting") or f"({link})" in row[2], title


def test_members_without_a_token_in_common_are_not_healthy() -> None:
    nodes = [
        node("n1", other_token_ids=["n3"]),
        node("n2", other_token_ids=["n3"]),
        node("n3", other_token_ids=["n1", "n2"]),
    ]
    verdict = judge(nodes)
    assert (verdict.code, verdict.level) == ("other_token", "warn")
    assert verdict.text.startswith("n3 has no auth_token in common with n1, n2.")


EXPIRED = "its TLS certificate has expired on 2021-01-01 00:00 UTC"


def test_if_all_certificates_have_expired_the_verdict_says_how_to_renew_them() -> None:
    verdict = judge_without_status(
        dict.fromkeys(("https://a", "https://b"), CertificateRefusal(EXPIRED, "certificate"))
    )
    assert verdict.code == "certificate_expires"
    assert "init --renew" in verdict.next_step
    assert judge_without_status({"https://a": CertificateRefusal("it is not trusted")}).code == "wrong_certificate"
    assert judge_without_status({}).code == "no_response"


def test_links_that_fail_for_expired_certificates_lead_to_a_renewal() -> None:
    expired = LEADERLESS | {"certificate_expires_in_seconds": -5, "failed_links": {"n3": "tls"}}
    verdict = judge([node("n1", **expired), node("n2", **expired), node("n3", **LEADERLESS)])
    assert "init --renew" in verdict.next_step


@pytest.mark.parametrize(
    "trouble",
    [
        {"certificate_expires_in_seconds": 20 * DAY_S},
        {"certificate_expires_in_seconds": -5},
        LEADERLESS | {"certificate_expires_in_seconds": -5, "failed_links": {"n3": "tls"}},
    ],
)
@pytest.mark.parametrize(("ca_renew_s", "step"), [(-1, "Change the CA"), (DAY_S, "Renew"), (None, "Renew")])
def test_an_expiring_ca_must_be_changed_and_not_renewed(trouble: dict, ca_renew_s: int | None, step: str) -> None:
    verdict = judge([node("n1", **trouble, ca_renew_in_seconds=ca_renew_s)])
    assert verdict.next_step.startswith(step)


def test_an_expired_ca_that_keeps_cloudctl_out_must_be_changed() -> None:
    assert judge_without_status({"https://a": CertificateRefusal(EXPIRED, "ca")}).next_step.startswith("Change the CA")


def test_the_advice_for_lost_data_saves_the_tokens() -> None:
    verdict = judge([node("n1", problem="Gone.", problem_code="data_lost")])
    assert "backup --stale FILE." in verdict.next_step
    assert "restore a data directory" in verdict.next_step
    assert "restart" not in verdict.next_step


def test_nobody_is_told_to_start_a_node_whose_certificate_was_refused() -> None:
    refused = [evolve(silent(name), certificate_refusal=EXPIRED) for name in ("n2", "n3")]
    verdict = judge([node("n1", **LEADERLESS), *refused])
    assert verdict.code == "no_quorum"
    assert "Start" not in verdict.next_step


def hashed(index: int, keys: str, **changes: Any) -> dict[str, Any]:
    return {"index": index, "id": f"id{index}", "version": "1", "hashes": {"keys": keys, "tokens": "t"}} | changes


def verified(*results: list[dict[str, Any]]) -> list[Observed]:
    return [node(f"n{number}", verifications=each) for number, each in enumerate(results, 1)]


def test_different_data_names_the_groups_and_the_kinds_and_allows_a_restart() -> None:
    nodes = verified([hashed(5, "b")], [hashed(5, "a")], [hashed(5, "a")])
    verdict = judge(nodes)
    assert (verdict.code, verdict.level) == ("different_data", "bad")
    assert verdict.text.endswith("different keys: n2, n3 agree; n1 agrees with no other node.")
    assert "let n1 copy" in verdict.next_step
    assert restart_risks(nodes) == []
    assert "No majority" in judge([*nodes[:2], silent("n3")]).next_step


@pytest.mark.parametrize("hashes", ["ab", "aabb", "aabc"])
def test_nobody_is_told_to_copy_the_data_of_only_half_of_the_voters(hashes: str) -> None:
    verdict = judge(verified(*([hashed(5, keys)] for keys in hashes)))
    assert verdict.code == "different_data"
    assert "No majority" in verdict.next_step


@pytest.mark.parametrize(
    "third",
    [
        {"verifications": [hashed(6, "b")]},
        {"verifications": [hashed(5, "b", id="another")]},
        {"verifications": [hashed(5, "b", version="2")]},
        {"verifications": [hashed(5, "b")], "cluster_id": "another"},
        {"verifications": [hashed(5, "b", hashes={})]},
        {"verifications": [hashed(5, "b") | {"index": "5"}]},
        {"verifications": None},
    ],
)
def test_only_hashes_of_the_same_entry_version_and_cluster_are_compared(third: dict[str, Any]) -> None:
    assert "different_data" not in codes(*verified([hashed(5, "a")], [hashed(5, "a")]), node("n3", **third))


def test_a_difference_stands_until_the_same_nodes_have_been_compared_again() -> None:
    usual = [hashed(5, "a"), hashed(9, "c")]
    assert codes(*verified(usual, usual, [hashed(5, "b")])) == ["different_data"]
    assert codes(*verified(usual, usual, [hashed(5, "b"), hashed(9, "c")])) == ["healthy"]


def test_a_damaged_file_forbids_a_restart_only_until_it_is_replaced() -> None:
    nodes = verified([hashed(5, "a", damaged_files=["log/1.log"])], [], [])
    assert (codes(*nodes), restart_risks(nodes)) == (["healthy"], [])
    nodes[0] = node("n1", damaged_files=["log/1.log"])
    assert (codes(*nodes), restart_risks(nodes)) == (["damaged_file"], ["n1 has a damaged file."])


def test_two_voters_are_sent_to_the_guide_for_adding_a_node() -> None:
    assert judge([node("n1"), node("n2")]).guide == "docs/maintenance.md#add-a-node"


def test_the_advice_on_a_node_without_a_status_names_a_hanging_disk_and_a_pause() -> None:
    verdicts = [
        judge_without_status({}),
        judge([node("n1"), node("n2"), silent("n3")]),
        judge([node("n1"), node("n2"), silent("n3", healthy=True)]),
        judge([node("n1"), silent("n2"), silent("n3")]),
    ]
    assert [each.code for each in verdicts] == ["no_response", "at_risk", "unknown", "no_quorum"]
    assert all("its disk may hang, or it may be paused" in each.next_step for each in verdicts)
