"""Members, voters and quorums of a configuration."""

from __future__ import annotations

import pytest

from minicloud.raft.configuration import Configuration
from tests.unit.raft.network import learner, voters


def test_members_are_sorted_and_unique() -> None:
    """Thesis, section 4.1."""
    some = voters("cab").with_member(learner("b")).with_member(learner("d"))
    assert [item.node_id for item in some.members] == ["a", "b", "c", "d"]
    assert some.voters == ("a", "c")
    assert some.get("b") == learner("b") and some.get("z") is None
    assert some.without("b").without("z") == voters("ac").with_member(learner("d"))


def test_a_change_of_members_keeps_the_format() -> None:
    some = Configuration(voters("ab").members, format=3)
    assert some.with_member(learner("c")).format == some.without("b").format == 3


def test_only_voters_vote() -> None:
    """Thesis, section 4.2.1."""
    some = voters("ab").with_member(learner("c"))
    assert some.is_voter("a") and not some.is_voter("c") and not some.is_voter("z")
    assert some.has_quorum("ab") and not some.has_quorum("ac")


@pytest.mark.parametrize(("node_ids", "quorum"), [("a", 1), ("ab", 2), ("abc", 2), ("abcd", 3), ("abcde", 3)])
def test_a_quorum_is_more_than_half(node_ids: str, quorum: int) -> None:
    """Paper, section 5.2."""
    some = voters(node_ids)
    assert some.quorum == quorum
    assert some.has_quorum(node_ids[:quorum]) and not some.has_quorum(node_ids[: quorum - 1])


def test_without_voters_there_is_no_majority() -> None:
    """Thesis, section 4.4: a server without a configuration elects no leader and commits nothing."""
    assert not Configuration().has_quorum("abc") and Configuration().quorum_value(lambda _: 9) == 0


@pytest.mark.parametrize(("values", "expected"), [("9", 9), ("19", 1), ("159", 5), ("1259", 2), ("12599", 5)])
def test_the_quorum_value_is_the_highest_that_a_majority_has_reached(values: str, expected: int) -> None:
    """Paper, figure 2: "a majority of matchIndex[i] ≥ N"."""
    reached = {node_id: int(value) for node_id, value in zip("abcde", values, strict=False)}
    assert voters(reached).quorum_value(reached.__getitem__) == expected
