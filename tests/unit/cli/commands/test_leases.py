"""``cloudctl lease`` and ``put --lease``, with the real routes."""

import json

import pytest

from minicloud.kv.commands import GrantLease
from minicloud.web.route_config import WebSettings
from tests.support.servers import make_server
from tests.support.stand_in import StandInCluster


@pytest.fixture(autouse=True)
def cluster(network):
    cluster = StandInCluster()
    for member in cluster.members:
        settings, sender = WebSettings(advertise_addr=member.http_addr), network.sender(network.clock)
        node = cluster.nodes[member.node_id]
        node.ends_in = lambda lease: 19.987
        network.servers[member.http_addr] = make_server(node, settings, network.clock, sender=sender)
    return cluster


def test_a_lease_from_its_creation_to_its_end(cloudctl):
    lease = cloudctl("lease", "create", "--ttl", "30s", "--name", "web").out.decode().strip()
    assert cloudctl("put", "a", "1", "--lease", lease).status == 0
    assert cloudctl("lease", "renew", lease).out.decode().strip() == f"lease {lease}: renewed"
    assert cloudctl("lease", "show", lease).out.decode().splitlines()[1:] == [f"{lease}\tweb\t30s\t20s\t1\t-", "a"]
    assert json.loads(cloudctl("lease", "-o", "json", "show", lease).out)["keys"] == ["a"]
    assert cloudctl("lease", "revoke", lease).status == 0
    for arguments in (("get", "a"), ("lease", "renew", lease), ("put", "a", "1", "--lease", lease)):
        assert cloudctl(*arguments).status == 3


def test_the_leases_of_a_token_are_listed_and_revoked(cloudctl, cluster):
    for owner, name in ((7, "leaky"), (8, "other"), (7, "leaky")):
        cluster.nodes[cluster.members[0].node_id].propose(GrantLease(0, owner=owner, owner_name=name), 5.0)
    assert cloudctl("lease", "list", "--owner", "leaky").out.count(b"leaky:7") == 2
    assert cloudctl("lease", "revoke", "--owner", "leaky").out.decode().strip() == "leaky: 2 leases revoked"
    assert json.loads(cloudctl("lease", "list", "-o", "json").out)["owner"] == "other:8"


def test_a_list_has_all_pages(cloudctl, monkeypatch):
    monkeypatch.setattr("minicloud.client.api.keys.MAX_PAGE_ITEMS", 2)
    ids = [int(cloudctl("lease", "create").out) for _ in range(3)]
    assert [json.loads(line)["id"] for line in cloudctl("lease", "list", "-o", "json").out.splitlines()] == ids


@pytest.mark.parametrize(
    "arguments",
    [
        "lease renew ../kv/a",
        "lease show 0",
        "lease revoke",
        "lease revoke 7 --owner app",
        "lease revoke --owner=",
        "put a 1 --lease 7 --ttl 1s",
    ],
)
def test_wrong_arguments_are_usage_errors(cloudctl, arguments):
    assert cloudctl(*arguments.split()).status == 2
