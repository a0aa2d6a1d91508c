"""The client with the real HTTP routes of three scripted nodes, in memory."""

import pytest
from twisted.internet.defer import succeed

from minicloud.client import (
    Conflict,
    ErrorResponse,
    NotFound,
    NotModified,
    OutcomeUnknown,
    PreconditionFailed,
    Unauthorized,
    Unavailable,
)
from minicloud.client.requests import ClientRequest
from minicloud.client.responses import succeed_or_raise
from minicloud.node import errors
from tests.support.scripted_servers import problem

FIRST, SECOND, THIRD = (f"127.0.0.1:900{number}" for number in (1, 2, 3))


@pytest.mark.parametrize("server", [FIRST, SECOND])
@pytest.mark.parametrize("key", ["foo", "a//b", "a/../b", "/x", "%2Fx", "ключ", ".", "..", "a b?c#d&e", "é" * 512])
def test_every_key_can_be_written_and_read_through_any_node(network, cluster, server, key) -> None:
    client = network.client(server)
    written = network.result(client.put(key, b"\x00\xff"))
    assert written.created
    found = network.result(client.get(key, min_revision=written.revision))
    assert (found.value, found.revision) == (b"\x00\xff", written.revision)
    assert network.result(client.head(key)) == written.revision
    assert network.result(client.get(key, stale=True)).value == b"\x00\xff"
    assert network.result(client.delete(key)).deleted
    with pytest.raises(NotFound, match="no such key"):
        network.result(client.get(key))
    assert not network.result(client.delete(key)).deleted


@pytest.mark.parametrize("if_absent", [False, True])
def test_revision_zero_means_that_the_key_does_not_exist(network, cluster, if_absent) -> None:
    client = network.client(SECOND)
    assert network.result(client.put("k", b"1", if_revision=0, if_absent=if_absent)).created
    with pytest.raises(PreconditionFailed):
        network.result(client.put("k", b"2", if_revision=0, if_absent=if_absent))
    with pytest.raises(PreconditionFailed):
        network.result(client.delete("k", if_revision=0))
    assert not network.result(client.txn([{"key": "k", "revision": 0}])).succeeded
    assert network.result(client.txn([{"key": "other", "revision": 0, "create_revision": 0}])).succeeded


def test_keep_all_creates_no_key(network, cluster) -> None:
    with pytest.raises(PreconditionFailed, match="does not exist"):
        network.result(network.client(FIRST).put("k", b"1", keep="all"))


def test_conditions_hold_or_fail(network, cluster) -> None:
    client = network.client(SECOND)
    first = network.result(client.put("k", b"1", if_absent=True))
    with pytest.raises(PreconditionFailed) as caught:
        network.result(client.put("k", b"2", if_absent=True))
    assert caught.value.current_revision == first.revision
    second = network.result(client.put("k", b"2", if_revision=first.revision))
    with pytest.raises(PreconditionFailed):
        network.result(client.delete("k", if_revision=first.revision))
    with pytest.raises(NotModified):
        network.result(client.get("k", unless_revision=second.revision))
    assert network.result(client.get("k", unless_revision=first.revision)).value == b"2"


def test_the_token_is_sent_to_the_leader_after_a_redirect(network, make_cluster) -> None:
    make_cluster(auth_token="secret")
    assert network.result(network.client(SECOND, token="secret").put("k", b"v")).created
    with pytest.raises(Unauthorized, match="token"):
        network.result(network.client(SECOND).put("k", b"v"))


def test_members_and_status_cover_the_whole_cluster(network, cluster) -> None:
    del network.servers[THIRD]
    client = network.client(SECOND)
    members = network.result(client.members())
    assert [member.lag_entries for member in members.members] == [0, 0, 0]
    assert members.failure_tolerance == 1
    reports = network.result(client.status())
    assert [report.status and report.status["state"] for report in reports] == ["Leader", "Follower", None]
    assert reports[2].reason == "connection refused"


