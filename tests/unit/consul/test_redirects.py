"""A read with a doubled slash finds its key, as on Consul."""

import pytest

from tests.unit.consul.client import document, index_of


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
    consul.put("kv/a/b", b"plain")
    waiting = consul.blocked(f"kv/a//b?raw&index={index_of(consul.get('kv/a/b'))}")
    consul.put("kv/a//b", b"doubled")
    assert waiting.response().body == consul.get("kv/a//b?raw").body == b"doubled"
    assert document(consul.get("kv/a//?keys")) == ["a//b"]
    index = index_of(consul.get("kv/a//b"))
    consul.delete("kv/a//b")
    assert consul.get(f"kv/a//b?index={index}").code == 404
    assert consul.get("kv/a/b?raw").body == b"plain"


def test_the_token_is_checked_first_and_stays_where_the_client_has_put_it(make_client):
    consul = make_client(auth_token="hush", auth_reads=True)
    assert consul.get("kv//a").code == consul.get("kv//a?token=wrong").code == 403
    assert consul.get("kv//a?raw&token=hush")["Location"] == "/v1/kv/a?raw&token=hush"
    assert consul.get("kv//a?raw", headers={"X-Consul-Token": "hush"})["Location"] == "/v1/kv/a?raw"
