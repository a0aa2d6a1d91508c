"""Chunked bodies. A client sends one for a stream, and Java's clients send an empty one if they have no body."""

import pytest

from tests.support.documented import ROUTES
from tests.support.memory_http import CURL

pytestmark = pytest.mark.forwarding

CHUNKED = {"Transfer-Encoding": "chunked"}
LAST_CHUNK = b"0\r\n\r\n"


def test_an_empty_body_creates_renews_and_revokes_a_lease(world, node):
    connection = world.connect(node)

    def ask(method, path):
        connection.request(method, path, CHUNKED)
        connection.send(LAST_CHUNK)
        return connection.response()

    lease = ask("POST", "/leases?ttl=1m").json["id"]
    assert ask("PUT", f"/leases/{lease}").code == 200
    assert ask("DELETE", f"/leases/{lease}").code == 200
    assert ask("DELETE", "/leases?owner=a").code == 200
    assert world.ask("GET", f"/leases/{lease}").code == 404


def test_a_follower_still_redirects_an_empty_body(world):
    assert world.ask("POST", "/leases?ttl=1m&redirect", CHUNKED, LAST_CHUNK, node="follower").code == 307


@pytest.mark.parametrize("size", [1, 100_000])
def test_a_lease_takes_no_body_with_content(world, node, size):
    lease = world.ask("POST", "/leases?ttl=1m").json["id"]
    content = bytes(size)
    for headers, body in (({}, content), (CHUNKED, b"%x\r\n%b\r\n%b" % (size, content, LAST_CHUNK))):
        for method, path in (("POST", "/leases?ttl=1m&redirect"), ("PUT", f"/leases/{lease}")):
            response = world.ask(method, path, headers, body, node=node)
            assert response.code == 400
            assert b"takes no body" in response.body
    assert world.revision() == lease


@pytest.mark.thorough
@pytest.mark.parametrize("content_type", ["application/json", "application/x-ndjson"])
def test_every_write_takes_an_empty_body_for_no_body(world, node, content_type):
    headers = {"Content-Type": content_type}
    for route in ROUTES.routes:
        path = route.template.replace("{key}", "k").replace("{lease}", "1")
        for method in sorted(route.endpoints.keys() - {b"GET", b"HEAD"}):
            world.put("k")
            absent = world.ask(method.decode(), path, headers, node=node)
            world.put("k")
            empty = world.ask(method.decode(), path, headers | CHUNKED, LAST_CHUNK, node=node)
            assert empty.code == absent.code, (method, path)


@pytest.mark.parametrize(
    ("method", "path", "content_type", "content"),
    [
        ("PUT", "/kv/k", "text/plain", b"whole"),
        ("POST", "/kv", "application/x-ndjson", b'{"key":"k","value":"whole"}'),
        ("POST", "/txn", "application/json", b'{"then":[{"put":{"key":"k","value":"whole"}}]}'),
        ("POST", "/locks/k?ttl=1m", "text/plain", b"whole"),
    ],
    ids=["put", "import", "transaction", "lock"],
)
def test_a_follower_forwards_a_stream_but_redirects_an_ordinary_write(make_world, method, path, content_type, content):
    world = make_world()
    headers = CURL | {"Content-Type": content_type}
    assert world.ask(method, path, headers, content, node="follower").code == 307
    stream = b"%x\r\n%b\r\n%b" % (len(content), content, LAST_CHUNK)
    assert world.ask(method, path, headers | CHUNKED, stream, node="follower").code == 200
    assert world.value("k") == b"whole"
