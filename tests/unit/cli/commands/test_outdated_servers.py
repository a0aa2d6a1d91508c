"""``status`` and ``members`` with servers that disagree about the members."""

import json

import pytest

from minicloud.cli import exits
from tests.support.scripted_servers import document, member, members, silence
from tests.unit.cli.pages import page


def address(number):
    return f"127.0.0.1:900{number}"


def servers(*numbers):
    return "-s", ",".join(map(address, numbers))


def serve(network, number, state, *, lists, leader=None, at=None, **more):
    """Add the node with this number, which ``lists`` the members with those numbers."""
    name = f"n{number}"
    leader_id = leader and f"n{leader}"
    listed = [member(f"n{each}", address(each), is_leader=each == leader) for each in lists]
    status = {"node_id": name, "state": state, "leader_id": leader_id, "term": 2, "cluster_id": "ours"}
    routes = {
        b"/cluster/members": members(*listed, leader=leader_id, node=name),
        b"/raft/status": document(status | more),
    }
    network.serve(address(at or number), always=lambda request: routes.get(request.path, page())(request))


def serve_cluster(network, leader, *followers, **more):
    everyone = sorted([leader, *followers])
    for number in everyone:
        serve(network, number, "Leader" if number == leader else "Follower", lists=everyone, leader=leader, **more)


def ids_in(done):
    return [each["node_id"] for each in json.loads(done.out)["members"]]


@pytest.mark.parametrize("given", [(1, 2, 3, 4), (1, 3), (1, 9, 2)], ids=["all", "a follower", "one hangs"])
@pytest.mark.parametrize("command", ["members", "status"])
def test_the_members_come_from_a_leader_if_the_first_server_knows_none(network, cloudctl, command, given):
    serve(network, 1, "Candidate", lists=[1, 2, 3])
    serve_cluster(network, 2, 3, 4)
    network.serve(address(9), always=silence)
    assert ids_in(cloudctl(command, *servers(*given), "--timeout", "2s", "-o", "json")) == ["n2", "n3", "n4"]


def test_the_leader_of_another_cluster_is_not_believed(network, cloudctl):
    serve(network, 1, "Candidate", lists=[1, 5])
    serve_cluster(network, 2, 3, cluster_id="theirs")
    assert ids_in(cloudctl("members", *servers(1, 2), "-o", "json")) == ["n1", "n5"]


def test_a_removed_first_server_is_still_reported(network, cloudctl):
    serve(network, 1, "Removed", lists=[1, 2, 3])
    serve_cluster(network, 2, 3, 4)
    done = cloudctl("status", "--check", *servers(1, 2))
    assert done.status == exits.UNAVAILABLE
    assert "Not a member. The cluster has removed n1." in done.err
    assert "At risk" not in done.err


def test_a_first_server_that_has_seen_its_removal_does_not_fail_the_check(network, cloudctl):
    serve(network, 1, "Removed", lists=[2, 3, 4])
    serve_cluster(network, 2, 3, 4)
    assert cloudctl("status", "--check", *servers(1, 2)).status == exits.OK


@pytest.mark.parametrize("given", [(1, 2, 3), (3, 2, 1)])
def test_two_leaders_with_different_members_fail_the_check(network, cloudctl, given):
    serve_cluster(network, 2, 1, 3)
    serve_cluster(network, 1)
    done = cloudctl("status", "--check", *servers(*given))
    assert done.status == exits.UNAVAILABLE
    assert "Verdict: Two clusters." in done.err
    assert "n1 leads n1; n2 leads n1, n2, n3." in done.err


@pytest.mark.parametrize("given", [(1, 7), (7, 1)])
def test_a_leading_copy_of_the_leader_fails_the_check(network, cloudctl, given):
    serve_cluster(network, 1, 2, 3)
    serve(network, 1, "Leader", lists=[1], leader=1, at=7)
    done = cloudctl("status", "--check", *servers(*given))
    assert (done.status, "Verdict: Two clusters." in done.err) == (exits.UNAVAILABLE, True)


def test_two_addresses_of_the_leader_are_no_second_cluster(network, cloudctl):
    serve_cluster(network, 1, 2, 3)
    serve(network, 1, "Leader", lists=[1, 2, 3], leader=1, at=7)
    assert cloudctl("status", "--check", *servers(1, 7)).status == exits.OK


def test_a_leader_that_was_just_deposed_is_no_second_cluster(network, cloudctl):
    serve_cluster(network, 2, 1, 3)
    serve(network, 1, "Leader", lists=[1, 2, 3], leader=1, term=1)
    done = cloudctl("status", *servers(1, 2, 3))
    assert "Verdict: " in done.err
    assert "Two clusters" not in done.err
