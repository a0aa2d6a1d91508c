"""When ``run --restart`` restarts its program, and what it says. The cluster and the time are simulated."""

import errno
import re
import sys
from collections.abc import Callable
from typing import Any

import pytest
from attrs import define, field
from twisted.internet.defer import Deferred

from minicloud.cli.processes.supervision import JobEnd
from minicloud.cli.reactor_thread import now, sleep, until
from minicloud.cli.settings import restarting
from minicloud.client import TwistedClient
from minicloud.client.services.prefix_reader import LAPSED_FAULT, PrefixReader
from minicloud.client.settings import cache
from minicloud.client.settings.cache import SettingsCache
from tests.support.scripted_servers import Network, problem
from tests.unit.cli.in_process import SERVER, Cloudctl, Result
from tests.unit.cli.real_routes import simulated_cluster

pytestmark = pytest.mark.thorough

PROXY = "127.0.0.1:8000"
OWN_STATUS = 7
GOES_ON = "cloudctl: Warning: the program goes on with its old settings, because "
NAMES_ROLLBACK = (
    f"cloudctl: The program ended with status {OWN_STATUS}, soon after its restart.\n"
    "Hint: with --rollback TIME, cloudctl would go back to the earlier settings.\n"
)


@define
class RestartScene:
    """A cluster with the setting ``shop/host``, and a program that is only imagined."""

    network: Network
    cloudctl: Cloudctl
    kv: TwistedClient
    hosts: list[str | None] = field(factory=list)
    """The setting that each process has got."""
    stop_takes_s: float = 0.0
    has_survivors: bool = False
    _ends_at: float = 0.0

    def at(self, seconds: float, call: Callable, *arguments: object) -> list:
        """Call a method of the client later. The list then gets its result."""
        results: list = []
        self.network.clock.callLater(seconds, lambda: Deferred.fromCoroutine(call(*arguments)).addBoth(results.append))
        return results

    def run(self, seconds: float, *options: str) -> Result:
        """Let the program end by itself after this time."""
        self._ends_at = self.network.clock.seconds() + seconds
        return self.cloudctl("run", "shop/", "--restart", "--name-prefix", "APP_", *options, "--", sys.executable)

    def run_job(self, _program, environment, *, must_end, **_options) -> JobEnd:
        self.hosts.append(environment.get("APP_HOST"))
        until(must_end, self._ends_at - now())
        if not must_end():
            return JobEnd(status=OWN_STATUS, is_asked_to_stop=False, has_ended_by_itself=True, has_survivors=False)
        sleep(self.stop_takes_s)
        return JobEnd(status=143, is_asked_to_stop=False, has_ended_by_itself=False, has_survivors=self.has_survivors)


@pytest.fixture
def scene(network: Network, cloudctl: Cloudctl, monkeypatch: pytest.MonkeyPatch) -> RestartScene:
    simulated_cluster(network, monkeypatch)
    scene = RestartScene(network, cloudctl, network.client(SERVER))
    network.result(scene.kv.put("shop/host", "db0"))
    monkeypatch.setattr(restarting, "run_job", scene.run_job)
    return scene


@pytest.fixture
def reads(monkeypatch: pytest.MonkeyPatch) -> list:
    """Gets an item for each read of the settings."""
    reads = []
    read = PrefixReader.read
    monkeypatch.setattr(PrefixReader, "read", lambda reader, before=None: reads.append(1) or read(reader, before))
    return reads


def test_a_burst_is_one_restart_which_names_the_revision_of_its_last_change(scene: RestartScene) -> None:
    for number in range(1, 6):
        scene.at(0.5 * number, scene.kv.put, "shop/host", f"db{number}")
    scene.at(2.6, scene.kv.put, "shop/gone", "soon")
    deleted = scene.at(3.0, scene.kv.delete, "shop/gone")
    scene.at(3.5, scene.kv.put, "other", "later")
    done = scene.run(5)
    assert (done.status, scene.hosts) == (OWN_STATUS, ["db0", "db5"])
    assert done.err == f"cloudctl: Restarting for revision {deleted[0].revision}. Changed: APP_HOST.\n" + NAMES_ROLLBACK


def test_a_variable_that_is_gone_is_named_as_removed(scene: RestartScene) -> None:
    scene.at(0.5, scene.kv.put, "shop/port", "1")
    scene.at(0.6, scene.kv.delete, "shop/host")
    assert "Changed: APP_PORT. Removed: APP_HOST.\n" in scene.run(3).err


