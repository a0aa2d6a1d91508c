"""The verdicts on open nodes, refused watches and expiring tokens, from made-up documents."""

import pytest

from minicloud.health import Observed, judge, judge_one_node, leader_without_keys, restart_risks


def cluster(*statuses):
    """Return the voters n1, n2 and so on, with these fields in their statuses. n1 leads."""
    nodes = []
    for number, fields in enumerate(statuses, 1):
        status = {"state": "Leader" if number == 1 else "Follower", "leader_id": "n1", "failed_links": {}}
        nodes.append(Observed(f"n{number}", "Voter", status | fields, responds=True))
    return nodes


@pytest.mark.parametrize(
    ("statuses", "code", "text"),
    [
        (({"auth_reads": True}, {}, {"auth_reads": False}), "open_reads", "all keys on n3 without"),
        (({}, {}, {"audit_problem": "access.jsonl: Full"}), "audit_unwritable", "n3: access.jsonl: Full."),
        (({}, *[{"jwt_problems": {"a": "status 503"}}] * 2), "issuer_keys", "n3 cannot get the keys of a: status 503."),
        (({"jwt_issuers": {"a": "kv"}}, {}, {"jwt_issuers": {}}), "different_issuers", "lacks a on n3."),
        (({"jwt_issuers": {"a": "kv"}}, {}, {"jwt_issuers": {"a": "x"}}), "different_issuers", "'x' on n3"),
        (({}, {"watch_refused_seconds_ago": 0}, {}), "watches_refused", ", n2 had no room"),
        (({"expiring_tokens": 2}, {}, {}), "token_expires", "2 tokens of applications expire"),
    ],
)
def test_a_warning_changes_neither_the_code_nor_the_risks_nor_the_troubles(statuses, code, text):
    nodes = cluster(*statuses)
    verdict = judge(nodes)
    assert (verdict.code, verdict.level, verdict.title) == ("healthy", "ok", "Healthy, with warnings")
    (warning,) = verdict.also
    assert warning.code == code
    assert text in warning.text
    assert restart_risks(nodes) == judge_one_node(nodes) == []


@pytest.mark.parametrize(
    "statuses",
    [
        [{"auth_reads": True, "has_auth_token": True}] * 3,
        [{"auth_reads": False, "has_auth_token": False}] * 3,
        [{"auth_reads": True}, {}, {"auth_reads": None}],
        [{"auth_reads": False}, {}, {}],
        [{"jwt_issuers": {"a": "kv"}}, {"jwt_issuers": {"a": "kv"}}, {}],
        [{"watch_refused_seconds_ago": 300}, {}, {}],
        [{}, {"expiring_tokens": 1}, {}],
    ],
)
def test_equal_unknown_and_outdated_facts_give_no_warning(statuses):
    assert judge(cluster(*statuses)).title == "Healthy"


HAS_KEYS = {"jwt_issuers": {"a": "kv"}, "jwt_problems": {"a": "status 503"}, "issuers_without_keys": []}
HAS_NO_KEY = HAS_KEYS | {"issuers_without_keys": ["a"]}


def test_a_node_without_any_key_is_told_from_one_with_its_last_keys():
    nodes = cluster(HAS_KEYS, HAS_NO_KEY, HAS_NO_KEY | {"jwt_problems": {}})
    verdict = judge(nodes)
    assert (verdict.code, leader_without_keys(nodes)) == ("healthy", [])
    assert verdict.also[0].text == (
        "n1 cannot get the keys of a: status 503. The last keys still work there, but JWTs with a new key fail. "
        "n2 cannot get the keys of a: status 503. Without any key, all JWTs of that issuer fail there. "
        "n3 cannot get the keys of a: the first fetch has not ended. Without any key, all JWTs of that issuer fail there."
    )


@pytest.mark.parametrize(
    ("third", "step"),
    [
        (HAS_KEYS, "cloudctl transfer n3"),
        ({"jwt_issuers": {"a": "kv"}}, "cloudctl transfer n3"),
        (HAS_NO_KEY, "would not help"),
        ({"jwt_issuers": {"other": "kv"}}, "would not help"),
    ],
)
def test_a_leader_without_keys_is_told_to_transfer_to_a_voter_that_has_some(third, step):
    nodes = cluster(HAS_NO_KEY, HAS_NO_KEY, third)
    verdict = judge(nodes)
    assert (verdict.code, "all writes with those JWTs fail" in verdict.text) == ("leader_without_keys", True)
    assert step in verdict.next_step
    assert leader_without_keys(nodes) == [f"{verdict.text} {verdict.next_step}"]


def test_only_ten_tokens_are_named():
    (warning,) = judge(cluster({"expiring_tokens": 12}), {f"t{number}": "1d" for number in range(12)}).also
    assert warning.text.endswith("and 't9' expires in 1d. Run 'cloudctl token list' for 2 more.")


@pytest.mark.parametrize(
    ("complaint", "code"),
    [
        ({"other_token_ids": ["n1", "n3"]}, "other_token"),
        ({"failed_links": {"n1": "wrong_secret", "n3": "wrong_secret"}}, "wrong_secret"),
    ],
)
def test_the_first_node_with_a_token_is_not_told_to_give_it_up(complaint, code):
    tokenless = {"has_auth_token": False}
    verdict = judge(cluster(tokenless, {"has_auth_token": True} | complaint, tokenless))
    assert verdict.code == code
    assert "There is no auth_token on n1, n3, so anybody may write there." in verdict.text
    assert verdict.next_step.startswith("Give n1, n3 the auth_token")


def test_a_node_is_told_to_take_the_token_of_the_others():
    others = {"has_auth_token": True}
    verdict = judge(cluster(others, {"has_auth_token": True, "other_token_ids": ["n1", "n3"]}, others))
    assert verdict.next_step.startswith("Give n2 the auth_token")


def test_a_node_without_a_token_does_not_hide_an_older_node_whose_token_differs():
    verdict = judge(cluster({"has_auth_token": True, "other_token_ids": ["n2", "n3"]}, {"has_auth_token": False}, {}))
    assert verdict.text.startswith("There is no auth_token on n2, so")
    assert verdict.text.endswith("n3 has no auth_token in common with n1.")
