"""Tokens, hosts and origins."""

import pytest

from minicloud.web.middleware.access import host_of
from tests.support.memory_http import encode_request
from tests.unit.web.credentials import BEARER, TOKEN
from tests.unit.web.watchers import Watcher


@pytest.fixture
def guarded(make_world):
    return make_world(auth_token=TOKEN)


@pytest.mark.parametrize(("method", "body"), [("PUT", b"x"), ("DELETE", None)])
def test_writes_need_the_token(guarded, method, body, node):
    revision = guarded.put("a", b"kept", headers=BEARER)
    response = guarded.ask(method, "/kv/a", body=body, node=node)
    assert (response.code, response.problem) == (401, "unauthorized")
    assert response["WWW-Authenticate"] == "Bearer"
    assert (guarded.value("a"), guarded.revision()) == (b"kept", revision)


def test_a_write_with_the_token_succeeds(guarded):
    assert guarded.ask("PUT", "/kv/a", BEARER, b"x").code == 200
    assert (
        guarded.ask("PUT", "/kv/a", {"Authorization": BEARER["Authorization"].replace("Bearer", "bearer")}, b"x").code
        == 200
    )


@pytest.mark.parametrize(
    ("value", "detail"),
    [
        *((value, "This needs the header") for value in ("", "Bearer", "Bearer ", "Basic s3cret", "s3cret")),
        *((value, "The token is wrong") for value in ("Bearer wrong", "Bearer s3cret-\xff\xfe", "Bearer s3cret-")),
    ],
)
def test_a_missing_and_a_wrong_token_have_different_errors(guarded, value, detail):
    response = guarded.ask("PUT", "/kv/a", {"Authorization": value}, b"x")
    assert response.problem == "unauthorized"
    assert response.json["detail"].startswith(detail)


def test_two_tokens_are_rejected(guarded):
    headers = [("Authorization", BEARER["Authorization"])] * 2
    assert guarded.ask("PUT", "/kv/a", headers, b"x").problem == "unauthorized"


@pytest.mark.parametrize("path", ["/kv/a", "/health", "/raft/status", "/cluster/members", "/metrics", "/readyz"])
def test_reading_needs_no_token(guarded, path):
    assert guarded.ask("GET", path).code in (200, 404)


def test_reading_keys_can_need_the_token(make_world):
    world = make_world(auth_token=TOKEN, auth_reads=True)
    assert world.ask("GET", "/kv/a").problem == "unauthorized"
    assert world.ask("HEAD", "/kv/a").code == 401
    assert world.ask("GET", "/kv/a", BEARER).problem == "key_not_found"
    assert world.ask("GET", "/livez").code == 200


def test_the_token_is_checked_before_the_body_is_read(guarded, node):
    connection = guarded.connect(node)
    connection.methods.append("PUT")
    connection.send(encode_request("PUT", "/kv/a", {"Content-Length": "1000"}))
    response = connection.response()
    assert response.code == 401
    assert response["Connection"] == "close"
    assert not connection.closing, "a reset could arrive before the client has read the response"
    connection.send(b"x" * 1000)
    assert connection.closing


@pytest.mark.parametrize(
    "host",
    [
        "127.0.0.1:9001",
        "127.0.0.1",
        "192.0.2.7:80",
        "[::1]:9001",
        "[2001:db8::1]",
        "[fe80::1%25eth0]:9001",
        "localhost",
        "LOCALHOST:9001",
        "localhost.:9001",
        "kv.example",
        "KV.Example:1234",
    ],
)
def test_own_names_and_ip_addresses_are_accepted_as_host(make_world, host):
    world = make_world(allowed_hosts=("kv.example",))
    assert world.ask("GET", "/health", host=host).code == 200


@pytest.mark.parametrize(
    "host",
    [
        "evil.example",
        "127.0.0.1.evil.example",
        "localhost.evil.example",
        "",
        "a:b",
        "user@127.0.0.1",
        "127.0.0.1:port",
        "[::1",
        "x y",
    ],
)
def test_any_other_host_returns_421(world, host, node):
    for method, body in (("GET", None), ("PUT", b"x")):
        response = world.ask(method, "/kv/a", body=body, host=host, node=node)
        assert (response.code, response.problem) == (421, "misdirected_request")
        assert repr(host) in response.json["detail"]


def test_the_host_of_an_address_is_in_lower_case():
    assert host_of("Node1.Example:9001") == "node1.example"


