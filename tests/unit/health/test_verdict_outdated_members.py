"""The verdicts on nodes whose data folder lacks changes of members."""

import pytest

from minicloud.health import Observed, judge


def leaderless(name, **fields):
    status = {"node_id": name, "state": "Candidate", "cluster_id": "c", "failed_links": {}, **fields}
    return Observed(name, "Voter", status, responds=True)


@pytest.mark.parametrize(
    ("code", "title"), [("unknown_members", "Unconfirmed member"), ("awaiting_members", "Waiting for known members")]
)
def test_a_node_that_has_missed_members_leads_neither_to_recover_nor_to_stopping_them(code, title):
    returning = leaderless("n3", problem="n1 is new.", problem_code=code, refused_ids=["n1"])
    verdict = judge([returning, *(Observed(name, "Voter", None, responds=False) for name in ("n1", "n2"))])
    assert (verdict.title, verdict.text) == (title, "n3 says: n1 is new.")
    (quorum,) = verdict.also
    assert (quorum.code, quorum.guide) == ("no_quorum", verdict.guide)
    assert "recover" not in verdict.next_step + quorum.next_step


def test_a_paused_only_voter_has_a_verdict_of_its_own():
    verdict = judge([leaderless("n1", problem="It pauses.", problem_code="maybe_copy")])
    assert (verdict.code, verdict.level) == ("maybe_copy", "bad")
    assert "suspended" not in [each.code for each in verdict.also]


NEWER = {"configuration_index": 9, "unlinked_ids": ["n2", "n3"]}


@pytest.mark.parametrize(
    ("fields", "is_advised"),
    [
        ({}, True),
        ({"state": "Leader", "leader_id": "n4"}, True),
        ({"last_contact_ms": 100}, False),
        ({"configuration_index": 5}, False),
        ({"unlinked_ids": ["n2"]}, False),
        ({"cluster_id": "other"}, False),
    ],
)
def test_a_join_url_is_advised_only_for_an_outdated_node_that_stays_unreachable(fields, is_advised):
    second = leaderless("n2", leader_id=fields.get("leader_id"))
    verdict = judge([second, leaderless("n3", configuration_index=5), leaderless("n4", **NEWER | fields)])
    steps = " ".join(each.next_step for each in (verdict, *verdict.also))
    assert ("add n4 to the join_url of n3" in steps) == is_advised
