"""Nodes that only have IPv6 addresses."""

import socket
from pathlib import Path

import pytest

from tests.support.cluster import Node, nodes_in
from tests.support.processes import CLOUDCTL, run


def has_ipv6_loopback() -> bool:
    try:
        with socket.socket(socket.AF_INET6) as probe:
            probe.bind(("::1", 0))
    except OSError:
        return False
    return True


@pytest.mark.skipif(not has_ipv6_loopback(), reason="this machine has no IPv6 loopback address")
def test_nodes_on_ipv6_form_a_cluster_and_forward_writes_and_cloudctl_reaches_them(tmp_path: Path) -> None:
    with nodes_in(tmp_path) as nodes:
        first = nodes.add("n1", "::1", bootstrap_expect=1).start().wait_ready()
        join_url = f"http://[::1]:{first.http_port}"
        second = nodes.add("n2", "::1", join_url=join_url, follower_writes="forward").start().wait_ready()
        nodes.wait_voters("n1", "n2")
        response = second.ask("PUT", "/kv/a", b"forwarded")
        assert (response.status, response.json()["created"]) == (200, True)
        server = f"http://[::1]:{second.http_port}"
        assert run(tmp_path, CLOUDCTL, "-s", server, "put", "b", "followed").returncode == 0
        assert run(tmp_path, CLOUDCTL, "-s", server, "get", "b").stdout == "followed"
        second.wait_until(lambda: responding(second) == [True, True], "each node responds to the other")
        assert [node.end() for node in (second, first)] == [0, 0]


def responding(node: Node) -> list[bool]:
    """Return for each member whether it responds to this node over HTTP."""
    return [member["responds"] for member in node.json("/events?format=json")["cluster"]["members"]]
