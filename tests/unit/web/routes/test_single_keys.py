"""GET, HEAD, PUT and DELETE of a key."""

import re
from email.utils import parsedate_to_datetime

import pytest

from minicloud.http.problems import Problem
from minicloud.kv.commands import ALWAYS, Delete, Put
from minicloud.node.instruments import Operations
from minicloud.web.limits import MAX_CONDITION_TAGS
from minicloud.web.member_clocks import MAX_DATE_LAG_S
from minicloud.web.middleware.headers import mismatched, not_modified


def test_put_stores_any_bytes_and_returns_the_revision(world):
    value = bytes(range(256)) * 4
    response = world.ask("PUT", "/kv/a", body=value)
    assert response.code == 200
    assert response["Content-Type"] == "application/json"
    revision = world.revision()
    assert response.json == {"key": "a", "revision": revision, "created": True}
    assert response["ETag"] == f'"{revision}"'
    assert response["Minicloud-Revision"] == str(revision)
    assert world.ask("GET", "/kv/a").body == value


def test_put_of_an_existing_key_does_not_create_it(world):
    first = world.put("a")
    assert world.ask("PUT", "/kv/a", body=b"2").json == {"key": "a", "revision": first + 1, "created": False}


def test_an_empty_value_is_a_value(world):
    world.put("a", b"")
    response = world.ask("GET", "/kv/a")
    assert (response.code, response.body, response["Content-Length"]) == (200, b"", "0")


def test_put_without_a_body_stores_the_empty_value(world):
    assert world.ask("PUT", "/kv/a").code == 200
    assert world.value("a") == b""


@pytest.mark.parametrize(
    "content_type",
    [
        "application/x-www-form-urlencoded",
        "multipart/form-data; boundary=x",
        "application/json",
        "text/plain; charset=latin-1",
    ],
)
def test_the_content_type_does_not_change_the_value(world, node, content_type):
    body = b"a=1&b=%20+\r\n--x\r\n"
    assert world.ask("PUT", "/kv/a?forward", {"Content-Type": content_type}, body, node=node).code == 200
    assert world.value("a") == body


def test_get_returns_raw_bytes_that_a_browser_does_not_execute(world, node):
    revision = world.put("a", b"<script>alert(1)</script>")
    response = world.ask("GET", "/kv/a", node=node)
    assert response.code == 200
    assert response.body == b"<script>alert(1)</script>"
    assert response["Content-Type"] == "application/octet-stream"
    assert response["X-Content-Type-Options"] == "nosniff"
    assert response["Content-Security-Policy"] == "sandbox"
    assert response["ETag"] == f'"{revision}"'
    assert response["Minicloud-Revision"] == str(revision)


def test_a_missing_key_returns_404(world, node):
    response = world.ask("GET", "/kv/missing", node=node)
    assert (response.code, response.problem) == (404, "key_not_found")
    assert response["Cache-Control"] == "no-store", "a cache could hide the key once it exists"
    assert response.json["title"] == "Key not found"
    assert response.json["retryable"] is False


def test_head_returns_the_headers_of_get(world, node):
    world.put("a", b"12345")
    get, head = (world.ask(method, "/kv/a", {"X-Request-ID": "x"}, node=node) for method in ("GET", "HEAD"))
    assert (head.code, head.body, head.headers) == (200, b"", get.headers)
    assert head["Content-Length"] == "5"


def test_head_of_a_missing_key_returns_404_without_a_body(world):
    response = world.ask("HEAD", "/kv/missing")
    assert (response.code, response.body) == (404, b"")
    assert int(response["Content-Length"]) > 0


def test_delete_returns_whether_the_key_existed(world, node):
    put = world.put("a")
    assert world.ask("DELETE", "/kv/a?forward", node=node).json == {"key": "a", "revision": put + 1, "deleted": True}
    assert world.ask("DELETE", "/kv/a?forward", node=node).json == {"key": "a", "revision": put + 2, "deleted": False}
    assert world.ask("GET", "/kv/a").code == 404


# format=json


def test_json_has_text_as_value(world, node):
    created = world.put("ключ", "значение".encode())
    written = world.put("ключ", "новое\n".encode())
    response = world.ask("GET", "/kv/ключ?format=json", node=node)
    assert response["Content-Type"] == "application/json"
    assert response["ETag"] == f'"{written}"'
    assert response.json == {
        "key": "ключ",
        "value": "новое\n",
        "revision": written,
        "create_revision": created,
        "version": 2,
        "expires_in": None,
    }


