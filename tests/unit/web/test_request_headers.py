"""A header that changes what a request means is honoured, or the request is refused."""

import gzip
from urllib.parse import quote, unquote, urljoin, urlsplit

import pytest

from tests.support.documented import ROUTES
from tests.support.memory_http import CURL

pytestmark = pytest.mark.medium

JSON = {"Content-Type": "application/json"}
LINES = {"Content-Type": "application/x-ndjson"}
DATE = "Sun, 06 Nov 1994 08:49:37 GMT"

WRITES = [
    (method.decode(), route.template.replace("{key}", "k"))
    for route in ROUTES.routes
    for method in route.endpoints
    if method not in (b"GET", b"HEAD")
]


@pytest.mark.parametrize(
    ("header", "status", "code"),
    [
        ({"Content-Range": "bytes 6-9/10"}, 400, "bad_request"),
        ({"Content-Encoding": "identity, GZIP"}, 415, "unsupported_encoding"),
        ({"If-Unmodified-Since": DATE}, 400, "bad_condition"),
        ({"Expect": "100-continue, a-miracle"}, 417, "expectation_failed"),
        ({"X-HTTP-Method-Override": "GET"}, 400, "bad_request"),
    ],
)
def test_every_write_refuses_a_header_that_it_cannot_honour(world, node, header, status, code):
    revision = world.put("k", b"0123456789")
    for method, path in WRITES:
        response = world.ask(method, path, header, b"6789", node=node)
        assert (response.code, response.problem) == (status, code), (method, path)
    assert world.revision() == revision


def test_a_compressed_value_is_stored_only_without_content_encoding(world):
    value = gzip.compress(b"text")
    assert world.ask("PUT", "/kv/k", {"Content-Encoding": "gzip"}, value)["Accept-Encoding"] == "identity"
    assert world.ask("PUT", "/kv/k", {"Content-Encoding": "identity"}, value).code == 200
    assert world.value("k") == value


def test_a_character_set_in_content_encoding_is_no_compression(world):
    assert world.ask("PUT", "/kv/k", {"Content-Encoding": "UTF-8"}, b"text").code == 200
    assert world.value("k") == b"text"


@pytest.mark.parametrize("path", ["/raft/join", "/raft/remove", "/raft/transfer"])
@pytest.mark.parametrize(
    ("name", "code"),
    [("If-Match", "bad_condition"), ("If-None-Match", "bad_condition"), ("Idempotency-Key", "bad_request")],
)
def test_a_change_of_the_cluster_takes_no_condition_and_no_idempotency_key(world, path, name, code):
    response = world.ask("POST", path, {**JSON, name: '"1"'}, b"{}")
    assert response.problem == code
    assert name in response.json["detail"]


@pytest.mark.parametrize("path", ["/kv", "/watch", "/raft/backup"])
def test_a_read_without_an_etag_refuses_if_match(world, path):
    assert world.begin("GET", path, {"If-Match": '"1"'}).problem == "bad_condition"
    assert world.begin("GET", path, {"If-None-Match": '"1"'}).code == 200


def test_if_match_takes_precedence_over_a_date(world):
    headers = {"If-Match": f'"{world.put("k")}"', "If-Unmodified-Since": DATE}
    assert [world.ask("PUT", "/kv/k", headers, b"new").code for _ in range(2)] == [200, 412]


@pytest.mark.parametrize("header", [{"Range": "bytes=0-1"}, {"If-Modified-Since": DATE}, {"If-Unmodified-Since": DATE}])
def test_a_read_of_a_range_or_with_a_date_gets_the_whole_value(world, header):
    world.put("k", b"whole")
    response = world.ask("GET", "/kv/k", header)
    assert (response.code, response.body) == (200, b"whole")


@pytest.mark.parametrize("line", [b'If-Match : "1"', b'If-Match\t: "1"', b' If-Match: "1"'])
def test_a_malformed_condition_is_not_ignored(world, line):
    connection = world.connect()
    connection.send(b"PUT /kv/k HTTP/1.1\r\nHost: 127.0.0.1\r\nX: y\r\n%b\r\nContent-Length: 1\r\n\r\nv" % line)
    assert connection.response(1).code == 400
    assert world.value("k") is None


@pytest.mark.parametrize(
    ("accept", "content_type"),
    [
        ("*/*", "application/json"),
        ("Application/X-NDJSON", "application/x-ndjson"),
        ("application/x-ndjson; charset=utf-8", "application/x-ndjson"),
        ("application/json;q=0.5, application/x-ndjson", "application/x-ndjson"),
        ("application/json, application/x-ndjson;q=0.5", "application/json"),
        ("application/x-ndjson;q=0", "application/json"),
        ("application/x-ndjson;q=high", "application/json"),
        ("application/x-ndjson;q=0.5, */*", "application/x-ndjson"),
        ("application/x-ndjson-seq", "application/json"),
    ],
)
def test_accept_chooses_between_a_page_and_an_export(world, accept, content_type):
    assert world.begin("GET", "/kv", {"Accept": accept})["Content-Type"] == content_type


@pytest.mark.parametrize("key", ["a/../b", "./b", "a/.", "..", ".", "a\\..\\b", "ü/../{b}", "a..b/.c"])
def test_a_client_that_resolves_a_redirect_writes_the_same_key(world, key):
    target = "/kv/" + quote(key, safe="/\\{}")
    location = world.ask("PUT", target + "?ttl=1h", CURL, body=b"v", node="follower")["Location"]
    # Without its origin, the URL is resolved in full. Browsers also replace each backslash.
    resolved = urlsplit(urljoin("http://node/", location.replace("\\", "/").split("/", 3)[3]))
    assert resolved.query == "ttl=1h"
    assert unquote(resolved.path) == "/kv/" + key
    assert world.ask("PUT", target + "?forward", body=b"v", node="follower").json["key"] == key


@pytest.mark.parametrize(
    ("path", "headers", "body", "field"),
    [
        ("/txn", JSON, b'{"if":[{"key":"k","exists":true}],"if":[],"then":[{"put":{"key":"k","value":"v"}}]}', "if"),
        ("/txn", JSON, b'{"if":[{"key":"k","exists":true}],"\\u0069f":[]}', "if"),
        ("/txn", JSON, b'{"then":[{"put":{"key":"a","key":"k","value":"v"}}]}', "key"),
        ("/raft/remove", JSON, b'{"node_id":"a","node_id":"b"}', "node_id"),
        ("/kv", LINES, b'{"key":"k","value":"a","value":"b"}', "value"),
    ],
)
def test_a_repeated_field_is_an_error(world, path, headers, body, field):
    revision = world.revision()
    response = world.ask("POST", path, headers, body)
    assert (response.code, response.json["detail"]) == (400, f"the field `{field}` is given more than once")
    assert world.revision() == revision


def test_a_value_may_look_like_a_field(world):
    assert world.ask("POST", "/kv", LINES, b'{"key":"key","value":"value"}').json["written"] == 1
