"""``cloudctl du`` against the real routes of a simulated cluster."""

import json

import pytest

from minicloud.cli import exits
from minicloud.cli.commands import du
from minicloud.kv.sizes import store_bytes
from tests.unit.cli.in_process import SERVER
from tests.unit.cli.real_routes import simulated_cluster, token_file


@pytest.fixture
def world(network, monkeypatch):
    return simulated_cluster(network, monkeypatch)


def measure(cloudctl, *arguments):
    return json.loads(cloudctl("du", "-o", "json", *arguments).out)


def key_counts(result):
    return [(row["name"], row["keys"]) for row in result["rows"]]


def test_the_sizes_add_up_to_what_the_limit_counts_and_no_value_is_downloaded(cloudctl, network, world):
    lease = world.ask("POST", "/leases?ttl=1h").json["id"]
    for target in ("shop", "shop/", "shop/carts/1/items?ttl=1h", f"shop/owner?lease={lease}", "shop/gr%C3%BCn%20x"):
        world.put(target)
    world.put("images/logo", b"v" * 50_000)
    world.ask("POST", "/locks/job?ttl=1h&ticket=a", body=b"holder")
    follower = network.servers[SERVER] = world.servers[world.id_of("follower")]
    traffic = []
    follower.meter.observers.append(lambda served, _: traffic.extend(usage.body_bytes for usage in served.values()))
    result = measure(cloudctl)
    store = world.node().store
    assert key_counts(result) == [("images/", 1), ("shop/", 4), ("job", 1), ("shop", 1)]
    assert (result["keys"], result["bytes"]) == (7, store_bytes(store) - store.leases.size_bytes)
    assert sum(row["bytes"] for row in result["rows"]) == result["bytes"]
    assert 0 < sum(traffic) < 5000
    inside = measure(cloudctl, "shop/")
    assert key_counts(inside) == [("shop/carts/", 1), ("shop/grün x", 1), ("shop/owner", 1), ("shop/", 1)]
    assert measure(cloudctl, "nothing/") == {"rows": [], "keys": 0, "bytes": 0}


@pytest.mark.medium
def test_a_table_has_the_largest_rows_and_json_has_all(cloudctl, world, monkeypatch):
    monkeypatch.setattr(du, "ROWS_A_WRITE", 10)
    world.fill(f"k{number:02}" for number in range(24))
    world.fill(f"z/{number:03}" for number in range(1000))  # This folder spans two pages.
    done = cloudctl("du")
    lines = done.out.decode().splitlines()
    assert (lines[:3], len(lines)) == (["size\tkeys\tname", "298.8 KiB\t1000\tz/", "304 B\t1\tk00"], 1 + 20)
    assert done.err == "These are the largest 20 of 25 rows; -o json has all.\nTotal: 306.0 KiB in 1024 keys.\n"
    assert len(measure(cloudctl)["rows"]) == 25


def test_a_folder_without_its_slash_gets_a_hint(cloudctl, world):
    world.fill(["shop/a", "shop//c", "/b"])
    assert "run 'cloudctl du shop/'" in cloudctl("du", "shop").err
    for prefix in ("", "sho", "shop/"):
        assert "Hint" not in cloudctl("du", prefix).err


def test_a_limited_token_is_told_what_it_may_read(cloudctl, network, monkeypatch, tmp_path):
    simulated_cluster(network, monkeypatch, with_tokens=True, auth_reads=True).fill(["shop/a", "other/b"])
    token = ("--token-file", token_file(cloudctl, tmp_path, "limited", "--prefix", "shop/"))
    refused = cloudctl("du", "-o", "json", *token)
    assert (refused.status, refused.out) == (exits.ERROR, b"")
    assert "shop/" in refused.err
    assert key_counts(measure(cloudctl, "shop/", *token)) == [("shop/a", 1)]
