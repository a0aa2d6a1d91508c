"""A read with a doubled slash finds its key, as on Consul."""

import pytest

from tests.unit.consul.client import document, error, index_of
from tests.unit.web.credentials import BEARER, TOKEN, new_token


@pytest.mark.parametrize(
    ("sent", "location"),
    [
        ("/cfg/app", "cfg/app"),
        ("cfg///app?raw&dc=dc1", "cfg/app?raw&dc=dc1"),
        ("/cfg//?recurse", "cfg/?recurse"),
        ("/?keys&separator=/", "?keys&separator=/"),
        ("./cfg/old/../app", "cfg/app"),
        ("../../../cfg/%61pp", "cfg/%61pp"),
    ],
)
def test_a_read_that_finds_nothing_is_sent_to_the_cleaned_path(consul, sent, location):
    consul.put("kv/cfg/app", b"value")
    response = consul.get(f"kv/{sent}")
    assert (response.code, response["Location"], response["Cache-Control"]) == (301, f"/v1/kv/{location}", "no-store")
    assert consul.get(f"kv/{location}").code == 200


@pytest.mark.parametrize("path", ["cfg/none", "cfg/.hidden", "cfg/%2Fapp", "cfg/none/?recurse"])
def test_other_missing_keys_are_not_redirected(consul, path):
    assert consul.get(f"kv/{path}").code == 404


def test_a_key_with_a_doubled_slash_can_still_be_written_awaited_read_and_deleted(consul):
    waiting = consul.blocked(f"kv/a//b?raw&index={index_of(consul.get('kv/a/b'))}")
    consul.put("kv/a/b", b"plain")
    assert consul.put("kv/a//b?cas=0", b"doubled")
    assert waiting.response().body == consul.get("kv/a//b?raw").body == b"doubled"
    assert document(consul.get("kv/a//?keys")) == ["a//b"]
    index = index_of(consul.get("kv/a//b"))
    waiting = consul.blocked(f"kv/a//b?index={index}")
    assert consul.delete(f"kv/a//b?cas={index}")
    assert waiting.response().code == 404
    assert consul.get("kv/a/b?raw").body == b"plain"


def test_the_token_is_checked_first_and_stays_where_the_client_has_put_it(make_client):
    consul = make_client(auth_token="hush", auth_reads=True)
    assert consul.get("kv//a").code == consul.get("kv//a?token=wrong").code == 403
    assert consul.get("kv//a?raw&token=hush")["Location"] == "/v1/kv/a?raw&token=hush"
    assert consul.get("kv//a?raw", headers={"X-Consul-Token": "hush"})["Location"] == "/v1/kv/a?raw"


@pytest.mark.parametrize(("sent", "location"), [("/cfg/app?raw", "cfg/app?raw"), ("cfg//?recurse", "cfg/?recurse")])
def test_a_blocking_query_is_redirected_before_it_waits(consul, sent, location):
    consul.put("kv/cfg/app", b"value")
    query = f"&wait=5m&index={index_of(consul.get('kv/cfg/app'))}"
    response = consul.get(f"kv/{sent}{query}")
    assert (response.code, response["Location"]) == (301, f"/v1/kv/{location}{query}")


def test_a_blocking_query_does_not_end_with_a_404_if_the_cleaned_key_has_come_meanwhile(consul):
    waiting = consul.blocked(f"kv//cfg/app?wait=1s&index={index_of(consul.get('kv/cfg/app'))}")
    consul.put("kv/cfg/app", b"value")
    consul.world.pass_time(1.2)
    assert waiting.response().code == 301


@pytest.mark.thorough(but_first=2)
@pytest.mark.parametrize("node", ["leader", "follower"])
@pytest.mark.parametrize(
    ("method", "path"),
    [("PUT", "/cfg/app?cas={}"), ("DELETE", "/cfg/app"), ("DELETE", "cfg//app?cas={}"), ("DELETE", "/cfg/?recurse")],
)
def test_a_write_that_misses_its_key_by_a_slash_is_refused(consul, node, method, path):
    assert consul.ask(method, f"kv/{path.format(1)}", b"", node=node).code == 200
    consul.put("kv/cfg/app", b"value")
    path = path.format(index_of(consul.get("kv/cfg/app")))
    status, text = error(consul.ask(method, f"kv/{path}", b"", node=node))
    assert (status, consul.get("kv/cfg/app?raw").body) == (400, b"value") and "doubled slash" in text


@pytest.mark.thorough
def test_a_token_learns_nothing_of_keys_beyond_its_prefixes(make_client):
    consul = make_client(auth_token=TOKEN, auth_reads=True)
    app = new_token(consul.world, "app", prefixes=["app/"])
    for key in ("secret", "app/k"):
        consul.put(f"kv/{key}", b"value", headers=BEARER)
    index = index_of(consul.get("kv/app/k", headers=app))
    assert consul.get(f"kv/app/../secret?wait=10ms&index={index}", headers=app).code == 404
    assert document(consul.ask("DELETE", "kv/app/../secret", headers=app)) is True
    assert consul.ask("DELETE", "kv//app/k", headers=app).code == 403
    assert consul.ask("DELETE", "kv/app//k", headers=app).code == 400