def test_json_has_other_bytes_as_value_base64(world):
    world.put("a", b"\xff\x00\xfe")
    item = world.ask("GET", "/kv/a?format=json").json
    assert item["value_base64"] == "/wD+"
    assert "value" not in item


def test_format_raw_returns_the_value(world):
    world.put("a", b"x")
    assert world.ask("GET", "/kv/a?format=raw").body == b"x"


def test_an_unknown_format_is_rejected(world):
    assert world.ask("GET", "/kv/a?format=xml").problem == "bad_parameter"


# Conditions


def test_a_write_with_the_current_revision_in_if_match_succeeds(world):
    first = world.put("a")
    second = world.ask("PUT", "/kv/a", {"If-Match": f'"{first}"'}, b"new").json["revision"]
    assert world.ask("DELETE", "/kv/a", {"If-Match": f'"{first}", "{second}"'}).code == 200


@pytest.mark.parametrize("method", ["PUT", "DELETE"])
def test_a_write_with_another_revision_in_if_match_returns_the_current_one(world, node, method):
    revision = world.put("a")
    response = world.ask(method, "/kv/a?forward", {"If-Match": f'"{revision - 1}"'}, b"new", node=node)
    assert (response.code, response.problem) == (412, "precondition_failed")
    assert response.json["current_revision"] == revision
    assert response["ETag"] == f'"{revision}"'
    assert world.value("a") == b"value"


@pytest.mark.parametrize("method", ["PUT", "DELETE"])
def test_if_match_star_needs_the_key_to_exist(world, node, method):
    response = world.ask(method, "/kv/a?forward", {"If-Match": "*"}, b"new", node=node)
    assert response.problem == "precondition_failed"
    assert response.json["current_revision"] is None
    world.put("a")
    assert world.ask(method, "/kv/a?forward", {"If-Match": "*"}, b"new", node=node).code == 200


def test_if_none_match_star_only_creates_a_key(world, node):
    created = world.ask("PUT", "/kv/a?forward", {"If-None-Match": "*"}, b"1", node=node)
    assert created.code == 200
    response = world.ask("PUT", "/kv/a?forward", {"If-None-Match": "*"}, b"2", node=node)
    assert (response.code, response.json["current_revision"]) == (412, created.json["revision"])
    assert world.value("a") == b"1"


@pytest.mark.parametrize(("method", "if_missing"), [("PUT", 200), ("DELETE", 200), ("GET", 404)])
def test_revision_zero_matches_only_a_missing_key(world, method, if_missing):
    body = b"new" if method == "PUT" else None
    assert world.ask(method, "/kv/a", {"If-Match": '"0"'}, body).code == if_missing
    world.put("a")
    assert world.ask(method, "/kv/a", {"If-Match": '"0"'}, body).code == 412
    assert world.value("a") == b"value"


@pytest.mark.parametrize("target", ["/kv/a", "/kv/a?format=json", "/kv/a?stale", "/kv/a?at=%d", "/v1/kv/a?raw"])
def test_no_browser_may_store_a_value(world, target):
    response = world.ask("GET", target.replace("%d", str(world.put("a"))))
    assert (response.code, response["Cache-Control"]) == (200, "no-store")


def test_a_delete_with_if_none_match_star_never_deletes_a_key(world, node):
    assert world.ask("DELETE", "/kv/a?forward", {"If-None-Match": "*"}, node=node).json["deleted"] is False
    revision = world.put("a")
    response = world.ask("DELETE", "/kv/a?forward", {"If-None-Match": "*"}, node=node)
    assert (response.code, response.problem) == (412, "precondition_failed")
    assert (response.json["current_revision"], world.value("a")) == (revision, b"value")


