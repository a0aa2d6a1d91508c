"""``run --cache`` starts after one of its cached settings was given a TTL. The cluster is simulated."""

import sys
from pathlib import Path

import pytest
from attrs import define, field

from minicloud.cli.commands import run
from minicloud.cli.settings.source import SettingsSource
from minicloud.cli.settings.variables import VariableRules
from minicloud.client import TwistedClient, Unavailable
from minicloud.client.services.prefix_reader import LAPSED_FAULT, PrefixReader
from minicloud.client.settings.cache import SettingsCache
from tests.support.scripted_servers import Network
from tests.unit.cli.in_process import SERVER, Cloudctl, Result
from tests.unit.cli.real_routes import simulated_cluster

pytestmark = pytest.mark.medium


@define
class Shop:
    network: Network
    cloudctl: Cloudctl
    kv: TwistedClient
    cache: Path
    variables: dict[str, str] = field(factory=dict)
    """Those of the last start."""

    def put(self, key: str, value: str, **options: str) -> int:
        return self.network.result(self.kv.put(key, value, **options)).revision

    def run(self, *options: str) -> Result:
        self.variables = {}
        return self.cloudctl("run", "shop/", "--cache", str(self.cache), *options, "--", sys.executable)

    def note_start(self, program: list[str], environment: dict[str, str]) -> int:
        self.variables = {name: environment[name] for name in ("LIMIT", "DB") if name in environment}
        return 0

    def source_of_rollout(self) -> SettingsSource:
        return SettingsSource(
            reader=PrefixReader(self.kv, ["shop/"]),
            rules=VariableRules(name_prefix="", allows_empty=False),
            cache=SettingsCache(str(self.cache), [SERVER], ["shop/"]),
            rolls_back=True,
        )


@pytest.fixture
def shop(network: Network, cloudctl: Cloudctl, monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> Shop:
    simulated_cluster(network, monkeypatch)
    shop = Shop(network, cloudctl, network.client(SERVER), tmp_path / "cache")
    monkeypatch.setattr(run, "replace_with", shop.note_start)
    shop.put("shop/limit", "50")
    shop.put("shop/db", "old")
    return shop


def test_the_program_and_its_file_get_the_newest_settings_and_the_cached_value(shop: Shop, tmp_path: Path) -> None:
    source, target = tmp_path / "shop.j2", tmp_path / "shop.conf"
    source.write_text("{{ LIMIT | default(1000) }} {{ DB }}")
    shop.run()
    saved = shop.cache.read_bytes()
    shop.put("shop/limit", "0", ttl="1h")
    shop.put("shop/heartbeat", "1", ttl="1h")
    shop.put("shop/db", "new")
    done = shop.run("--template", str(source), str(target))
    assert done.err == f"cloudctl: Warning: 'shop/limit': {LAPSED_FAULT}. Using its cached value.\n"
    assert (shop.variables, target.read_text()) == ({"LIMIT": "50", "DB": "new"}, "50 new")
    assert shop.cache.read_bytes() == saved


def test_a_cached_override_keeps_its_value_but_a_new_one_that_expires_is_refused(shop: Shop) -> None:
    shop.put("berlin/limit", "70")
    shop.run("--override", "berlin/")
    shop.put("berlin/limit", "0", ttl="1h")
    assert (shop.run("--override", "berlin/").status, shop.variables["LIMIT"]) == (0, "70")
    shop.put("berlin/db", "spare", ttl="1h")
    assert ("'berlin/db' expires" in shop.run("--override", "berlin/").err, shop.variables) == (True, {})


def test_a_cached_value_that_is_invalid_does_not_prevent_the_start(shop: Shop) -> None:
    shop.put("shop/limit", "none")
    shop.run()
    shop.put("shop/limit", "0", ttl="1h")
    done = shop.run("--set", "DB={{ LIMIT | default(1000) | int }}")
    assert (shop.variables, "Starting without it" in done.err) == ({"DB": "1000"}, True)


def test_a_failure_of_the_extra_read_does_not_prevent_the_start(shop: Shop, monkeypatch: pytest.MonkeyPatch) -> None:
    def fail(client: TwistedClient, prefix: str):
        raise Unavailable((), timed_out=True)

    shop.run()
    shop.put("shop/limit", "0", lease=shop.network.result(shop.kv.create_lease("1h")).id)
    shop.put("shop/db", "new")
    monkeypatch.setattr(TwistedClient, "locks", fail)
    assert ("Warning: starting without 'shop/limit'" in shop.run().err, shop.variables) == (True, {"DB": "new"})


@pytest.mark.parametrize(("other_instance", "db"), [(None, "old"), ("has the key", "new"), ("lacks the key", "old")])
def test_a_rollout_starts_with_whole_settings_that_have_the_key(shop: Shop, other_instance, db) -> None:
    shop.run()
    saved = shop.cache.read_bytes()
    revisions = {"has the key": shop.put("shop/db", "new"), "lacks the key": shop.put("shop/limit", "0", ttl="1h")}
    source = shop.source_of_rollout()

    async def passed_elsewhere():
        return other_instance and await source.from_history(revisions[other_instance])

    first = shop.network.result(source.at_start(passed_elsewhere))
    source.save(first)
    assert (first.variables, shop.cache.read_bytes()) == ({"LIMIT": "50", "DB": db}, saved)

    revision = shop.put("shop/limit", "50")
    source.accept(shop.network.result(source.reader.read()), revision)
    assert shop.source_of_rollout().cached() == first, "the cache gets what has passed meanwhile"


def test_a_rollout_keeps_a_key_whose_delete_was_undone(shop: Shop) -> None:
    source = shop.source_of_rollout()
    source.save(shop.network.result(source.at_start()))
    shop.network.result(shop.kv.delete("shop/limit"))
    revision = shop.put("shop/limit", "50")
    source.accept(shop.network.result(source.reader.read()), revision)

    revision = shop.put("shop/db", "untried")
    source.accept(shop.network.result(source.reader.read()), revision)
    shop.put("shop/limit", "0", ttl="1h")
    assert shop.network.result(shop.source_of_rollout().at_start()).variables == {"LIMIT": "50", "DB": "old"}
