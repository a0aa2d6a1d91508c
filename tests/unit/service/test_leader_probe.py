"""A node checks that the leader answers at its listed HTTP address."""

from types import SimpleNamespace

import pytest
from attrs import evolve
from twisted.internet.task import Clock
from twisted.web.http_headers import Headers

from minicloud.common.tasks import NamedTasks
from minicloud.http.outgoing.sender import ClientResponse, NoResponse, NotSent
from minicloud.node.conditions import Conditions, NodeCondition
from minicloud.node.diagnostics.stalls import Stalls, TimeMeters
from minicloud.raft.configuration import Configuration, Member
from minicloud.service.leader_probe import CHECK_INTERVAL_S, LOOKUP_INTERVAL_S, RECHECK_S, LeaderProbe

LEADER = Member("node1", "a:9011", "a:9001")


class ProbingFollower:
    def __init__(self, answer: str | Exception, stall_s: float = 0.0) -> None:
        self.stall_s = stall_s
        """How long this node stands still during each probe."""
        self.answer = answer
        """The node that answers, or the error."""
        self.asked: list[str] = []
        self.looked_up: list[str] = []
        self.clock = Clock()
        self.node = SimpleNamespace(node_id="node2", leader=LEADER)
        self.node.committed_configuration = Configuration((LEADER,))
        stalls = Stalls(0.5, TimeMeters(), self.clock.seconds)
        stalls.check()
        self.runner = SimpleNamespace(node=self.node, conditions=Conditions(), stalled_s=stalls.total_since)
        self.reach = LeaderProbe(self.runner, self, self.clock, "http", self.looked_up.append)
        self.tasks = NamedTasks()
        self.tasks.begin("reach", self.reach.run)
        self.advance(CHECK_INTERVAL_S)

    async def fetch(self, method, url, headers, **limits) -> ClientResponse:
        assert not headers
        server = url.removesuffix("/livez")
        self.asked.append(server)
        self.clock.rightNow += self.stall_s
        if isinstance(self.answer, Exception):
            raise self.answer
        return ClientResponse(server, 200, Headers({"Minicloud-Node": [self.answer]}), b"OK")

    @property
    def problem(self) -> str:
        return self.runner.conditions.problem(NodeCondition.LEADER_UNREACHABLE)

    def advance(self, seconds: float) -> None:
        self.clock.pump([CHECK_INTERVAL_S] * round(seconds / CHECK_INTERVAL_S))


@pytest.mark.parametrize(
    ("answer", "reason"),
    [("node3", "another node answers there"), (NotSent("connection refused"), "connection refused")],
)
def test_an_unreachable_leader_is_reported_until_it_answers(answer: str | Exception, reason: str) -> None:
    follower = ProbingFollower(answer)
    assert f"node1 at a:9001: {reason}" in follower.problem
    follower.node.leader = evolve(LEADER, node_id="node3")
    assert not follower.problem, "it is about the old leader"
    follower.node.leader = LEADER
    follower.answer = "node1"
    follower.advance(CHECK_INTERVAL_S)
    assert not follower.problem


def test_the_leader_is_not_blamed_for_a_probe_during_a_long_stall_of_this_node() -> None:
    follower = ProbingFollower(NotSent("no connection within 2 s"), stall_s=2.5)
    assert (len(follower.asked), follower.problem) == (1, "")
    follower.stall_s = 0.3
    follower.advance(CHECK_INTERVAL_S)
    assert "no connection" in follower.problem


def test_a_slow_leader_counts_as_reachable() -> None:
    assert not ProbingFollower(NoResponse("no response within 4 s")).problem


def test_a_reachable_leader_is_asked_again_rarely_or_when_it_moves() -> None:
    follower = ProbingFollower("node1")
    follower.advance(RECHECK_S + 1)
    follower.node.leader = evolve(LEADER, http_addr="b:9001")
    follower.advance(CHECK_INTERVAL_S)
    assert follower.asked == ["http://a:9001", "http://a:9001", "http://b:9001"]
    follower.tasks.cancel()
    assert follower.clock.getDelayedCalls() == []


def test_the_names_of_all_members_are_looked_up_before_they_are_needed() -> None:
    follower = ProbingFollower("node1")
    others = Member("node3", "10.0.0.3:9011", "c:9001"), Member("node4", "10.0.0.4:9011", "10.0.0.4:9001")
    follower.node.committed_configuration = Configuration((LEADER, *others))
    follower.advance(1.0)
    assert follower.looked_up == ["a", "a", "c"]
    follower.advance(LOOKUP_INTERVAL_S)
    assert follower.looked_up[3:] == ["a", "c"]
