"""Today's ``cloudctl run`` reads the cache of every release, and shares a service with the last one."""

import json
import sys
from contextlib import ExitStack

import msgspec
import pytest

from minicloud import Client
from minicloud.cli.rollout.overview import services_in
from minicloud.client.settings.cache import SettingsCache
from tests.releases.rolling import LOCK, SETTINGS
from tests.releases.sources import KEPT, LAST_RELEASE, RELEASES
from tests.support.cluster import nodes_in, wait_for
from tests.support.processes import CLOUDCTL, START_LIMIT_S, run
from tests.support.services import service_in
from tests.unit.cli.rollout.simulated_service import simulated_world

WITH_CACHE = list(RELEASES)[list(RELEASES).index("0.7") :]


def kept_keys():
    """Return the records and reports of the last release. They expire, so those of earlier ones do not matter."""
    return json.loads((KEPT / LAST_RELEASE / "rollout_keys.json").read_bytes())


@pytest.mark.parametrize("release", WITH_CACHE)
def test_the_cache_opens_whole(release):
    file = KEPT / release / "run.cache"
    state = SettingsCache(str(file), json.loads(file.read_bytes())["servers"], ["shop/"]).state
    assert state.values == {"shop/": {key: value.encode() for key, value in SETTINGS.items()}}


@pytest.mark.parametrize(("state", "values"), [("failed", ["good", "new"]), ("down", ["good"])])
@pytest.mark.parametrize("beginning", ["", '{"state":"'], ids=["report", "record"])
def test_only_a_key_that_says_down_halts_a_rollout(beginning, state, values):
    (kept,) = [item for item in kept_keys() if item["value"].startswith(beginning + state)]
    with simulated_world() as world:
        machine = world.add()
        world.store.put(kept["key"], kept["value"].encode(), ttl=60)
        world.put("new")
        world.run(30)
        assert machine.values == values


def test_the_records_are_read_whole():
    keys = kept_keys()
    with simulated_world() as world:
        for item in keys:
            world.store.put(item["key"], item["value"].encode(), ttl=60)
        (service,) = services_in(world.store.items("rollout/"))
    assert (service.result, sorted(each.state for each in service.instances)) == ("failed", ["down", "failed"])
    written = [json.loads(item["value"]) for item in keys if item["key"].startswith(f"{LOCK}/instances/")]
    for instance, fields in zip(service.instances, written, strict=True):
        assert json.loads(msgspec.json.encode(instance.record)).items() >= fields.items()


@pytest.mark.thorough
def test_each_release_continues_and_shows_the_crash_of_the_other(old, tmp_path):
    with nodes_in(tmp_path) as nodes:
        node = nodes.add("solo", bootstrap_expect=1).start().wait_ready()
        server = ("-s", f"{node.host}:{node.http_port}")
        assert run(tmp_path, CLOUDCTL, *server, "put", "shop/host", "db1").returncode == 0
        crashing = ("run", "shop/", "--service", "shop", "--", sys.executable, "-c", "raise SystemExit(7)")
        for crashed, reader, is_repeated in (({}, old, False), (old, {}, True)):
            assert run(tmp_path, CLOUDCTL, *server, *crashing, **crashed).returncode == 7
            shown = run(tmp_path, CLOUDCTL, *server, "rollout", "shop", "-o", "json", **reader)
            (crash,) = (
                each["crash"] for each in json.loads(shown.stdout)["services"][0]["instances"] if "crash" in each
            )
            assert (shown.returncode, crash["is_repeated"]) == (4, is_repeated)
        assert ("shop/host" in shown.stderr, "before the crash" in shown.stderr) == (True, False)


@pytest.mark.thorough
def test_a_service_with_one_old_instance_survives_a_typo_and_its_undo(old, tmp_path):
    with nodes_in(tmp_path) as nodes, ExitStack() as stack:
        node = nodes.add("solo", bootstrap_expect=1).start().wait_ready()
        server = f"{node.host}:{node.http_port}"
        kv = stack.enter_context(Client(server))
        kv.put("shop/host", "db1")

        def start(name, **variables):
            arguments = ("shop/", "--cache", "cache", "--rollback", "3s", "--service", "shop")
            return stack.enter_context(service_in(tmp_path / name, *arguments, MINICLOUD_SERVER=server, **variables))

        def wait_until(condition, what):
            """Meanwhile, no two instances are between a stop and the start that serves again."""

            def check():
                assert sum(map(is_away, instances)) <= 1
                return condition()

            wait_for(check, what, 3 * START_LIMIT_S)

        def is_away(instance):
            return instance.events()[-1] != "started" or "EXIT" in instance.starts()[-1]

        instances = [start("old", **old), start("new1"), start("new2")]
        wait_for(lambda: all((each.folder / "cache").exists() for each in instances), "all passed", START_LIMIT_S)
        assert kv.count(f"{LOCK}/instances/") == 3
        kv.put("shop/exit", "typo")
        wait_until(lambda: all("has passed" in each.messages() for each in instances), "all have gone back")
        assert kv.count(f"{LOCK}/failed/") == 3
        kv.undo("shop/exit")
        waiting = ("-s", server, "rollout", "shop", "--wait", "2m", "--expect", "3")
        assert run(tmp_path, CLOUDCTL, *waiting).returncode == 0
        assert run(tmp_path, CLOUDCTL, *waiting, **old).returncode == 0
        wait_until(lambda: kv.count(f"{LOCK}/failed/") == 0, "no report")
        good, typo = {"HOST": "db1"}, {"HOST": "db1", "EXIT": "typo"}
        assert [each.starts() for each in instances] == [[good, typo, good]] * 3
