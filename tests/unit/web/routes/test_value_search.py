"""The flag ``in_values`` of a listing."""

import pytest

from minicloud.kv.commands import Put
from minicloud.web.routes import listing

pytestmark = pytest.mark.own_cluster


def pages(world, query):
    cursor = ""
    while cursor is not None:
        page = world.ask("GET", f"/kv?in_values&cursor={cursor}&{query}").json
        yield page
        cursor = page["next_cursor"]


def found(world, query):
    return [item["key"] for page in pages(world, query) for item in page["items"]]


def test_names_and_whole_values_are_searched(world):
    values = {"binary": b"\xff\xc3db-old\xfe", "db-old": b"", "long": b"x" * 9000 + b"DB-OLD", "text": "Größe".encode()}
    world.apply(*(Put(key, value) for key, value in values.items()))
    assert found(world, "contains=db-old") == ["binary", "db-old"]
    assert found(world, "contains=Db-old&ignore_case&keys_only") == ["binary", "db-old", "long"]
    assert found(world, "contains=GR%C3%96SSE&ignore_case") == ["text"]
    assert found(world, "contains=db.old") == []
    assert found(world, "contains=%EF%BF%BD") == []  # An invalid byte is no replacement character.
    before = world.revision()
    world.put("long", b"db-new")
    assert found(world, f"contains=OLD&at={before}") == ["long"]

    assert world.ask("GET", "/kv?in_values").problem == "bad_parameter"
    assert world.ask("GET", "/kv?in_values&contains=a", {"Accept": "application/x-ndjson"}).problem == "bad_parameter"


def test_a_page_searches_a_bounded_number_of_bytes_and_no_key_is_missed(world, monkeypatch):
    monkeypatch.setattr(listing, "MAX_SEARCHED_BYTES", 6)
    world.apply(*(Put(str(key), value) for key, value in enumerate(b"hit hit --- --- hit --- --- hit hit".split())))
    assert [page["searched"] for page in pages(world, "contains=hit&keys_only")] == [2, 2, 2, 2, 1]
    for limit in (1, 100):
        assert found(world, f"contains=hit&limit={limit}") == ["0", "1", "4", "7", "8"]


def test_the_text_may_come_in_a_header(world):
    world.apply(Put("one", "a+b ä%".encode()), Put("other", b"a b"))
    page = world.ask("GET", "/kv?contains_in_header&in_values", {"Minicloud-Contains": "a+b%20%C3%A4%25"}).json
    assert ([item["key"] for item in page["items"]], page["searched"]) == (["one"], 2)


@pytest.mark.parametrize(
    ("query", "text"),
    [("", None), ("", ""), ("", "%"), ("", "%FF"), ("", "a%0Ab"), ("&contains=b", "a"), ("&count", "a")],
)
def test_a_missing_or_bad_header_does_not_list_all_keys(world, query, text):
    headers = {} if text is None else {"Minicloud-Contains": text}
    assert world.ask("GET", f"/kv?contains_in_header{query}", headers).problem == "bad_parameter"


def test_the_prefix_may_come_in_a_header(world):
    world.apply(Put("a b/1", b""), Put("a+b/1", b""))
    headers = {"Minicloud-Prefix": "a+b%2F"}
    assert [item["key"] for item in world.ask("GET", "/kv?prefix_in_header", headers).json["items"]] == ["a+b/1"]
    assert world.ask("GET", "/kv?prefix_in_header&count", headers).json["count"] == 1
    assert world.ask("GET", "/kv?prefix_in_header&prefix=a", headers).problem == "bad_parameter"
    assert world.ask("GET", "/kv?prefix_in_header").problem == "bad_parameter"
