"""An application takes all the lasting requests that it can get. All clients have one address, as behind a proxy."""

import pytest

from tests.unit.web.credentials import BEARER, TOKEN, new_token


def begin(world, method, target, token, node):
    connection = world.connect(node)
    connection.request(method, target, token, b"" if method == "POST" else None)
    world.pass_time(0.02)
    world.pump()
    return connection


def is_refused(connection):
    return connection.transport.value().startswith(b"HTTP/1.1 503")


def leak(world, method, target, token, node):
    """Send requests until one is refused."""
    while not is_refused(connection := begin(world, method, target, token, node)):
        assert len(world.connections) < 200
    assert connection.closing, "the client would keep this connection, too"
    connection.disconnect()


@pytest.mark.parametrize("auth_reads", [False, True])
def test_others_can_still_watch_wait_and_read_and_the_administrator_can_revoke(make_world, node, auth_reads):
    world = make_world(auth_token=TOKEN, auth_reads=auth_reads, max_connections=40, max_forwards=16)
    greedy, other = (new_token(world, name, prefixes=[f"{name}/"]) for name in ("greedy", "other"))
    for name in ("greedy", "other"):
        assert world.ask("POST", f"/locks/{name}/job?ttl=1h", BEARER, b"").code == 200
    for connection in world.connections:
        connection.disconnect()
    leak(world, "POST", "/locks/greedy/job?ttl=10s", greedy, node)
    leak(world, "GET", "/watch?prefix=greedy/", greedy, node)
    assert not is_refused(begin(world, "GET", "/watch?prefix=other/", other, node))
    assert not is_refused(begin(world, "POST", "/locks/other/job?ttl=10s", other, node))
    assert world.ask("GET", "/kv/other/job", other, node=node).code == 200
    for name in ("greedy", "other"):
        assert world.ask("DELETE", f"/tokens/{name}", BEARER, node=node).code == 200


def test_the_administrator_is_served_when_busy_clients_have_all_connections(make_world):
    world = make_world(auth_token=TOKEN, max_connections=4)
    greedy = new_token(world, "greedy")
    while world.ask("PUT", "/kv/a", greedy, b"x").code == 200:
        assert len(world.connections) < 10
    assert world.ask("DELETE", "/tokens/greedy", BEARER).code == 200


def test_exports_that_nobody_reads_leave_room_for_a_backup(make_world):
    world = make_world(auth_token=TOKEN, auth_reads=True)
    greedy = new_token(world, "greedy") | {"Accept": "application/x-ndjson"}
    site = world.servers[world.id_of("leader")].application
    for _ in range(site.slots.exports.limit):
        connection = world.connect()
        connection.read_once()
        connection.request("GET", "/kv?stale", greedy)
    assert is_refused(connection)
    assert world.begin("GET", "/raft/backup", BEARER).code == 200
    assert world.ask("DELETE", "/tokens/greedy", BEARER).code == 200
