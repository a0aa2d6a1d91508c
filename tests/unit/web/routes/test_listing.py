"""GET /kv lists keys in pages, or counts them."""

import itertools
from urllib.parse import quote

import pytest
from twisted.internet.defer import Deferred

from minicloud.kv.commands import Delete, Put
from minicloud.node.errors import NotLeader, ReadTimeout
from minicloud.node.instruments import Operations
from minicloud.web.limits import MAX_PAGE_BYTES
from minicloud.web.routes import listing


def encoded(**parameters):
    return "&".join(f"{name}={quote(str(text), safe='')}" for name, text in parameters.items())


def page(world, node="leader", flags="", **parameters):
    response = world.ask("GET", f"/kv?{encoded(**parameters)}{flags}", node=node)
    assert response.code == 200, response
    return response.json


def keys_of(found):
    return [item["key"] for item in found["items"]]


def walk(world, node="leader", between=lambda: None, **parameters):
    """Return the keys of all pages, and the number of pages."""
    found = page(world, node, **parameters)
    keys, pages = keys_of(found), 1
    while found["next_cursor"] is not None:
        between()
        found = page(world, node, cursor=found["next_cursor"], **parameters)
        keys, pages = keys + keys_of(found), pages + 1
    return keys, pages


# Items


def test_each_item_equals_the_json_of_its_key(world, node):
    world.put("text", "значение".encode())
    world.put("text", b"new")
    world.put("bytes", b"\xff\x00")
    found = page(world, node)
    assert found["items"] == [world.ask("GET", f"/kv/{key}?format=json").json for key in ("bytes", "text")]
    assert found["next_cursor"] is None
    assert found["revision"] == world.revision()


def test_keys_only_may_keep_the_short_values(world):
    for key, value in {"a": b"123", "b": b"1234", "c": b"\xff", "d": b""}.items():
        world.put(key, value)
    items = page(world, flags="&keys_only", values_up_to=3)["items"]
    found = [(item["size_bytes"], item.get("value"), item.get("value_base64")) for item in items]
    assert found == [(3, "123", None), (4, None, None), (1, None, "/w=="), (0, "", None)]


def test_keys_only_replaces_the_values_by_their_sizes(world, node):
    created = world.put("a", b"1")
    written = world.put("a", b"12345")
    (item,) = page(world, node, flags="&keys_only")["items"]
    assert item == {
        "key": "a",
        "size_bytes": 5,
        "revision": written,
        "create_revision": created,
        "version": 2,
        "expires_in": None,
    }


def test_an_empty_store_has_one_empty_page(world, node):
    found = page(world, node, prefix="a")
    assert (found["items"], found["next_cursor"]) == ([], None)


def test_the_headers_of_a_page(world, node):
    world.put("a")
    response = world.ask("GET", "/kv", {"X-Request-ID": "mine"}, node=node)
    assert response["Content-Type"] == "application/json"
    assert response["Cache-Control"] == "no-store"
    assert response["Minicloud-Node"] == world.id_of(node)
    assert response["Minicloud-Leader"] == world.id_of("leader")
    assert response["Minicloud-Revision"] == str(response.json["revision"]) == str(world.revision(node))
    assert response["X-Request-ID"] == "mine"


@pytest.mark.parametrize("query", ["", "?prefix=a&limit=1", "?count"])
def test_head_returns_the_headers_of_get(world, query, node):
    world.fill(["a1", "a2"])
    world.ask("GET", "/kv", node=node)
    get, head = (world.ask(method, f"/kv{query}", {"X-Request-ID": "x"}, node=node) for method in ("GET", "HEAD"))
    del get.headers["content-length"]  # HEAD does not build the page
    assert (head.code, head.body, head.headers) == (200, b"", get.headers)


@pytest.mark.parametrize("method", ["PUT", "PATCH", "OPTIONS"])
def test_other_methods_return_405(world, method, node):
    response = world.ask(method, "/kv?prefix=a", body=b"x", node=node)
    assert (response.code, response.problem, response["Allow"]) == (
        405,
        "method_not_allowed",
        "DELETE, GET, HEAD, POST",
    )


def test_listings_do_not_count_as_reads_of_a_key(world):
    world.ask("GET", "/kv?prefix=secret")
    world.ask("HEAD", "/kv?limit=0")
    world.ask("PATCH", "/kv")
    assert [labels[:3] for labels in world.counts.requests] == [
        ("GET", "/kv", 200),
        ("HEAD", "/kv", 400),
        ("PATCH", "/kv", 405),
    ]
    assert world.counts.operations == Operations()


