"""Listings: requests, parsed responses, and pages from the real HTTP routes."""

import inspect
import json
import re

import pytest
from twisted.internet.defer import Deferred

from minicloud.client import ErrorResponse, InvalidResponse, Item, Page, Unavailable
from minicloud.client.requests import MAX_RESPONSE_BYTES
from minicloud.common.limits import MAX_VALUE_BYTES_LIMIT
from tests.support.scripted_servers import Network, document, problem, raw

A, B = "a:9001", "b:9002"
FIRST, SECOND = "127.0.0.1:9001", "127.0.0.1:9002"
NUMBERS = {"revision": 9, "create_revision": 7, "version": 2, "expires_in": None}


def listing(*items, revision=9, next_cursor=None):
    return document({"items": list(items), "revision": revision, "next_cursor": next_cursor})


def query_of(seen):
    return seen.uri.partition("?")[2].partition("timeout=")[0].rstrip("&")


# Requests


@pytest.mark.parametrize(
    ("options", "query"),
    [
        ({}, "limit=100"),
        ({"prefix": "a//b"}, "prefix=a%2F%2Fb&limit=100"),
        ({"prefix": "ключ"}, "prefix=%D0%BA%D0%BB%D1%8E%D1%87&limit=100"),
        ({"prefix": "%2F+ &=#"}, "prefix=%252F%2B%20%26%3D%23&limit=100"),
        ({"prefix": "\udcff"}, "prefix=%FF&limit=100"),
        ({"start": "a b", "limit": 7}, "start=a%20b&limit=7"),
        ({"keys_only": True, "cursor": "AQ-_"}, "limit=100&cursor=AQ-_&keys_only"),
        ({"stale": True}, "limit=100&stale"),
        ({"min_revision": 5}, "limit=100&min_revision=5"),
    ],
)
def test_a_page_sends_its_arguments_as_a_query(network: Network, options, query) -> None:
    network.serve(A, listing())
    network.result(network.client(A).page(**options))
    (seen,) = network.seen
    assert (seen.method, seen.uri.partition("?")[0], query_of(seen)) == ("GET", "/kv", query)
    assert "timeout=" in seen.uri


@pytest.mark.parametrize(
    ("options", "query"),
    [
        ({}, "count"),
        ({"prefix": "a+", "start": "b"}, "prefix=a%2B&start=b&count"),
        ({"stale": True}, "count&stale"),
        ({"min_revision": 5}, "count&min_revision=5"),
    ],
)
def test_count_sends_its_arguments_as_a_query(network: Network, options, query) -> None:
    network.serve(A, document({"count": 12, "revision": 30}))
    assert network.result(network.client(A).count(**options)) == 12
    assert query_of(network.seen[0]) == query


# Responses


@pytest.mark.parametrize("method", ["count", "page", "pages", "list", "history", "history_page"])
def test_every_argument_of_a_listing_changes_its_request(network: Network, method) -> None:
    empty = {"items": [], "versions": [], "forgotten": [], "count": 0, "revision": 9, "next_cursor": None}
    network.serve(A, always=document(empty))
    function = getattr(network.client(A), method)

    async def request_for(**arguments):
        called = function(**arguments)
        await (anext(called, None) if hasattr(called, "__anext__") else called)
        return re.sub("timeout=[^&]*", "", network.seen[-1].uri)

    plain = network.result(Deferred.fromCoroutine(request_for()))
    for name, parameter in inspect.signature(function).parameters.items():
        example = True if parameter.annotation == "bool" else "7" if parameter.annotation.startswith("str") else 7
        assert network.result(Deferred.fromCoroutine(request_for(**{name: example}))) != plain, f"{name} is dropped"


def test_a_page_is_parsed(network: Network) -> None:
    network.serve(
        A,
        listing(
            {"key": "a", "value": "ю"} | NUMBERS,
            {"key": "b", "value_base64": "/wA="} | NUMBERS,
            {"key": "c", "size_bytes": 5} | NUMBERS,
            next_cursor="more",
        ),
    )
    assert network.result(network.client(A).page()) == Page(
        (
            Item("a", "ю".encode(), 9, 7, 2, size_bytes=2),
            Item("b", b"\xff\x00", 9, 7, 2, size_bytes=2),
            Item("c", None, 9, 7, 2, size_bytes=5),
        ),
        revision=9,
        next_cursor="more",
    )


def test_the_last_page_has_an_empty_cursor(network: Network) -> None:
    network.serve(A, listing())
    assert network.result(network.client(A).page()) == Page((), 9, "")


