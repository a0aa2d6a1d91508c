"""Other people's HTTP clients keep their connections through the ordinary events of a cluster's life.

Our own clients retry, and so would hide a stray response. These clients send each request once.
"""

import asyncio
import http.client
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing, contextmanager

import aiohttp
import httpx
import pytest
import requests

from minicloud.http.limits import CHECK_INTERVAL_S
from tests.support.cluster import TIMEOUT_S, cluster_in, nodes_in

STALL_S = 4.0
SNAPSHOT_ENTRIES = 200
NDJSON = "application/x-ndjson"

REQUESTS = [("GET", "/kv/color"), ("PUT", "/kv/size?forward"), ("GET", "/v1/kv/color")]


@contextmanager
def with_http_client(node):
    with closing(http.client.HTTPConnection(node.address, timeout=TIMEOUT_S)) as connection:

        def send(method, target):
            connection.request(method, target)
            response = connection.getresponse()
            return response.status, response.read()

        yield send


@contextmanager
def with_session(session, node):
    def send(method, target):
        response = session.request(method, node.url + target, timeout=TIMEOUT_S)
        return response.status_code, response.content

    with session:
        yield send


def with_requests(node):
    session = requests.Session()
    session.trust_env = False
    return with_session(session, node)


def with_httpx(node):
    return with_session(httpx.Client(trust_env=False, limits=httpx.Limits(keepalive_expiry=None)), node)


@contextmanager
def with_aiohttp(node):
    """The event loop runs only during a request, as it does between two tests of a user."""

    async def open_session():
        return aiohttp.ClientSession(node.url)

    async def send(method, target):
        async with session.request(method, target) as response:
            return response.status, await response.read()

    with closing(asyncio.new_event_loop()) as loop:
        session = loop.run_until_complete(open_session())
        try:
            yield lambda *request: loop.run_until_complete(send(*request))
        finally:
            loop.run_until_complete(session.close())


class Programs(ExitStack):
    """One used connection for each node, client and request."""

    def __init__(self, *nodes):
        super().__init__()
        self._senders = {
            (node.name, client.__name__, request): self.enter_context(client(node))
            for node in nodes
            for client in (with_http_client, with_requests, with_httpx, with_aiohttp)
            for request in REQUESTS
        }
        self._threads = self.enter_context(ThreadPoolExecutor(len(self._senders)))
        self.send()
        assert self.failures() == {}

    def send(self):
        self._sent = {name: self._threads.submit(send, *name[-1]) for name, send in self._senders.items()}

    def failures(self):
        return {name: sent.result() for name, sent in self._sent.items() if sent.result()[0] != 200}


@pytest.fixture(scope="module")
def cluster(tmp_path_factory):
    with cluster_in(tmp_path_factory.mktemp("kept-alive"), snapshot_entries=SNAPSHOT_ENTRIES) as cluster:
        cluster.members["node1"].put("color", b"blue")
        yield cluster


def leader_and_followers(cluster):
    cluster.wait_ready()
    leader = cluster.leader()
    return [cluster.members[name] for name in (leader, *cluster.others(leader))]


def restore(cluster, node, other):
    backup = node.succeed("GET", "/raft/backup").body
    assert node.ask("POST", "/raft/restore?replace", backup, Content_Type=NDJSON).status == 200


def transfer(cluster, leader, other):
    cluster.admin(leader.name, "/raft/transfer", node_id=other.name)


def snapshot(cluster, leader, other):
    index = leader.status()["commit_index"]
    for _ in range(SNAPSHOT_ENTRIES * 2):
        leader.put("filler", b"1")
    for node in cluster.up:
        node.wait_until(lambda node=node: node.status()["snapshot_index"] > index, "there is a new snapshot")


def restart_of_another_node(cluster, leader, other):
    other.end()
    other.start().wait_ready()


@pytest.mark.parametrize("event", [restore, transfer, snapshot, restart_of_another_node])
def test_the_next_request_succeeds_after(cluster, event):
    leader, follower, other = leader_and_followers(cluster)
    with Programs(leader, follower) as programs:
        event(cluster, leader, other)
        time.sleep(1.5 * CHECK_INTERVAL_S)  # Each node looks at its idle connections meanwhile.
        programs.send()
        assert programs.failures() == {}


def test_a_follower_with_many_idle_connections_to_the_leader_forwards_one_restore_after_another(cluster):
    _, follower, other = leader_and_followers(cluster)
    assert follower.ask("POST", "/locks/job?ttl=1m&forward").status == 200
    with ThreadPoolExecutor(8) as threads:
        waits = threads.map(follower.ask, ["POST"] * 8, ["/locks/job?ttl=1m&wait=500ms&forward"] * 8)
        assert {each.status for each in waits} == {409}
    for _ in range(3):
        restore(cluster, follower, other)


def check_stall(cluster, node):
    with Programs(node) as waiting, Programs(node) as idle:
        cluster.freeze(node.name)
        try:
            thaw_at = time.monotonic() + STALL_S
            waiting.send()
            time.sleep(max(0, thaw_at - time.monotonic()))
        finally:
            cluster.thaw(node.name)
        assert waiting.failures() == {}
        idle.send()
        assert idle.failures() == {}


@pytest.mark.parametrize("role", ["leader", "follower"])
def test_a_member_serves_the_requests_that_have_waited_through_its_stall(cluster, role):
    leader, follower, _ = leader_and_followers(cluster)
    check_stall(cluster, leader if role == "leader" else follower)


def test_a_single_node_serves_the_requests_that_have_waited_through_its_stall(tmp_path):
    with nodes_in(tmp_path) as nodes:
        node = nodes.add("node1", bootstrap=True).start().wait_ready()
        node.put("color", b"blue")
        check_stall(nodes, node)