# Prefix, start, order

ODD_KEYS = [
    "a",
    "a b",
    "a+b",
    "a/../b",
    "a//b",
    "a//c",
    "a/b",
    "%2Fx",
    "/x",
    "100%",
    "?&=#",
    "é",
    "ключ/1",
    "ключ/2",
    "\ud7ff1",
    "\ue0001",
    "\uffff",
    "🔑",
    "🔑🔑",
    "\U0010ffff",
    "\U0010ffff\U0010ffffz",
]
ODD_PREFIXES = [
    "a//b",
    "a//",
    "a/",
    "a+",
    "a ",
    "%2Fx",
    "%",
    "/",
    "?&=",
    "100%",
    "клю",
    "ключ/",
    "🔑",
    "\ud7ff",
    "\ue000",
    "\uffff",
    "\U0010ffff",
    "\U0010ffff\U0010ffff",
    "none",
    "",
]


def by_bytes(keys):
    return sorted(keys, key=str.encode)


@pytest.fixture
def odd_world(world):
    world.fill(ODD_KEYS)
    return world


def test_a_prefix_selects_the_keys_that_begin_with_it(odd_world, node):
    for prefix in ODD_PREFIXES:
        expected = by_bytes(key for key in ODD_KEYS if key.startswith(prefix))
        assert keys_of(page(odd_world, node, prefix=prefix)) == expected
        assert walk(odd_world, node, prefix=prefix, limit=1)[0] == expected
        assert page(odd_world, node, prefix=prefix, flags="&count")["count"] == len(expected)


def test_start_is_inclusive_and_compares_bytes(odd_world, node):
    for start in ODD_PREFIXES:
        expected = by_bytes(key for key in ODD_KEYS if key.encode() >= start.encode())
        assert keys_of(page(odd_world, node, start=start)) == expected
        assert walk(odd_world, node, start=start, limit=3)[0] == expected
        assert page(odd_world, node, start=start, flags="&count")["count"] == len(expected)


def test_prefix_and_start_can_be_combined(world):
    world.fill(["a", "b1", "b2", "b3", "c"])
    assert keys_of(page(world, prefix="b", start="b2")) == ["b2", "b3"]
    assert keys_of(page(world, prefix="b", start="a")) == ["b1", "b2", "b3"]
    assert keys_of(page(world, prefix="b", start="c")) == []
    assert walk(world, prefix="b", start="b2", limit=1) == (["b2", "b3"], 2)


def test_a_query_may_have_a_plus_for_a_space_and_raw_utf8(odd_world):
    assert keys_of(odd_world.ask("GET", "/kv?prefix=a+").json) == ["a b"]
    assert keys_of(odd_world.ask("GET", "/kv?prefix=a%2B").json) == ["a+b"]
    assert keys_of(odd_world.ask("GET", "/kv?prefix=ключ").json) == ["ключ/1", "ключ/2"]


def test_the_longest_prefix_start_and_cursor_are_accepted_together(world):
    keys = ["ю" * 511 + "1", "ю" * 511 + "2", "ю" * 511 + "3"]
    world.fill(keys)
    assert walk(world, prefix="ю" * 511, start=keys[0], limit=1, timeout="300000ms") == (keys, 3)
    assert keys_of(page(world, prefix="ю" * 512)) == []


# Pages


def test_a_page_has_100_items_by_default_and_1000_at_most(world, node):
    world.fill([f"k{n:04}" for n in range(1001)])
    assert len(page(world, node)["items"]) == 100
    assert len(page(world, node, limit=1)["items"]) == 1
    assert len(page(world, node, limit=1000)["items"]) == 1000
    assert keys_of(page(world, node, limit=1000, cursor=page(world, node, limit=1000)["next_cursor"])) == ["k1000"]


