"""A node checks that the leader answers at its listed HTTP address."""

from types import SimpleNamespace

import pytest
from attrs import evolve
from twisted.internet.task import Clock
from twisted.web.http_headers import Headers

from minicloud.http.sender import ClientResponse, NoResponse, NotSent
from minicloud.node.conditions import Conditions, NodeCondition
from minicloud.raft.configuration import Member
from minicloud.service.leader_reach import LOOK_S, RECHECK_S, LeaderReach

LEADER = Member("node1", "a:9011", "a:9001")


class Follower:
    def __init__(self, answer: str | Exception) -> None:
        self.answer = answer
        """The node that answers, or the error."""
        self.asked: list[str] = []
        self.clock = Clock()
        self.node = SimpleNamespace(node_id="node2", leader=LEADER, conditions=Conditions())
        self.reach = LeaderReach(self.node, self, self.clock, "http")
        self.reach.start()
        self.advance(LOOK_S)

    async def fetch(self, method, url, headers, **limits) -> ClientResponse:
        assert not headers
        server = url.removesuffix("/livez")
        self.asked.append(server)
        if isinstance(self.answer, Exception):
            raise self.answer
        return ClientResponse(server, 200, Headers({"Minicloud-Node": [self.answer]}), b"OK")

    @property
    def problem(self) -> str:
        return self.node.conditions.problem(NodeCondition.LEADER_UNREACHABLE)

    def advance(self, seconds: float) -> None:
        self.clock.pump([LOOK_S] * round(seconds / LOOK_S))


@pytest.mark.parametrize(
    ("answer", "reason"),
    [("node3", "another node answers there"), (NotSent("connection refused"), "connection refused")],
)
def test_an_unreachable_leader_is_reported_until_it_answers(answer: str | Exception, reason: str) -> None:
    follower = Follower(answer)
    assert f"node1 at a:9001: {reason}" in follower.problem
    follower.node.leader = evolve(LEADER, node_id="node3")
    assert not follower.problem, "it is about the old leader"
    follower.node.leader = LEADER
    follower.answer = "node1"
    follower.advance(LOOK_S)
    assert not follower.problem


def test_a_slow_leader_counts_as_reachable() -> None:
    assert not Follower(NoResponse("no response within 4 s")).problem


def test_a_reachable_leader_is_asked_again_rarely_or_when_it_moves() -> None:
    follower = Follower("node1")
    follower.advance(RECHECK_S + 1)
    follower.node.leader = evolve(LEADER, http_addr="b:9001")
    follower.advance(LOOK_S)
    assert follower.asked == ["http://a:9001", "http://a:9001", "http://b:9001"]
    follower.reach.stop()
    assert follower.clock.getDelayedCalls() == []
