"""``run --reload-signal`` with real templates and files. The cluster and the server are simulated."""

import re
import signal
import sys
from collections.abc import Callable
from pathlib import Path

import pytest
from attrs import define, field
from twisted.internet.defer import Deferred

from minicloud.cli.processes.supervision import JobEnd
from minicloud.cli.reactor_thread import until
from minicloud.cli.rollout import driver
from minicloud.cli.rollout.health import HealthResponse
from minicloud.client import TwistedClient
from tests.support.scripted_servers import Network
from tests.unit.cli.in_process import SERVER, Cloudctl, Result
from tests.unit.cli.real_routes import simulated_cluster

pytestmark = pytest.mark.medium

posix = pytest.mark.skipif(sys.platform == "win32", reason="Windows has no signals")

HEALTH = ("--health", "http://127.0.0.1:8001/")
RELOAD = ("--reload-signal", "sigusr2", "--rollback", "1s", *HEALTH)
TEMPLATE = ("--template", "shop.j2", "shop.conf")


@define
class Server:
    """Stands for the job. Its config is "POOL ID", and it rejects the pool "bad"."""

    network: Network
    cloudctl: Cloudctl
    kv: TwistedClient
    environments: list[dict[str, str]] = field(factory=list)
    """One for each process."""
    configs: list[list[str]] = field(factory=list)
    """What the file had at the start, and at each signal."""
    is_asked_to_stop: bool = False

    def run(self, *options: str, changes: tuple[str, ...] = (), before_changes: Callable = lambda: None) -> Result:
        """Put each of ``changes`` as the pool, 10 s after the last."""
        clock = self.network.clock
        clock.callLater(4, before_changes)
        for number, value in enumerate(changes):
            clock.callLater(
                5 + 10 * number, lambda value=value: Deferred.fromCoroutine(self.kv.put("shop/pool", value))
            )
        clock.callLater(5 + 10 * len(changes), setattr, self, "is_asked_to_stop", True)
        return self.cloudctl("run", "shop/", *options, "--", sys.executable)

    def run_job(self, program, environment, *, must_end, observe, **options) -> JobEnd:
        self.environments.append(environment)
        self._read_config()
        until(lambda: self.is_asked_to_stop or must_end(), meanwhile=lambda: observe(self))
        return JobEnd(status=0, is_asked_to_stop=self.is_asked_to_stop, has_ended_by_itself=False, has_survivors=False)

    def is_first_running(self) -> bool:
        return True

    def signal_first(self, number: int) -> None:
        assert number == signal.SIGUSR2
        self._read_config()

    async def fault_at(self, url: str, config_id: str | None) -> str:
        loaded = [each for pool, each in self.configs if pool != "bad"][-1]
        return HealthResponse(200, (loaded,)).fault(config_id)

    def _read_config(self) -> None:
        self.configs.append(Path("shop.conf").read_text().split())


@pytest.fixture
def server(network: Network, cloudctl: Cloudctl, monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> Server:
    simulated_cluster(network, monkeypatch)
    server = Server(network, cloudctl, network.client(SERVER))
    network.result(server.kv.put("shop/pool", "5"))
    monkeypatch.setattr(driver, "run_job", server.run_job)
    monkeypatch.setattr(driver, "fault_at", server.fault_at)
    monkeypatch.chdir(tmp_path)
    Path("shop.j2").write_text("{{ POOL }} {{ config_id }}")
    return server


@posix
@pytest.mark.thorough
def test_one_process_gets_each_change_and_equal_settings_have_one_id(server: Server) -> None:
    messages = server.run(*RELOAD, *TEMPLATE, "--cache", "cache", changes=("6", "bad")).err
    (five, first), (six, second), (bad, third), rollback = server.configs
    assert (five, six, bad, rollback, len({first, second, third})) == ("5", "6", "bad", ["6", second], 3)
    assert len(server.environments) == 1
    assert re.search(r"Reloading for revision \d+. Changed: POOL\.", messages)
    assert "the program is not healthy (it has not loaded its files; see its log)" in messages
    assert second not in messages + Path("cache").read_text()


@posix
def test_another_instance_has_another_id_for_the_same_settings(server: Server) -> None:
    for _ in range(2):
        server.is_asked_to_stop = False
        server.run(*RELOAD, *TEMPLATE)
    assert server.configs[0] != server.configs[1]


@posix
def test_only_templates_get_the_variables_so_no_name_is_reserved(server: Server) -> None:
    server.network.result(server.kv.put("shop/path", "/shop"))
    Path("shop.j2").write_text("{{ BOTH }} {{ config_id }}")
    server.run(*RELOAD, *TEMPLATE, "--set", "BOTH={{ POOL }}{{ PATH }}")
    (environment,) = server.environments
    assert server.configs[0][0] == "5/shop"
    assert (environment.keys() & {"POOL", "BOTH"}, environment["PATH"] == "/shop") == (set(), False)


@posix
def test_no_signal_is_sent_while_the_file_cannot_be_written(server: Server) -> None:
    def block() -> None:
        Path("shop.conf").unlink()
        Path("shop.conf").mkdir()

    messages = server.run(*RELOAD, *TEMPLATE, changes=("6",), before_changes=block).err
    assert re.search(r"has failed: cloudctl .*'shop\.conf'", messages)
    assert (len(server.configs), len(server.environments)) == (1, 1)


def test_without_the_option_the_id_is_0_and_the_program_is_restarted(server: Server) -> None:
    server.run("--rollback", "1s", *HEALTH, *TEMPLATE, changes=("6",))
    assert (server.configs, [each["POOL"] for each in server.environments]) == ([["5", "0"], ["6", "0"]], ["5", "6"])
    assert server.cloudctl("export", "shop/", "--template", "shop.j2").out == b"6 0"


@posix
@pytest.mark.parametrize(
    ("options", "advice"),
    [
        (("HUP", *TEMPLATE), "needs --health. "),
        (("HUP", *HEALTH), "needs a --template that uses config_id. "),
        (("HUP", *HEALTH, "--template", "plain.j2", "shop.conf"), "add_header Config-Id {{ config_id }};"),
        (("TERM", *HEALTH, *TEMPLATE), "expected one of HUP, USR1, USR2"),
    ],
)
def test_a_reload_that_could_not_be_confirmed_is_refused(server: Server, options, advice) -> None:
    Path("plain.j2").write_text("{{ POOL }} {# config_id #}")
    done = server.run("--reload-signal", *options)
    assert (done.status, advice in done.err, server.environments) == (2, True, [])


@pytest.mark.skipif(sys.platform != "win32", reason="needs Windows: other systems have signals")
def test_windows_refuses_the_option(server: Server) -> None:
    done = server.run(*RELOAD, *TEMPLATE)
    assert (done.status, "can only restart the program" in done.err) == (2, True)
