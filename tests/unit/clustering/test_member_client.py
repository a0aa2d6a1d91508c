"""The configurations that other servers report."""

import pytest
from twisted.internet.defer import Deferred

from tests.unit.clustering.startup import A, Startup, status


def configuration(node_id):
    return {"index": 7, "servers": [{"node_id": node_id, "raft_addr": "x:2", "http_addr": "x:1", "suffrage": "Voter"}]}


@pytest.mark.parametrize(
    ("response", "indexes"),
    [(configuration("node2"), [7]), (configuration("node9"), []), ({"index": "7"}, []), (503, [])],
    ids=["same node", "another node behind a load balancer", "malformed", "error"],
)
def test_a_configuration_counts_only_if_it_matches_the_status(response, indexes):
    startup = Startup(join_url=(A,))
    startup.others.status = {A: status("ours") | {"members": ["node2"]}, f"{A}/raft/config": response}
    client = startup.context.members
    reports = Deferred.fromCoroutine(client.ask()).result
    found = Deferred.fromCoroutine(client.configurations(reports)).result
    assert [each.index for each in found] == indexes
