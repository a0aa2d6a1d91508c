"""Today's ``cloudctl run`` reads what release 0.7 wrote, and shares a service with its instances."""

import json
from contextlib import ExitStack

import pytest

from minicloud import Client
from minicloud.cli.settings.cache import SettingsCache
from tests.releases.rolling import LOCK, SETTINGS
from tests.releases.sources import KEPT
from tests.support.cluster import nodes_in, wait_for
from tests.support.processes import CLOUDCTL, START_LIMIT_S, run
from tests.support.services import service_in
from tests.unit.cli.rollout.simulated_service import simulated_world


def test_the_cache_of_0_7_opens_whole():
    file = KEPT / "0.7" / "run.cache"
    state = SettingsCache(str(file), json.loads(file.read_bytes())["servers"], ["shop/"]).state
    assert state.values == {"shop/": {key: value.encode() for key, value in SETTINGS.items()}}


@pytest.mark.parametrize(("state", "values"), [("failed", ["good", "new"]), ("down", ["good"])])
def test_only_a_report_of_0_7_that_says_down_halts_a_rollout(state, values):
    keys = json.loads((KEPT / "0.7" / "rollout_keys.json").read_bytes())
    (report,) = [item for item in keys if item["value"].startswith(state)]
    with simulated_world() as world:
        machine = world.add()
        world.store.put(report["key"], report["value"].encode(), ttl=60)
        world.put("new")
        world.run(30)
        assert machine.values == values


@pytest.mark.thorough
def test_a_service_with_one_instance_of_0_7_survives_a_typo_and_its_undo(source_of, tmp_path):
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
            start("old", "--rolling", LOCK, PYTHONPATH=str(source_of("0.7"))),
            start("new1", "--service", "shop"),
            start("new2", "--service", "shop"),
        ]
        wait_for(lambda: all((each.folder / "cache").exists() for each in instances), "all passed", START_LIMIT_S)
        assert kv.count(f"{LOCK}/instances/") == 2, "an instance of 0.7 has no record"
        kv.put("shop/exit", "typo")
        wait_until(lambda: all("has passed" in each.messages() for each in instances), "all have gone back")
        assert kv.count(f"{LOCK}/failed/") == 3
        kv.undo("shop/exit")
        assert run(tmp_path, CLOUDCTL, "-s", server, "rollout", "shop", "--wait", "2m", "--expect", "2").returncode == 0
        wait_until(lambda: kv.count(f"{LOCK}/failed/") == 0, "no report")
        good, typo = {"HOST": "db1"}, {"HOST": "db1", "EXIT": "typo"}
        assert [each.starts() for each in instances] == [[good, typo, good]] * 3
