"""Today's ``cloudctl run`` reads what earlier releases wrote, and shares a service with them."""

import json
from contextlib import ExitStack

import msgspec
import pytest

from minicloud import Client
from minicloud.cli.rollout.overview import services_in
from minicloud.client.settings.cache import SettingsCache
from tests.releases.rolling import LOCK, SETTINGS
from tests.releases.sources import KEPT, OLDEST_AND_NEWEST
from tests.support.cluster import nodes_in, wait_for
from tests.support.processes import CLOUDCTL, START_LIMIT_S, run
from tests.support.services import service_in
from tests.unit.cli.rollout.simulated_service import simulated_world

each_release = pytest.mark.parametrize(
    "release", ["0.7", "0.8", "0.9", "0.10", "0.11", "0.12", "0.13", "0.14", "0.15", "0.16", "0.17", "0.18"]
)


def kept_keys(release):
    return json.loads((KEPT / release / "rollout_keys.json").read_bytes())


@each_release
def test_the_cache_opens_whole(release):
    file = KEPT / release / "run.cache"
    state = SettingsCache(str(file), json.loads(file.read_bytes())["servers"], ["shop/"]).state
    assert state.values == {"shop/": {key: value.encode() for key, value in SETTINGS.items()}}


@pytest.mark.parametrize(("state", "values"), [("failed", ["good", "new"]), ("down", ["good"])])
@pytest.mark.parametrize(
    ("release", "beginning"),
    [
        ("0.7", ""),
        ("0.8", ""),
        ("0.8", '{"state":"'),
        ("0.9", ""),
        ("0.9", '{"state":"'),
        ("0.10", ""),
        ("0.10", '{"state":"'),
        ("0.11", ""),
        ("0.11", '{"state":"'),
        ("0.12", ""),
        ("0.12", '{"state":"'),
        ("0.13", ""),
        ("0.13", '{"state":"'),
        ("0.14", ""),
        ("0.14", '{"state":"'),
        ("0.15", ""),
        ("0.15", '{"state":"'),
        ("0.16", ""),
        ("0.16", '{"state":"'),
        ("0.17", ""),
        ("0.17", '{"state":"'),
        ("0.18", ""),
        ("0.18", '{"state":"'),
    ],
    ids=[
        "0.7",
        "0.8 report",
        "0.8 record",
        "0.9 report",
        "0.9 record",
        "0.10 report",
        "0.10 record",
        "0.11 report",
        "0.11 record",
        "0.12 report",
        "0.12 record",
        "0.13 report",
        "0.13 record",
        "0.14 report",
        "0.14 record",
        "0.15 report",
        "0.15 record",
        "0.16 report",
        "0.16 record",
        "0.17 report",
        "0.17 record",
        "0.18 report",
        "0.18 record",
    ],
)
def test_only_a_key_that_says_down_halts_a_rollout(release, beginning, state, values):
    (kept,) = [item for item in kept_keys(release) if item["value"].startswith(beginning + state)]
    with simulated_world() as world:
        machine = world.add()
        world.store.put(kept["key"], kept["value"].encode(), ttl=60)
        world.put("new")
        world.run(30)
        assert machine.values == values


@pytest.mark.parametrize(
    ("release", "states"),
    [
        ("0.8", ["failed", "down"]),
        ("0.9", ["down", "failed"]),
        ("0.10", ["down", "failed"]),
        ("0.11", ["failed", "down"]),
        ("0.12", ["down", "failed"]),
        ("0.13", ["failed", "down"]),
        ("0.14", ["failed", "down"]),
        ("0.15", ["failed", "down"]),
        ("0.16", ["failed", "down"]),
        ("0.17", ["down", "failed"]),
        ("0.18", ["down", "failed"]),
    ],
)
def test_the_records_are_read_whole(release, states):
    keys = kept_keys(release)
    with simulated_world() as world:
        for item in keys:
            world.store.put(item["key"], item["value"].encode(), ttl=60)
        (service,) = services_in(world.store.items("rollout/"))
    assert (service.result, [each.state for each in service.instances]) == ("failed", states)
    written = [json.loads(item["value"]) for item in keys if "/instances/" in item["key"]]
    for instance, fields in zip(service.instances, written, strict=True):
        assert json.loads(msgspec.json.encode(instance.record)).items() >= fields.items()


@pytest.mark.sampled("release", always=("0.7", *OLDEST_AND_NEWEST))
@pytest.mark.thorough
@each_release
def test_a_service_with_one_old_instance_survives_a_typo_and_its_undo(release, source_of, tmp_path):
    old = {"PYTHONPATH": str(source_of(release))}
    has_services = release != "0.7"
    listed = 3 if has_services else 2
    with nodes_in(tmp_path) as nodes, ExitStack() as stack:
        node = nodes.add("solo", bootstrap_expect=1).start().wait_ready()
        server = f"{node.host}:{node.http_port}"
        kv = stack.enter_context(Client(server))
        kv.put("shop/host", "db1")

        def start(name, *options, **variables):
            arguments = ("shop/", "--cache", "cache", "--rollback", "3s", *options)
            return stack.enter_context(service_in(tmp_path / name, *arguments, MINICLOUD_SERVER=server, **variables))

        def wait_until(condition, what):
            """Meanwhile, no two instances are between a stop and the start that serves again."""

            def check():
                assert sum(map(is_away, instances)) <= 1
                return condition()

            wait_for(check, what, 3 * START_LIMIT_S)

        def is_away(instance):
            return instance.events()[-1] != "started" or "EXIT" in instance.starts()[-1]

        instances = [
            start("old", *(("--service", "shop") if has_services else ("--rolling", LOCK)), **old),
            start("new1", "--service", "shop"),
            start("new2", "--service", "shop"),
        ]
        wait_for(lambda: all((each.folder / "cache").exists() for each in instances), "all passed", START_LIMIT_S)
        assert kv.count(f"{LOCK}/instances/") == listed, "an instance of 0.7 has no record"
        kv.put("shop/exit", "typo")
        wait_until(lambda: all("has passed" in each.messages() for each in instances), "all have gone back")
        assert kv.count(f"{LOCK}/failed/") == 3
        kv.undo("shop/exit")
        waiting = ("-s", server, "rollout", "shop", "--wait", "2m", "--expect", str(listed))
        assert run(tmp_path, CLOUDCTL, *waiting).returncode == 0
        if has_services:
            assert run(tmp_path, CLOUDCTL, *waiting, **old).returncode == 0
        wait_until(lambda: kv.count(f"{LOCK}/failed/") == 0, "no report")
        good, typo = {"HOST": "db1"}, {"HOST": "db1", "EXIT": "typo"}
        assert [each.starts() for each in instances] == [[good, typo, good]] * 3
