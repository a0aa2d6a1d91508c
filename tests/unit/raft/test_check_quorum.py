"""The patience of a leader that has committed nothing yet."""

import pytest

from minicloud.raft.check_quorum import PATIENT_TIMEOUTS
from minicloud.raft.messages import TimeoutNow, VoteReply
from minicloud.raft.role import Role
from tests.unit.raft.network import ELECTION_TICKS, led


@pytest.mark.parametrize(("receivers", "timeouts"), [("", 1), ("c", 1), ("cd", PATIENT_TIMEOUTS)])
def test_a_new_leader_waits_only_if_the_receiving_voters_would_complete_a_majority(receivers, timeouts) -> None:
    network = led("abcde")
    network.isolate("b")
    leader = network["b"]
    network.step("b", "a", TimeoutNow(leader.current_term))
    for voter in "cd":
        network.step("b", voter, VoteReply(leader.current_term, granted=True))
    for _ in range(timeouts * ELECTION_TICKS):
        assert leader.role is Role.LEADER
        for voter in receivers:
            leader.still_arriving(voter)
        network.tick("b")
    assert leader.role is Role.FOLLOWER