@pytest.mark.parametrize("options", [(), ("--allow-empty",)], ids=["required", "may be empty"])
def test_a_setting_that_gets_a_ttl_is_refused_until_it_is_permanent(scene: RestartScene, options: tuple) -> None:
    scene.at(0.5, lambda: scene.kv.put("shop/session", "ann", ttl="1h"))
    scene.at(0.6, lambda: scene.kv.put("shop/host", "standby", ttl="1h"))
    scene.at(2.5, scene.kv.put, "shop/port", "2")
    scene.at(5, scene.kv.put, "shop/host", "db1")
    messages = scene.run(8, *options).err
    assert messages.startswith(GOES_ON) and messages.count("Warning") == messages.count("TTL") == 1
    assert f"'shop/host': {LAPSED_FAULT}" in messages
    assert scene.hosts == ["db0", "db1"]


def test_the_end_of_a_lapsed_key_is_a_delete_and_a_renewal_is_nothing(scene: RestartScene, reads: list) -> None:
    scene.at(0.5, lambda: scene.kv.put("shop/host", "standby", ttl="3s"))
    renewed = scene.at(2.5, lambda: scene.kv.put("shop/host", "standby", ttl="3s"))
    messages = scene.run(10, "--allow-empty").err
    (revision,) = re.findall(r"Restarting for revision (\d+)\. Removed: APP_HOST\.", messages)
    assert int(revision) > renewed[0].revision
    assert (scene.hosts, len(reads)) == (["db0", None], 3)


@pytest.mark.parametrize(("end", "later"), [("expiry", [None]), ("db1", ["db1"]), ("db0", [])])
def test_a_start_keeps_a_cached_setting_for_as_long_as_its_key_is_lapsed(scene: RestartScene, tmp_path, end, later):
    options = ("--cache", str(tmp_path / "cache"), *["--allow-empty"] * (end == "expiry"))
    scene.run(1, *options)
    scene.network.result(scene.kv.put("shop/host", "standby", ttl="6s"))
    if end != "expiry":
        scene.at(4, scene.kv.put, "shop/host", end)
    assert scene.run(12, *options).err.startswith(f"cloudctl: Warning: 'shop/host': {LAPSED_FAULT}. Using its cached")
    assert scene.hosts == ["db0", "db0", *later]


OVERRIDE = ("--override", "berlin/")
IGNORED = "cloudctl: Warning: 'berlin/host' expires, so it cannot override 'shop/host'."


@pytest.mark.parametrize("appears_s", [None, 0.5], ids=["at the start", "later"])
def test_an_override_that_expires_gets_one_warning(scene: RestartScene, appears_s: float | None) -> None:
    def put() -> Any:
        return scene.kv.put("berlin/host", "spare", ttl="1h")

    if appears_s is None:
        scene.network.result(put())
    else:
        scene.at(appears_s, put)
    scene.at(3, put)
    scene.at(5, scene.kv.put, "shop/host", "db1")
    messages = scene.run(9, *OVERRIDE).err
    assert messages.startswith(IGNORED) and messages.count("Warning") == 1
    assert scene.hosts == ["db0", "db1"]


def test_an_override_that_expires_is_named_without_any_other_change_and_again_when_it_returns(
    scene: RestartScene,
) -> None:
    for seconds in (0.5, 8):
        scene.at(seconds, lambda: scene.kv.put("berlin/host", "spare", ttl="3s"))
    assert scene.run(10, *OVERRIDE).err.count(IGNORED) == 2
    assert scene.hosts == ["db0"]


def test_an_override_that_gets_a_ttl_is_explained_once(scene: RestartScene) -> None:
    scene.network.result(scene.kv.put("berlin/host", "local"))
    scene.at(0.5, lambda: scene.kv.put("berlin/host", "spare", ttl="1h"))
    messages = scene.run(3, *OVERRIDE).err
    assert f"'berlin/host': {LAPSED_FAULT}" in messages and messages.count("Warning") == 1
    assert scene.hosts == ["local"]


def test_a_lapsed_key_is_refused_only_once_its_override_is_gone(scene: RestartScene) -> None:
    scene.network.result(scene.kv.put("berlin/host", "local"))
    scene.at(0.5, lambda: scene.kv.put("shop/host", "spare", ttl="1h"))
    deleted = scene.at(3, scene.kv.delete, "berlin/host")
    messages = scene.run(6, *OVERRIDE, "--allow-empty").err
    assert messages.startswith(f"{GOES_ON}at revision {deleted[0].revision}, ") and "'shop/host'" in messages
    assert scene.hosts == ["local"]


def test_a_key_that_expires_is_named_once_the_setting_appears(scene: RestartScene) -> None:
    scene.network.result(scene.kv.put("berlin/port", "2", ttl="1h"))
    scene.at(0.5, scene.kv.put, "shop/port", "1")
    assert "'berlin/port' expires" in scene.run(3, *OVERRIDE).err


def test_heartbeats_and_locks_cause_neither_a_warning_nor_a_read(scene: RestartScene, reads: list) -> None:
    lock = scene.kv.lock("berlin/host", ttl="1h")
    scene.at(0.5, lock.acquire)
    scene.at(0.6, lambda: scene.kv.put("berlin/alive", "1", ttl="1h"))
    assert (scene.run(3, *OVERRIDE).err, len(reads)) == ("", 1)
    scene.network.result(lock.release())