@pytest.mark.parametrize("limit", [1, 2, 3, 4])
def test_the_last_page_has_no_cursor(world, limit):
    world.fill(["a", "b", "c", "d"])
    assert walk(world, limit=limit) == (["a", "b", "c", "d"], -(-4 // limit))


@pytest.mark.thorough
def test_each_key_is_listed_once_while_others_are_written_and_deleted(world, node):
    keys = [f"stay/{n:04}" for n in range(2500)]
    temporary = [f"{key}/temporary" for key in keys[::10]]
    world.fill([*keys, *temporary, "other", "stay"])
    turns = itertools.count()

    def change_others():
        turn = next(turns)
        world.apply(
            *(Delete(key) for key in temporary[turn * 12 : turn * 12 + 20]),
            *(Put(key, b"changed") for key in keys[turn::40]),
            Put(f"stay/{turn * 97:04}/new", b""),
            Put("stay/", b""),
        )

    found, pages = walk(world, node, between=change_others, prefix="stay/", limit=130)
    assert pages > 19
    assert found == by_bytes(set(found))
    assert [key for key in found if key in set(keys)] == keys
    assert set(found) - set(keys) <= set(temporary) | {f"stay/{n * 97:04}/new" for n in range(30)}


def test_contains_ignores_case_only_on_request(world, node):
    world.fill(["DB_HOST", "db/host", "port", "Ärger"])
    assert keys_of(page(world, node, contains="host")) == ["db/host"]
    assert keys_of(page(world, node, contains="Host", ignore_case="true")) == ["DB_HOST", "db/host"]
    assert keys_of(page(world, node, contains="äR", ignore_case="true")) == ["Ärger"]
    assert world.ask("GET", "/kv?prefix=db&ignore_case", node=node).problem == "bad_parameter"


def test_contains_finds_text_anywhere_in_a_key_and_returns_the_number_of_searched_keys(world, node, monkeypatch):
    world.fill(["ann", "joanna", "users/ann", "users/bob", "zoo"])
    found = page(world, node, contains="ann")
    assert (keys_of(found), found["searched"], found["next_cursor"]) == (["ann", "joanna", "users/ann"], 5, None)
    assert keys_of(page(world, node, contains="ann", prefix="users/")) == ["users/ann"]
    assert "searched" not in page(world, node)
    monkeypatch.setattr(listing, "MAX_SEARCHED_KEYS", 2)
    pages = [page(world, node, contains="zoo")]
    while pages[-1]["next_cursor"] is not None:
        pages.append(page(world, node, contains="zoo", cursor=pages[-1]["next_cursor"]))
    assert [(keys_of(one), one["searched"]) for one in pages] == [([], 2), ([], 2), (["zoo"], 1)]
    assert walk(world, node, contains="n", limit=1)[0] == ["ann", "joanna", "users/ann"]
    assert world.ask("GET", "/kv?contains=a&delimiter=/", node=node).problem == "bad_parameter"


def test_a_cursor_is_valid_although_its_key_was_deleted(world, node):
    world.fill(["a", "b", "c"])
    cursor = page(world, node, limit=2)["next_cursor"]
    world.apply(Delete("b"), Put("b0", b""), Put("a9", b""))
    assert keys_of(page(world, node, cursor=cursor)) == ["b0", "c"]


def test_a_cursor_is_valid_on_every_node_and_with_other_parameters(world):
    world.fill(["a", "b", "c", "d"])
    cursor = page(world, limit=1)["next_cursor"]
    assert keys_of(page(world, "follower", cursor=cursor, limit=2, flags="&keys_only")) == ["b", "c"]
    assert keys_of(page(world, "other", cursor=cursor, start="c")) == ["c", "d"]


@pytest.mark.thorough
def test_a_cursor_needs_no_encoding_and_can_be_empty(world):
    world.fill(ODD_KEYS)
    for limit in range(1, len(ODD_KEYS)):
        cursor = page(world, limit=limit)["next_cursor"]
        assert quote(cursor, safe="") == cursor
    assert len(world.ask("GET", "/kv?cursor=").json["items"]) == len(ODD_KEYS)


# The size of a page


@pytest.fixture
def large(scripted):
    """Ten keys with values of 900 KiB. Half of them are text, the others need base64."""
    for n in range(10):
        scripted.cluster.put(f"k{n}", (b"x", b"\xff")[n % 2] * 900 * 1024, revision=n)
    return scripted


@pytest.mark.thorough
def test_a_page_of_large_values_has_fewer_items(large):
    response = large.ask("GET", "/kv?limit=1000")
    assert keys_of(response.json) == ["k0"]
    assert walk(large, limit=1000) == ([f"k{n}" for n in range(10)], 10)


@pytest.mark.thorough
def test_a_page_with_several_items_does_not_exceed_the_maximum_size(scripted):
    sizes = [0, 1, 500_000, 1_000_000, 900_000, 2 * 1024 * 1024, 700_000, 3 * 1024 * 1024, 10, 1_048_000, 1_048_500, 9]
    for n, size in enumerate(sizes):
        scripted.cluster.put(f"k{n:02}", b"x" * size, revision=n)
    keys, cursor = [], ""
    while cursor is not None:
        response = scripted.ask("GET", f"/kv?cursor={cursor}")
        items = response.json["items"]
        assert len(items) == 1 or sum(len(item["value"]) for item in items) <= MAX_PAGE_BYTES
        assert len(items) == 1 or len(response.body) <= MAX_PAGE_BYTES + 1024
        keys, cursor = keys + keys_of(response.json), response.json["next_cursor"]
    assert keys == sorted(scripted.cluster.records)


@pytest.mark.thorough
def test_the_size_of_a_page_includes_escapes(scripted):
    for n in range(3):
        scripted.cluster.put(f"k{n}", b"\0" * 300_000, revision=n)
    assert keys_of(page(scripted)) == ["k0"]
    assert walk(scripted) == (["k0", "k1", "k2"], 3)


@pytest.mark.thorough
def test_a_page_can_have_a_single_larger_item(scripted):
    scripted.cluster.put("k", b"\0" * 8 * 1024 * 1024, revision=1)
    (item,) = page(scripted)["items"]
    assert len(item["value"]) == 8 * 1024 * 1024


def test_omitted_values_do_not_count(large):
    large.cluster.put("k9", b"x" * (MAX_PAGE_BYTES + 1), revision=9)
    found = page(large, flags="&keys_only")
    assert (len(found["items"]), found["next_cursor"]) == (10, None)


def test_a_page_has_room_for_a_thousand_small_values(scripted):
    for n in range(1000):
        scripted.cluster.put(f"k{n:04}", b"x" * 1024, revision=n)
    assert len(page(scripted, limit=1000)["items"]) == 1000


# Counting


def test_count_returns_the_number_of_keys_and_the_revision(world, node):
    world.fill(["a/1", "a/2", "b"])
    assert world.ask("GET", "/kv?count", node=node).json == {"count": 3, "revision": world.revision()}
    assert world.ask("GET", "/kv?count&prefix=a/", node=node).json["count"] == 2
    assert world.ask("GET", "/kv?count=true&prefix=a/&start=a/2", node=node).json["count"] == 1
    assert world.ask("GET", "/kv?count=0&limit=2", node=node).json["next_cursor"]
    world.apply(Delete("a/1"))
    response = world.ask("GET", "/kv?count&prefix=a/", node=node)
    assert response.json == {"count": 1, "revision": world.revision()}
    assert response["Minicloud-Revision"] == str(world.revision())


# Consistency, as for single keys


def test_a_listing_waits_for_the_barrier(scripted, node):
    barrier = Deferred()
    scripted.node(node).script.append(barrier)
    connection = scripted.connect(node)
    connection.request("GET", "/kv?timeout=3s")
    assert connection.responses == []
    scripted.put("a")
    barrier.callback(None)
    response = connection.response()
    assert keys_of(response.json) == ["a"]
    assert response.json["revision"] == scripted.revision() == int(response["Minicloud-Revision"])
    assert ("read_barrier", 3.0) in scripted.node(node).calls


@pytest.mark.thorough(but_first=1)
@pytest.mark.parametrize("what", ["", "&count"])
@pytest.mark.parametrize("query", ["stale", "consistency=stale"])
def test_a_stale_listing_works_without_a_leader_and_returns_its_age(world, query, what, node):
    revision = world.put("a")
    assert world.ask("GET", f"/kv?min_revision={revision}", node=node).code == 200
    world.lose_leader()
    response = world.ask("GET", f"/kv?{query}{what}", node=node)
    assert response.code == 200
    assert response.json["revision"] >= revision
    assert int(response["Minicloud-Last-Contact-Ms"]) >= 0


@pytest.mark.parametrize("what", ["", "&count"])
def test_a_listing_without_a_leader_returns_503(world, what, node):
    world.lose_leader()
    response = world.ask("GET", f"/kv?timeout=200ms{what}", node=node)
    assert (response.code, response.problem, response["Retry-After"]) == (503, "no_leader", "1")


def test_min_revision_waits_for_that_revision(world, node):
    connection = world.connect(node)
    connection.request("GET", f"/kv?min_revision={world.revision(node) + 2}")
    world.put("a")
    assert connection.responses == []
    world.put("b")
    assert keys_of(connection.response().json) == ["a", "b"]


@pytest.mark.parametrize(
    ("error", "code", "problem"), [(ReadTimeout("late"), 504, "read_timeout"), (NotLeader(None), 503, "no_leader")]
)
def test_errors_of_the_read_are_returned(scripted, error, code, problem):
    scripted.leader.script.append(error)
    response = scripted.ask("GET", "/kv")
    assert (response.code, response.problem) == (code, problem)
