"""Nodes can use all kinds of member addresses."""

import pytest
from attrs import evolve

from minicloud.raft.configuration import Configuration
from tests.support import world as worlds
from tests.support.stand_in import StandInCluster, StandInNode

HOSTS = ["[::1]", "[fe80::1%eth0]", "project_node-1", "node1"]


@pytest.fixture(params=HOSTS)
def world(request, monkeypatch):
    class ClusterWithLeaderAtHost(StandInCluster):
        def __init__(self):
            super().__init__()
            self.leader = evolve(self.members[0], http_addr=f"{request.param}:9001")
            self.members = (self.leader, *self.members[1:])
            self.configuration = self.committed_configuration = Configuration(self.members)
            self.nodes = {member.node_id: StandInNode(self, member) for member in self.members}

    monkeypatch.setattr(worlds, "StandInCluster", ClusterWithLeaderAtHost)
    scripted = worlds.ScriptedWorld(forward_writes=True)
    # Connections use the host without brackets.
    scripted.network.servers[f"{request.param.strip('[]')}:9001"] = scripted.servers["node1"]
    return scripted


def test_a_write_is_forwarded_to_that_address(world):
    response = world.ask("PUT", "/kv/a%2F..%2Fb?timeout=2s", body=b"x", node="follower")
    assert (response.code, response["Minicloud-Node"], world.value("a/../b")) == (200, "node1", b"x")


def test_a_write_is_redirected_to_that_address(world):
    response = world.ask("PUT", "/kv/a?redirect", body=b"x", node="follower")
    assert response["Location"] == f"http://{world.member().http_addr}/kv/a?redirect"


def test_its_status_is_requested_at_that_address(world):
    world.ask("GET", "/events?format=json", node="follower")
    for _ in range(5):
        world.pump()
    cluster = world.ask("GET", "/events?format=json", node="follower").json["cluster"]
    assert [member["responds"] for member in cluster["members"]] == [True, True, True]