@pytest.mark.parametrize(
    "reply",
    [
        raw(200, b"<html>"),
        document({"items": None, "revision": 1}),
        document({"items": [], "next_cursor": None}),
        document({"items": [], "revision": 1}),
        listing(next_cursor=7),
        listing("a"),
        listing({"value": "x"} | NUMBERS),
        listing({"key": "a", "value": "x"}),
        listing({"key": "a"} | NUMBERS),
        listing({"key": "a", "value": "\ud800"} | NUMBERS),
        listing({"key": "a", "value_base64": "%%%"} | NUMBERS),
        listing({"key": "a", "value_base64": "abc"} | NUMBERS),
        listing({"key": "a", "value_base64": "é"} | NUMBERS),
    ],
)
def test_an_invalid_listing_is_an_error(network: Network, reply) -> None:
    network.serve(A, reply)
    with pytest.raises(InvalidResponse):
        network.result(network.client(A).page())


def test_an_invalid_count_is_an_error(network: Network) -> None:
    network.serve(A, document({"count": "many"}))
    with pytest.raises(InvalidResponse, match="count"):
        network.result(network.client(A).count())


def test_the_error_names_the_invalid_parameter(network: Network) -> None:
    network.serve(A, problem(400, "bad_parameter", "limit: expected a number from 1 to 1000, not '0'"))
    with pytest.raises(ErrorResponse, match="limit"):
        network.result(network.client(A).page(limit=0))


def test_a_listing_is_retried_on_the_next_server(network: Network) -> None:
    network.serve(A, problem(503, "no_leader", retryable=True))
    network.serve(B, listing(revision=4))
    assert network.result(network.client(A, B).page()).revision == 4


def test_the_largest_configurable_value_fits_in_a_response() -> None:
    longest_escape = len(r"\u0000")
    assert longest_escape * MAX_VALUE_BYTES_LIMIT + 10_000 < MAX_RESPONSE_BYTES


# With the real routes


async def all_pages(client, *args, **options):
    return [page async for page in client.pages(*args, **options)]


def fill(cluster, keys):
    for number, key in enumerate(keys, start=1):
        cluster.put(key, key.encode(), revision=number)


@pytest.mark.parametrize("server", [FIRST, SECOND])
def test_pages_return_all_keys(network, cluster, server) -> None:
    keys = [f"users/{number:03}" for number in range(25)]
    fill(cluster, [*keys, "other", "users"])
    pages = network.result(all_pages(network.client(server), "users/", limit=10))
    assert [len(page.items) for page in pages] == [10, 10, 5]
    assert [item.key for page in pages for item in page.items] == keys
    assert [item.value for item in pages[0].items] == [key.encode() for key in keys[:10]]
    assert network.result(network.client(server).count("users/", start="users/020")) == 5


@pytest.mark.parametrize(
    "prefix", ["a//b", "ключ", "%2Fx", "+", " ", "&limit=0", "\U0010ffff", "🔑", "a b?c#d&e", "é" * 512]
)
def test_every_prefix_arrives_unchanged(network, cluster, prefix) -> None:
    fill(cluster, [prefix, "a", "z", "\ue000"])
    client = network.client(SECOND)
    assert [item.key for item in network.result(client.page(prefix, start=prefix, stale=True)).items] == [prefix]
    assert network.result(client.count(prefix)) == 1


def test_pages_can_start_at_a_key_and_omit_the_values(network, cluster) -> None:
    fill(cluster, ["a", "b", "c", "d"])
    pages = network.result(all_pages(network.client(FIRST), start="b", limit=2, keys_only=True))
    assert [(item.key, item.value, item.size_bytes) for page in pages for item in page.items] == [
        ("b", None, 1),
        ("c", None, 1),
        ("d", None, 1),
    ]


def test_pages_raise_the_error_of_the_listing(network, cluster) -> None:
    cluster.leader = None
    with pytest.raises(Unavailable):
        network.result(all_pages(network.client(FIRST, timeout_s=1.0)))
    with pytest.raises(ErrorResponse, match="cursor"):
        network.result(network.client(FIRST).page(cursor="x", stale=True))


@pytest.mark.parametrize("end", [b"}", b""], ids=["whole", "cut off"])
def test_a_large_later_page_is_read_like_any_other(network: Network, end: bytes) -> None:
    item = {"key": "k", "value": "é" * 70_000, "revision": 5, "create_revision": 4, "version": 2, "lease": 7}
    body = json.dumps({"items": [item], "revision": 5, "next_cursor": None}).encode()[:-1] + end
    network.serve("a:9001", always=raw(200, body))
    for cursor in ("", "later"):
        reading = network.client("a:9001").page(cursor=cursor)
        if end:
            assert [found.document for found in network.result(reading).items] == [item]
        else:
            with pytest.raises(InvalidResponse):
                network.result(reading)


def test_an_export_that_ends_within_a_line_is_an_error_although_its_body_ends_properly(network: Network) -> None:
    async def export() -> list[bytes]:
        return [piece async for piece in network.client("a:9001").export()]

    network.serve("a:9001", raw(200, b'{"key":"a","value":"1"}\n{"key":"b","val', content_type="application/x-ndjson"))
    with pytest.raises(Unavailable, match="before the last key"):
        network.result(export())