def test_membership_changes_and_transfers_reach_the_node(network, cluster) -> None:
    client = network.client(FIRST)
    network.result(client.join("node4", "127.0.0.1:9014"))
    network.result(client.remove("node4", force=True))
    network.result(client.transfer("node2"))
    calls = [call for call in cluster.nodes["node1"].calls if call[0] != "read_barrier"]
    assert [call[0] for call in calls] == ["join", "remove", "transfer"]
    assert calls[0][1].http_addr == "127.0.0.1:9004"


def test_the_node_that_is_asked_dismisses_a_cluster_itself(network, cluster) -> None:
    client = network.client(SECOND)
    network.result(client.dismiss("retired"))
    assert [node.calls for node in cluster.nodes.values()] == [[], [("dismiss", "retired")], []]
    with pytest.raises(NotFound, match="has not met another cluster"):
        network.result(client.dismiss("typo"))


def test_a_former_leader_forwards_a_change_to_the_new_one(network, cluster) -> None:
    client = network.client(FIRST)
    network.result(client.transfer("node2"))
    network.result(client.transfer())
    assert [call[0] for call in cluster.nodes["node2"].calls] == ["transfer"]
    assert cluster.leader.node_id != "node2"


@pytest.mark.parametrize(
    ("error", "exception"),
    [
        (errors.ProposalUnresolved(), OutcomeUnknown),
        (errors.ChangeInProgress(), Conflict),
        (errors.QuorumAtRisk("two of three are down."), Conflict),
        (errors.UnknownMember("x"), NotFound),
        (errors.TransferFailed("too slow", True), ErrorResponse),
        (errors.TransferFailed("no such voter", False), Conflict),
        (RuntimeError("a bug"), OutcomeUnknown),
    ],
)
@pytest.mark.logs_failure(of=[RuntimeError])
def test_each_error_of_a_node_has_its_own_exception(network, cluster, error, exception) -> None:
    cluster.nodes["node1"].script += [succeed(None), error]
    with pytest.raises(exception):
        network.result(network.client(FIRST).remove("x"))
    assert [call[0] for call in cluster.nodes["node1"].calls] == ["read_barrier", "remove"]


@pytest.mark.parametrize(
    "error", [errors.ProposalLost(None), errors.Overloaded(9), errors.NotLeader(None), errors.NodeStopping()]
)
def test_a_write_that_certainly_failed_is_retried(network, cluster, error) -> None:
    cluster.nodes["node1"].script.append(error)
    assert network.result(network.client(FIRST).put("k", b"v")).created


def test_the_error_for_a_large_value_names_the_setting(network, make_cluster) -> None:
    make_cluster(max_value_bytes=10)
    with pytest.raises(ErrorResponse, match="max_value_bytes") as caught:
        network.result(network.client(FIRST).put("k", b"x" * 11))
    assert caught.value.problem.status == 413


def test_without_a_leader_nothing_is_written(network, cluster) -> None:
    cluster.leader = None
    with pytest.raises(Unavailable, match="No leader is known"):
        network.result(network.client(FIRST, SECOND, timeout_s=2.0).put("k", b"v"))
    assert cluster.records == {}


def test_a_node_names_the_parameter_that_it_lacks(network, cluster):
    response = network.result(network.client(cluster.members[0].http_addr)._send(ClientRequest("GET", "/kv/k?later=1")))
    with pytest.raises(ErrorResponse, match="unknown parameter 'later'") as caught:
        succeed_or_raise(response)
    assert caught.value.problem.document["unknown_parameter"] == "later"


def test_an_unknown_path_is_not_taken_for_a_missing_key(network):
    network.serve("a:1", problem(404, "unknown_path"))
    with pytest.raises(ErrorResponse) as caught:
        network.result(network.client("a:1").get("k", default=None))
    assert not isinstance(caught.value, NotFound)


def test_a_client_with_a_token_has_only_its_first_write_forwarded(network, make_cluster) -> None:
    make_cluster(auth_token="secret")
    client = network.client(SECOND, THIRD, FIRST, token="secret")
    for _ in range(10):
        network.result(client.put("k", b"v"))
    assert network.dialled.count(SECOND) == 1
    assert THIRD not in network.dialled
