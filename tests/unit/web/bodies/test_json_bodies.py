"""The items of a JSON body are counted before it is decoded."""

import json

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from minicloud.web.bodies import json_bodies
from minicloud.web.bodies.json_bodies import TooManyItems, _count
from minicloud.web.limits import MAX_COMPARED_FIELDS
from tests.support.world import RealWorld, new_cluster
from tests.unit.web.credentials import JSON, TOKEN, new_token


@settings(max_examples=40)
@given(st.lists(st.text('\\",[{a', max_size=6), min_size=1, max_size=5), st.integers(1, 7))
def test_what_is_inside_a_string_does_not_count_wherever_a_piece_ends(texts, piece_bytes):
    body = json.dumps(texts).encode()
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(json_bodies, "JSON_PIECE_BYTES", piece_bytes)
        list(_count(body, len(texts)))
        with pytest.raises(TooManyItems):
            list(_count(body, len(texts) - 1))


@pytest.mark.thorough
@pytest.mark.parametrize(
    ("target", "body", "code"),
    [
        ("/txn", b'{"then":[%b{}]}' % (b"{}," * 60_000), "bad_body"),
        ("/txn", b'{"if":[{"key":"k","value":[%b0]}]}' % (b"0," * 60_000), "bad_body"),
        ("/apply?prefix=app/&dry_run", b'{"values":{%b"k":1}}' % (b'"k":1,' * 200_010), "too_many"),
    ],
    ids=["operations", "inside a value", "keys"],
)
def test_a_body_with_too_many_items_is_not_decoded(world, monkeypatch, target, body, code):
    decoded = []
    monkeypatch.setattr(json_bodies, "reject_repeated_fields", decoded.append)
    response = world.ask("POST", target, JSON, body)
    assert (response.problem, decoded) == (code, [])
    assert "at most" in response.json["detail"] and "1024" not in response.json["detail"]


@pytest.mark.thorough
def test_a_long_transaction_is_parsed_in_steps_with_the_same_results(node, monkeypatch):
    monkeypatch.setattr("minicloud.web.site.MAX_PROMPT_BYTES", 0)
    world = RealWorld(new_cluster(), auth_token=TOKEN)
    app = new_token(world, "app", prefixes=["app/"]) | JSON

    def put(**fields):
        body = json.dumps({"then": [{"put": {"value": "v"} | fields}]}).encode()
        return world.ask("POST", "/txn", app, body, node=node)

    assert put(key="app/a").json["succeeded"] is True
    assert put(key="").problem == "bad_body"
    assert put(key="other").problem == "forbidden"
    assert put(key="app/a", lease=10**6).problem == "lease_not_found", "after the node has caught up"
    consuls = b'[{"KV":{"Verb":"set","Key":"app/b","Value":"dg=="}}]'
    assert world.ask("PUT", "/v1/txn", app, consuls, node=node).code == 200
    assert world.value("app/a") == world.value("app/b") == b"v"


@pytest.mark.thorough
@pytest.mark.parametrize(
    ("rest", "status"),
    [(b"}}", 200), (b'},"values_base64":{}}', 200), (b',"7":"again"}}', 400), (b'},"values":{"a":"b"}}', 400)],
)
def test_a_repeated_key_is_noticed_among_very_many(world, rest, status):
    values = b",".join(b'"%d":"a:{"' % number for number in range(MAX_COMPARED_FIELDS))
    assert world.ask("POST", "/apply?prefix=app/&dry_run", JSON, b'{"values":{' + values + rest).code == status
