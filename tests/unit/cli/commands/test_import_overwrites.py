"""``import`` replaces a value only with ``--overwrite``."""

import json

import pytest

from minicloud.cli.commands import transfers
from minicloud.client import TwistedClient
from tests.unit.cli.in_process import pipe_in
from tests.unit.cli.real_routes import simulated_cluster
from tests.unit.web.undoing import state

pytestmark = pytest.mark.medium


@pytest.fixture
def load(cloudctl, monkeypatch):
    """Returns a function that imports pairs of a key and a value."""

    def load(pairs, *options):
        pipe_in(monkeypatch, "".join(f"{json.dumps({'key': key, 'value': value})}\n" for key, value in pairs).encode())
        return cloudctl("import", "-", *options)

    return load


@pytest.mark.parametrize("chunk_bytes", [1, transfers.CHUNK_BYTES])
def test_one_differing_value_stops_the_whole_import(load, world, monkeypatch, chunk_bytes):
    monkeypatch.setattr(transfers, "CHUNK_BYTES", chunk_bytes)
    world.fill([f"k/{number:02}" for number in range(30)])
    before = state(world)
    pairs = [("new", "1"), ("k/00", "v"), ("k/15x", "1"), ("k/29", "other")]
    refused = load(pairs)
    assert (refused.status, state(world)) == (4, before)
    assert "for 'k/29'. " in refused.err and "--overwrite" in refused.err
    assert (load(pairs, "--overwrite").status, world.value("k/29")) == (0, b"other")


@pytest.mark.parametrize("chunk_bytes", [1, transfers.CHUNK_BYTES])
def test_an_import_can_be_repeated_even_if_it_names_a_key_twice(load, world, monkeypatch, chunk_bytes):
    monkeypatch.setattr(transfers, "CHUNK_BYTES", chunk_bytes)
    pairs = [("a", "first"), ("b", "1"), ("a", "last")]
    assert [load(pairs).status for _ in range(2)] == [0, 0]
    assert state(world) == {"a": b"last", "b": b"1"}


def test_a_token_with_several_prefixes_can_compare_its_keys(cloudctl, load, network, monkeypatch):
    world = simulated_cluster(network, monkeypatch, with_tokens=True, auth_reads=True)
    world.fill(["a/1", "b/1", "c/1"])
    token = cloudctl("token", "create", "app", "--prefix", "a/", "--prefix", "c/").out.decode().strip()
    monkeypatch.setenv("AUTH_TOKEN", token)
    assert load([("a/1", "v"), ("a/2", "new"), ("c/1", "other")]).status == 4
    assert load([("a/2", "new"), ("b/2", "new")]).status == 1
    assert world.value("a/2") is None
    assert load([("a/1", "v"), ("a/2", "new"), ("c/1", "v")]).status == 0


def test_only_the_keys_of_the_file_are_read(load, world, monkeypatch):
    monkeypatch.setattr(transfers, "KEYS_PER_REQUEST", 2)
    world.fill([f"k/{number:02}" for number in range(30)])
    asked = []
    transact = TwistedClient.txn

    def recording(client, then):
        asked.append([operation["get"]["key"] for operation in then])
        return transact(client, then=then)

    monkeypatch.setattr(TwistedClient, "txn", recording)
    assert load([("k/05a", "1"), ("k/05b", "1")]).status == 0
    assert asked == []
    assert "for 'k/29'. " in load([("k/15", "v"), ("k/00", "v"), ("k/29", "other")]).err
    assert asked == [["k/15", "k/00"], ["k/29"]]


def test_values_that_exceed_one_response_are_compared(load, world, monkeypatch):
    monkeypatch.setattr("minicloud.kv.operations.MAX_RESULT_BYTES", 2)
    world.fill(list("abcde"))
    assert "for 'a', 'e'. " in load(zip("abcde", "xvvvx", strict=True)).err


@pytest.mark.parametrize(
    ("text", "advice"),
    [
        ("PORT=1\nDB_HOST=new", "use 'cloudctl apply --merge', or call it 'db/host'"),
        ("DB_HOST: new", "To change that key, call it 'db/host'"),
        ("port=1\nPORT=2", "Keep one of them"),
    ],
)
def test_no_variable_gets_a_second_key(cloudctl, world, monkeypatch, text, advice):
    world.fill(["shop/db/host"])
    before = state(world)
    pipe_in(monkeypatch, text.encode())
    refused = cloudctl("import", "-", "--prefix", "shop/", "--overwrite")
    assert (refused.status, state(world)) == (1, before)
    assert advice in refused.err


@pytest.mark.parametrize("text", ["DB_HOST=1\ndb/host=2\nPORT=1\nPORT=2", "Save: a\nsave: b"])
def test_existing_keys_and_names_that_are_no_variables_may_be_alike(cloudctl, world, monkeypatch, text):
    world.fill(["shop/db/host", "shop/DB_HOST"])
    pipe_in(monkeypatch, text.encode())
    assert cloudctl("import", "-", "--prefix", "shop/", "--overwrite").status == 0