@pytest.mark.thorough(but_first=4)
@pytest.mark.parametrize(
    "headers",
    [
        {"If-Match": 'W/"4"'},
        {"If-Match": "04"},
        {"If-Match": '"4'},
        {"If-Match": "4 5"},
        {"If-Match": "'4'"},
        {"If-Match": '"04"'},
        {"If-Match": '"abc"'},
        {"If-Match": '"-1"'},
        {"If-Match": '""'},
        {"If-Match": ""},
        {"If-Match": '"4",'},
        {"If-Match": '"4" "5"'},
        {"If-Match": '"4", *'},
        {"If-Match": '"4", "0"'},
        {"If-Match": '"9223372036854775808"'},
        {"If-Match": '"99999999999999999999"'},
        {"If-Match": ",".join(['"4"'] * 66)},
        {"If-None-Match": '"4"'},
        {"If-None-Match": 'W/"4"'},
        {"If-None-Match": "**"},
        {"If-None-Match": ""},
        {"If-None-Match": "*", "If-Match": '"4"'},
    ],
    ids=str,
)
@pytest.mark.parametrize("method", ["PUT", "DELETE"])
def test_an_invalid_condition_is_rejected(world, method, headers):
    world.put("a")
    response = world.ask(method, "/kv/a", headers, b"new")
    assert (response.code, response.problem) == (400, "bad_condition")
    assert world.value("a") == b"value"


def test_a_condition_has_a_maximum_number_of_revisions(world):
    revision = world.ask("PUT", "/kv/a", body=b"v").json["revision"]
    tags = [f'"{revision}"'] * MAX_CONDITION_TAGS
    assert world.ask("PUT", "/kv/a", {"If-Match": ", ".join([*tags, '"1"'])}, b"new").code == 400
    assert world.ask("PUT", "/kv/a", {"If-Match": ", ".join(tags)}, b"new").code == 200


def test_a_revision_needs_no_quotes_because_powershell_drops_them(world):
    revision = world.put("a")
    assert world.ask("GET", "/kv/a", {"If-None-Match": f"{revision}"}).code == 304
    assert world.ask("GET", "/kv/a", {"If-Match": f"{revision + 1}"}).code == 412
    assert world.ask("PUT", "/kv/a", {"If-Match": f"{revision + 1}"}, b"wrong").code == 412
    revision = world.ask("PUT", "/kv/a", {"If-Match": f"{revision}"}, b"new").json["revision"]
    assert world.value("a") == b"new"
    assert world.ask("DELETE", "/kv/a", {"If-Match": f"1, {revision}"}).json["deleted"]


def test_a_condition_can_have_several_headers(world):
    revision = world.put("a")
    assert world.ask("PUT", "/kv/a", [("If-Match", '"1"'), ("If-Match", f'"{revision}"')], b"new").code == 200


@pytest.mark.parametrize("tag", ['"%d"', 'W/"%d"', "*", '"3", "%d"', '"x" , W/"%d"', ',"%d",'])
@pytest.mark.parametrize("method", ["GET", "HEAD"])
def test_a_read_with_the_current_revision_in_if_none_match_returns_304(world, method, tag, node):
    revision = world.put("a")
    response = world.ask(method, "/kv/a", {"If-None-Match": tag.replace("%d", str(revision))}, node=node)
    assert (response.code, response.body, response["ETag"]) == (304, b"", f'"{revision}"')
    assert response["Minicloud-Revision"] == str(revision)
    assert response.get("Content-Length") is None


@pytest.mark.parametrize("tag", ['"0"', '"%d0"', '"opaque"', '"%d1","%d2"', '""'])
def test_a_read_with_another_revision_in_if_none_match_returns_the_value(world, tag):
    for _ in range(3):
        revision = world.put("a")
    assert world.ask("GET", "/kv/a", {"If-None-Match": tag.replace("%d", str(revision))}).code == 200


@pytest.mark.parametrize(("tag", "code"), [("0", 304), ('"3", "0"', 304), ('"3"', 404), ("*", 404)])
def test_a_missing_key_is_not_modified_only_for_a_client_that_has_seen_revision_zero(world, tag, code, node):
    response = world.ask("GET", "/kv/none", {"If-None-Match": tag}, node=node)
    assert (response.code, response.get("ETag")) == (code, None)


@pytest.mark.parametrize("tag", ["x", '"4', 'W"4"', '"a" "b"'])
def test_an_invalid_tag_on_get_is_rejected(world, tag):
    world.put("a")
    assert world.ask("GET", "/kv/a", {"If-None-Match": tag}).problem == "bad_condition"