def test_a_late_failure_is_not_blamed_on_the_restart(scene: RestartScene, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(restarting, "SOON_S", 1)
    scene.at(0.5, scene.kv.put, "shop/host", "db1")
    assert "--rollback" not in scene.run(4).err
    assert scene.hosts == ["db0", "db1"]


def test_a_change_that_leaves_the_variables_as_they_are_is_no_restart(scene: RestartScene) -> None:
    scene.at(0.5, scene.kv.put, "shop/host", "mistake")
    scene.at(0.8, lambda: scene.kv.apply("shop/", {"HOST": "db0", "folder/": ""}, exact=True))
    assert (scene.run(3).err, scene.hosts) == ("", ["db0"])


def test_the_new_process_gets_what_has_changed_while_the_old_one_ended(scene: RestartScene) -> None:
    scene.stop_takes_s = 2
    scene.at(0.5, scene.kv.put, "shop/host", "db1")
    scene.at(2.0, scene.kv.put, "shop/host", "db2")
    scene.run(5)
    assert scene.hosts == ["db0", "db2"]


def test_no_process_starts_beside_one_that_cannot_be_ended(scene: RestartScene) -> None:
    scene.has_survivors = True
    scene.at(0.5, scene.kv.put, "shop/host", "db1")
    done = scene.run(3)
    assert (done.status, scene.hosts) == (1, ["db0"])
    assert "it is not started a second time" in done.err


@pytest.mark.parametrize(
    ("values", "reason"),
    [({}, "there are no settings under 'shop/'"), ({"host": "db1", "HOST": "db2"}, "both give APP_HOST")],
)
def test_a_change_that_would_be_refused_is_a_warning(scene: RestartScene, values: dict, reason: str) -> None:
    scene.at(0.5, lambda: scene.kv.apply("shop/", values, allow_empty=True))
    scene.at(2.0, lambda: scene.kv.apply("shop/", {"host": "db0"}, exact=True))
    done = scene.run(4)
    assert (done.status, scene.hosts) == (OWN_STATUS, ["db0"])
    assert done.err.startswith(f"{GOES_ON}at revision ")
    assert reason in done.err
    assert done.err.endswith("the settings are good again.\n")


def test_an_outage_is_one_warning_and_its_changes_are_not_missed(scene: RestartScene) -> None:
    network = scene.network
    server = network.servers[PROXY] = network.servers[SERVER]
    network.clock.callLater(0.5, lambda: (network.servers.pop(PROXY), network.cut(PROXY)))
    scene.at(1.0, scene.kv.put, "shop/host", "db1")
    network.clock.callLater(5.0, network.servers.update, {PROXY: server})
    warning, *others = scene.run(8, "-s", PROXY).err.removesuffix(NAMES_ROLLBACK).splitlines()
    assert scene.hosts == ["db0", "db1"]
    assert warning.startswith(f"{GOES_ON}the settings cannot be read: http://{PROXY}")
    assert [line.split()[1] for line in others] == ["The", "Restarting"]


def test_a_refused_token_is_a_warning(scene: RestartScene) -> None:
    def refuse() -> None:
        scene.network.serve(SERVER, always=problem(401, "unauthorized", "The token is revoked."))
        scene.network.cut(SERVER)

    scene.network.clock.callLater(0.5, refuse)
    done = scene.run(5)
    assert (done.status, scene.hosts) == (OWN_STATUS, ["db0"])
    assert done.err == f"{GOES_ON}the settings cannot be read: The token is revoked.\n"


@pytest.mark.parametrize("space_returns_at_s", [10, 19.9])
def test_a_failed_write_of_the_cache_is_repeated(
    scene: RestartScene, tmp_path, monkeypatch: pytest.MonkeyPatch, space_returns_at_s: float
) -> None:
    def full_disk(file: str, data: bytes) -> None:
        raise OSError(errno.ENOSPC, "No space left on device")

    def cached_host() -> bytes:
        return SettingsCache(str(file), [SERVER], ["shop/"]).state.values["shop/"]["shop/host"]

    file = tmp_path / "cache"
    later = scene.network.clock.callLater
    later(2, monkeypatch.setattr, cache, "replace_private", full_disk)
    scene.at(3, scene.kv.put, "shop/host", "db1")
    later(space_returns_at_s, monkeypatch.setattr, cache, "replace_private", cache.replace_private)
    while_running = []
    later(15, lambda: while_running.append(cached_host()))
    done = scene.run(20, "--cache", str(file))
    assert while_running == [b"db1" if space_returns_at_s < 15 else b"db0"]
    assert cached_host() == b"db1"
    assert (done.err.count("is not up to date"), done.err.count("is up to date again")) == (1, 1)
