"""Random requests get valid responses and cause no unexpected errors."""

import random

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from tests.support.memory_http import encode_request
from tests.support.world import ScriptedWorld

SEEDS = [
    encode_request("PUT", "/kv/a%2Fb?timeout=5s&forward", {"If-Match": '"4", "5"', "X-Request-ID": "id"}, b"value"),
    encode_request("GET", "/kv/a?min_revision=3&format=json", {"If-None-Match": 'W/"4", *'}),
    encode_request("GET", "/kv?prefix=a%2F&start=a%2Fb&limit=5&keys_only&cursor=AQABYWKq5MuM", {"X-Request-ID": "id"}),
    encode_request("PUT", "/kv/a", {"Transfer-Encoding": "chunked", "Expect": "100-continue"})
    + b"5;x=y\r\n12345\r\n0\r\nTrailer: 1\r\n\r\n",
    encode_request("POST", "/raft/join", {"Content-Type": "application/json"}, b'{"node_id":"n","raft_addr":"h:1000"}'),
    encode_request("GET", "http://127.0.0.1:9001/static/app.js", {"Accept": "*/*", "Origin": "null"}),
    encode_request("DELETE", "/kv/ключ", {"Sec-Fetch-Site": "same-origin", "Authorization": "Bearer t"}),
]
PIECES = [
    b"\r\n",
    b"\r\n\r\n",
    b"\x00",
    b"%",
    b"%FF",
    b"?",
    b"#",
    b":",
    b'"',
    b" ",
    b"\t",
    b"\xff",
    b"Content-Length: 5\r\n",
]


def mutate(data, rng):
    data = bytearray(data)
    for _ in range(rng.randint(1, 6)):
        at = rng.randrange(len(data) + 1)
        kind = rng.randrange(5)
        if kind == 0:
            data[at:at] = rng.choice(PIECES)
        elif kind == 1:
            del data[at : at + rng.randint(1, 20)]
        elif kind == 2:
            data[at : at + 1] = bytes([rng.randrange(256)])
        elif kind == 3:
            data[at:at] = data[rng.randrange(len(data) + 1) :][: rng.randint(1, 40)]
        else:
            other = rng.choice(SEEDS)
            data[at:at] = other[rng.randrange(len(other)) :]
    return bytes(data)


def check(world, connection, logged):
    for _ in range(3):
        world.pump()
    for response in connection.responses:
        assert response.code != 500, response
        if response.code >= 400 and response.body:
            assert response.problem
    assert [event for event in logged if "log_failure" in event] == []
    connection.disconnect()
    assert world.servers["node1"].body_bytes == 0


@pytest.mark.thorough(but_first=1)
@pytest.mark.parametrize("seed", range(10))
def test_mutated_requests_cause_no_internal_error(logged, seed):
    rng = random.Random(seed)
    world = ScriptedWorld(max_value_bytes=100, auth_reads=True)
    for _ in range(150):
        connection = world.connect()
        connection.methods = ["GET"] * 100
        data = mutate(rng.choice(SEEDS), rng)
        while data and not connection.closing:
            cut = rng.randint(1, len(data))
            connection.send(data[:cut])
            data = data[cut:]
        # The responses can only be parsed because no mutation is a HEAD request.
        check(world, connection, logged)


# A sample would never reach the later ones of these fixed examples, so it runs them all.
is_sampled = settings.default is settings.get_profile("sampled")
same_examples = settings(settings.get_profile("thorough") if is_sampled else settings.default, derandomize=True)


@same_examples
@given(path=st.binary(max_size=60), query=st.binary(max_size=40))
def test_any_target_gets_a_valid_response(path, query):
    world = ScriptedWorld()
    target = b"/kv/" + path + b"?" + query
    target = bytes(byte for byte in target if byte > 32 and byte != 127)
    response = world.ask("GET", target)
    assert response.code in (400, 404, 200, 504)
    if response.code != 200:
        assert response.problem


@same_examples
@given(
    name=st.sampled_from(["prefix", "start", "limit", "cursor", "count", "keys_only", "consistency", "timeout"]),
    value=st.binary(max_size=40),
)
def test_any_parameter_of_a_listing_gets_a_valid_response(name, value):
    world = ScriptedWorld()
    value = bytes(byte for byte in value if byte > 32 and byte != 127)
    response = world.ask("GET", b"/kv?" + name.encode() + b"=" + value)
    assert response.code in (400, 200)
    if response.code != 200:
        assert response.problem


@same_examples
@given(
    name=st.sampled_from(["If-Match", "If-None-Match", "Origin", "Authorization", "X-Request-ID", "Expect", "Accept"]),
    value=st.text(st.characters(max_codepoint=255, exclude_characters="\x00\r\n"), max_size=30),
)
def test_any_header_value_gets_a_valid_response(name, value):
    world = ScriptedWorld(auth_token="t")
    for method in ("GET", "PUT"):
        response = world.ask(method, "/kv/a", {name: value}, b"x" if method == "PUT" else None)
        assert response.code in (200, 400, 401, 403, 404, 412, 417)
        if response.code != 200:
            assert response.problem