@pytest.mark.parametrize(("name", "check"), [(b"if-match", mismatched), (b"if-none-match", not_modified)])
def test_a_condition_full_of_spaces_takes_no_time(name, check):
    """If the time grew with the square of their number, this test would take hours."""
    with pytest.raises(Problem, match="or entity tags"):
        check({name: b'"1",' + b" " * 1_000_000 + b"x"}, 1)


def test_get_supports_if_match(world):
    revision = world.put("a")
    assert world.ask("GET", "/kv/a", {"If-Match": f'"{revision}"'}).code == 200
    assert world.ask("GET", "/kv/a", {"If-Match": f'W/"{revision}"'}).code == 412
    assert world.ask("GET", "/kv/a", {"If-Match": f'"{revision + 1}"'}).json["current_revision"] == revision
    assert world.ask("GET", "/kv/b", {"If-Match": "*"}).code == 412


# Every response


@pytest.mark.parametrize(
    ("method", "target"),
    [
        ("GET", "/kv/a"),
        ("PUT", "/kv/a?redirect"),
        ("GET", "/health"),
        ("GET", "/raft/status"),
        ("GET", "/nothing"),
        ("POST", "/raft/join"),
        ("GET", "/metrics"),
    ],
)
def test_every_response_has_common_headers(world, method, target, node):
    response = world.ask(method, target, node=node)
    assert response["Minicloud-Node"] == world.id_of(node)
    assert response["Minicloud-Leader"] == world.id_of("leader")
    assert response["Minicloud-Revision"] == str(world.revision(node))
    assert re.fullmatch(rf"{world.id_of(node)}-[0-9a-f]+", response["X-Request-ID"])
    # Followers read the clock that stamps the writes from this header.
    assert 0 <= world.node(node).wall_s() - parsedate_to_datetime(response["Date"]).timestamp() <= MAX_DATE_LAG_S
    assert response["X-Content-Type-Options"] == "nosniff"
    assert "access-control-allow-origin" not in response.headers


def test_without_a_leader_there_is_no_minicloud_leader_header(scripted):
    scripted.cluster.leader = None
    assert scripted.ask("GET", "/health").get("Minicloud-Leader") is None


def test_the_request_id_is_echoed(world):
    assert world.ask("GET", "/kv/a", {"X-Request-ID": "abc/123:x"})["X-Request-ID"] == "abc/123:x"


@pytest.mark.parametrize(
    ("sent", "echoed"), [("a b\tc", "abc"), ("i\xe9d", "id"), ("x" * 500, "x" * 128)], ids=["spaces", "latin-1", "long"]
)
def test_invalid_characters_of_a_request_id_are_removed(world, sent, echoed):
    assert world.ask("GET", "/kv/a", {"X-Request-ID": sent})["X-Request-ID"] == echoed


@pytest.mark.parametrize("sent", ["", "\xff\xfe"])
def test_an_unusable_request_id_is_replaced(world, sent):
    assert world.ask("GET", "/kv/a", {"X-Request-ID": sent})["X-Request-ID"].startswith(world.id_of("leader") + "-")


def test_each_request_without_an_id_gets_another_one(world):
    assert world.ask("GET", "/health")["X-Request-ID"] != world.ask("GET", "/health")["X-Request-ID"]


# Commands and metrics


def test_a_write_without_a_condition_proposes_a_command_without_one(scripted):
    scripted.ask("PUT", "/kv/a", body=b"x")
    scripted.ask("DELETE", "/kv/a?timeout=250ms")
    assert scripted.leader.calls == [("propose", Put("a", b"x", ALWAYS), 10.0), ("propose", Delete("a", ALWAYS), 0.25)]


def test_requests_are_counted_by_route_and_not_by_key(world):
    world.put("secret-key")
    world.ask("GET", "/kv/secret-key")
    world.ask("DELETE", "/kv/secret-key")
    world.ask("GET", "/kv/secret-key")
    world.ask("BREW", "/kv/secret-key")
    world.ask("GET", "/secret-path")
    assert world.counts.operations == Operations(puts=1, gets=2, deletes=1)
    assert [labels[:3] for labels in world.counts.requests] == [
        ("PUT", "/kv/{key}", 200),
        ("GET", "/kv/{key}", 200),
        ("DELETE", "/kv/{key}", 200),
        ("GET", "/kv/{key}", 404),
        ("other", "/kv/{key}", 405),
        ("GET", "unmatched", 404),
    ]