def test_a_request_without_a_host_is_rejected(world):
    assert world.ask("GET", "/health", host=None).problem == "bad_request"


def test_two_hosts_are_rejected(world):
    assert world.ask("GET", "/health", [("Host", "127.0.0.1")] * 2, host=None).problem == "bad_request"


def test_http_1_0_needs_no_host(world):
    connection = world.connect()
    connection.methods.append("GET")
    connection.send(b"GET /health HTTP/1.0\r\n\r\n")
    assert connection.response().body == b"OK"
    assert connection.closing


FOREIGN = [
    {"Sec-Fetch-Site": "cross-site"},
    {"Sec-Fetch-Site": "same-site"},
    {"Origin": "http://evil.example"},
    {"Origin": "null"},
    {"Origin": "http://127.0.0.1:9002"},
    {"Origin": "http://127.0.0.1"},
    {"Origin": "127.0.0.1:9001"},
    {"Origin": "file://127.0.0.1:9001"},
    {"Origin": ""},
    {"Sec-Fetch-Site": "none", "Origin": "http://evil.example"},
    {"Origin": "http://evil.example", "X-Forwarded-Host": "evil.example"},
    {"Sec-Fetch-Site": "cross-site", "Origin": "http://127.0.0.1:9001"},
]


@pytest.mark.parametrize("headers", FOREIGN, ids=str)
@pytest.mark.parametrize(
    ("method", "path"), [("PUT", "/kv/a"), ("DELETE", "/kv/a"), ("POST", "/raft/join"), ("POST", "/x")]
)
def test_writes_from_pages_of_other_sites_are_rejected(scripted, headers, method, path):
    response = scripted.ask(method, path, headers, b"x")
    assert (response.code, response.problem) == (403, "foreign_origin")
    assert scripted.leader.calls == []


@pytest.mark.parametrize("headers", FOREIGN, ids=str)
def test_pages_of_other_sites_may_have_links_to_a_node(world, headers):
    assert world.ask("GET", "/health", headers).code == 200


@pytest.mark.parametrize(
    "headers",
    [
        {"Sec-Fetch-Site": "same-origin", "Origin": "http://127.0.0.1:9001"},
        {"Sec-Fetch-Site": "same-origin", "Origin": "https://proxy.example"},
        {"Sec-Fetch-Site": "none"},
        {"Origin": "https://127.0.0.1:9001"},
        {"Origin": "HTTP://127.0.0.1:9001"},
    ],
    ids=str,
)
def test_our_own_page_may_write(world, headers):
    assert world.ask("PUT", "/kv/a", headers, b"x").code == 200


def test_without_the_browsers_word_a_proxy_must_pass_the_host_on(world):
    response = world.ask("PUT", "/kv/a", {"Origin": "http://proxy.example"}, b"x")
    assert response.problem == "foreign_origin"
    assert "it must pass Host on" in response.json["detail"]


def test_the_origin_is_checked_before_the_body_is_read(world):
    connection = world.connect()
    connection.methods.append("PUT")
    connection.send(encode_request("PUT", "/kv/a", {"Content-Length": "1000", "Origin": "http://evil.example"}))
    assert connection.response().problem == "foreign_origin"


def test_the_cache_of_hosts_has_a_maximum_size(world):
    for n in range(200):
        assert world.ask("GET", "/health", host=f"127.0.0.1:{n + 1}").code == 200
    assert world.ask("GET", "/health", host="evil.example").code == 421
    assert len(world.servers[world.id_of("leader")].application.access_control.known_hosts) <= 64


@pytest.mark.parametrize("taken_out", ["old", "mc_old"])
def test_a_token_that_is_taken_out_loses_its_watches_and_uploads_and_the_other_keeps_them(make_world, taken_out):
    world = make_world(auth_token=taken_out, auth_reads=True)
    site = world.servers[world.id_of("leader")].application
    site.use_secrets([taken_out, "new"], [])
    old, new = ({"Authorization": f"Bearer {token}"} for token in (taken_out, "new"))
    watchers = [Watcher(world, headers=headers) for headers in (old, new)]
    upload = world.connect()
    upload.send(encode_request("PUT", "/kv/late", old | {"Content-Length": "1"}))
    world.put("before", headers=old)
    site.use_secrets(["new"], [])
    assert world.ask("PUT", "/kv/a", old, b"x").problem == "unauthorized"
    world.put("after", headers=new)
    assert [[data["key"] for _, _, data in each.events()] for each in watchers] == [["before"], ["before", "after"]]
    assert upload.closing
