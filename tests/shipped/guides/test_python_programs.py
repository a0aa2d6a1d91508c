"""The programs of the Python guides that run until they are stopped, each as several processes, with real nodes."""

import os
import re
import shlex
import signal
import subprocess
import sys
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import AbstractContextManager, ExitStack, contextmanager, suppress
from contextvars import Context
from functools import partial
from pathlib import Path
from typing import Any, TextIO
from urllib.request import ProxyHandler, build_opener

import pytest

from minicloud import Client
from minicloud.client import LockLost, Unavailable
from tests.support.certificates import Authority
from tests.support.cloudctl_cluster import CloudctlCluster
from tests.support.cluster import HELD_TTL_S, NAMES, TIMEOUT_S, cluster_in, nodes_in, wait_for
from tests.support.document import examples, read
from tests.support.ports import free_ports
from tests.support.processes import environment

WEB_GUIDE = "docs/web-services.md"

PROGRAMS = {
    found.block.mark or found.place: found.block.text
    for guide in ("docs/python.md", WEB_GUIDE, "docs/locks.md", "docs/web-locks.md")
    for found in examples(guide)
    if found.block.language == "python"
}
"""The Python programs of the guides, by their mark, such as ``cron-job``, or their place."""

(CHANGE_GREETING,) = re.findall(r"any program runs\s`(kv.*?)`", read(WEB_GUIDE))


@pytest.fixture
def cluster(tmp_path: Path) -> Iterator[CloudctlCluster]:
    with cluster_in(tmp_path, CloudctlCluster) as cluster:
        yield cluster


@pytest.fixture
def kv(cluster: CloudctlCluster) -> Iterator[Client]:
    with Client(cluster.servers, timeout_s=TIMEOUT_S) as kv:
        yield kv


@contextmanager
def running(cluster: CloudctlCluster, program: str, count: int) -> Iterator[TextIO]:
    """Start a program several times, and yield all that the processes print."""
    command = [sys.executable, "-c", cluster.with_ports(PROGRAMS[program])]
    readable, writable = os.pipe()
    processes = [subprocess.Popen(command, env=environment(), stdout=writable) for _ in range(count)]
    os.close(writable)
    with os.fdopen(readable, encoding="utf-8") as printed:
        try:
            yield printed
        finally:
            for process in processes:
                process.kill()
                process.wait()


def save_web_services(folder: Path) -> None:
    marks = {
        "website.py": "web-settings",
        "service.py": "web-service",
        "api.py": "fastapi-service",
        "reports.py": "fastapi-leader",
        "processors.py": "django",
        "test_site.py": "settings-test",
    }
    for name, mark in marks.items():
        (folder / name).write_text(PROGRAMS[mark])
    # The later definition of ``work`` replaces the earlier one.
    (folder / "address.py").write_text(PROGRAMS["fastapi-leader"] + PROGRAMS["fastapi-lease"])


def server_command(mark: str, port: int) -> list[str]:
    """Return the guide's command that starts a web server."""
    (command,) = (found.block.text for found in examples(WEB_GUIDE) if found.block.mark == mark)
    return [sys.executable, "-m", *shlex.split(command.replace("8000", str(port)))]


def lines(printed: TextIO, count: int) -> list[str]:
    return [printed.readline().rstrip("\n") for _ in range(count)]


@pytest.mark.thorough
def test_the_job_with_a_fence_writes_only_while_its_lock_is_held(cluster: CloudctlCluster, kv: Client) -> None:
    def run_job(fence: str) -> subprocess.CompletedProcess[str]:
        variables = environment(MINICLOUD_SERVER=cluster.servers, CLOUDCTL_FENCE=fence)
        command = [sys.executable, "-c", PROGRAMS["report.py"]]
        return subprocess.run(command, env=variables, capture_output=True, text=True, timeout=TIMEOUT_S, check=False)

    with kv.lock("nightly", ttl=HELD_TTL_S) as lock:
        fence = str(lock.fence)
        assert run_job(fence).returncode == 0
    assert kv["report"] == b"done"

    kv["report"] = b"from the next holder"
    assert "LockLost" in run_job(fence).stderr
    assert kv["report"] == b"from the next holder"


@pytest.mark.thorough
def test_the_route_with_a_lock_writes_only_while_that_lock_is_held(
    cluster: CloudctlCluster, kv: Client, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("MINICLOUD_SERVER", cluster.servers)
    program: dict[str, Any] = {}
    exec(PROGRAMS["fastapi-lock"], program)
    with program["kv"], pytest.raises(LockLost), contextmanager(program["stock_lock"])() as lock:
        assert Context().run(program["order"], lock) == -1
        kv.delete("locks/stock", fence=False)
        Context().run(program["order"], lock)
    assert kv["stock"] == b"-1"


@pytest.mark.thorough
def test_ten_processes_follow_a_feature_flag_although_the_leader_dies(cluster: CloudctlCluster, kv: Client) -> None:
    kv["flags/dark-mode"] = b"on"
    with running(cluster, "feature-flag", 10) as printed:
        assert lines(printed, 10) == ["dark mode: on"] * 10
        del kv["flags/dark-mode"]
        assert lines(printed, 10) == ["dark mode: off"] * 10
        cluster.kill(cluster.leader())
        kv["flags/dark-mode"] = b"dim"
        assert lines(printed, 10) == ["dark mode: dim"] * 10


@pytest.mark.thorough
@pytest.mark.skipif(sys.platform == "win32", reason="gunicorn needs fork")
def test_each_worker_of_the_web_service_follows_its_settings(
    cluster: CloudctlCluster, kv: Client, tmp_path: Path
) -> None:
    def all_workers_say(greeting: str) -> set[str]:
        """Wait until the latest answers of four workers have the greeting, and return these workers."""
        latest: dict[str, str] = {}

        def ask() -> bool:
            with suppress(OSError), build_opener(ProxyHandler({})).open(url, timeout=TIMEOUT_S) as response:
                said, _, worker = response.read().decode().strip().partition(" from worker ")
                latest[worker] = said
            return list(latest.values()) == [greeting] * 4

        with ThreadPoolExecutor(8) as threads:  # A single visitor might always get the same worker.
            wait_for(lambda: any([*threads.map(lambda _: ask(), range(16))]), f"four workers say {greeting}")
        return set(latest)

    (port,) = free_ports(1)
    url = f"http://127.0.0.1:{port}/"
    save_web_services(tmp_path)
    arguments = server_command("gunicorn", port)
    own_home = environment(HOME=str(tmp_path), XDG_RUNTIME_DIR=str(tmp_path), MINICLOUD_SERVER=cluster.servers)
    with subprocess.Popen(arguments, cwd=tmp_path, env=own_home, stderr=subprocess.PIPE, text=True) as server:
        try:
            first_workers = all_workers_say("Hello")
            cluster.kill(cluster.leader())
            kv["site/title"] = "Shop"
            exec(CHANGE_GREETING, {"kv": kv})
            assert "site/title" in kv
            assert all_workers_say("Welcome") == first_workers
            # Workers that are forked later follow, too.
            server.send_signal(signal.SIGHUP)
            for worker in first_workers:
                wait_for(partial(has_ended, int(worker)), "an old worker ends")
            kv["site/greeting"] = "Goodbye"
            assert all_workers_say("Goodbye").isdisjoint(first_workers)
            wait_for(lambda: kv.count("rollout/site/") == 1, "only the master has a record")
        finally:
            server.terminate()
            _, log = server.communicate(timeout=TIMEOUT_S)
    assert "Traceback" not in log


@contextmanager
def logging_to(log: Path, command: list[str], servers: str) -> Iterator[subprocess.Popen[bytes]]:
    """Run a command in the folder of its log. It must not end by itself, and must not log a traceback."""
    own_home = environment(HOME=str(log.parent), XDG_RUNTIME_DIR=str(log.parent), MINICLOUD_SERVER=servers)
    with (
        log.open("wb") as output,
        subprocess.Popen(command, cwd=log.parent, env=own_home, stdout=output, stderr=output) as process,
    ):
        try:
            yield process
            assert process.poll() is None, log.read_text()
        finally:
            process.terminate()
    assert "Traceback" not in log.read_text()


def page_at(port: int, path: str = "") -> str:
    url = f"http://127.0.0.1:{port}/{path}"
    with suppress(OSError), build_opener(ProxyHandler({})).open(url, timeout=TIMEOUT_S) as page:
        return page.read().decode()
    return ""


@pytest.mark.takes_turns
@pytest.mark.thorough
@pytest.mark.skipif(sys.platform == "win32", reason="gunicorn needs fork")
@pytest.mark.parametrize("outage", ["killed", "frozen"])
def test_the_services_recover_from_an_outage_that_outlasts_their_ttls(
    cluster: CloudctlCluster, kv: Client, tmp_path: Path, outage: str
) -> None:
    def wait_until_logged(name: str, text: str) -> None:
        wait_for(lambda: text in (tmp_path / f"{name}.log").read_text(), f"{name} logs {text!r}")

    def wait_until_served(greeting: str) -> None:
        def both_workers_agree() -> bool:
            pages = set(threads.map(page_at, [gevent_port] * 16))
            workers.update(page for page in pages if page.startswith(f"{greeting} from worker"))
            return len(workers) == 2

        workers: set[str] = set()
        with ThreadPoolExecutor(8) as threads:
            wait_for(both_workers_agree, f"both workers of gunicorn say {greeting}")
        wait_for(lambda: page_at(uvicorn_port) == f'"{greeting}"', f"uvicorn says {greeting}")

    def lease_of_address() -> int | None:
        return next((item.document["lease"] for item in kv.list("services/web1")), None)

    gevent_port, uvicorn_port, address_port, reports_port = free_ports(4)
    save_web_services(tmp_path)
    commands = {
        "gevent": server_command("gevent", gevent_port),
        "uvicorn": server_command("uvicorn", uvicorn_port),
        "address": [sys.executable, "-m", "uvicorn", "--port", str(address_port), "address:app"],
        "reports": [sys.executable, "-m", "uvicorn", "--port", str(reports_port), "reports:app"],
        "leader": [sys.executable, "-c", cluster.with_ports(PROGRAMS["cron-job"])],
        "flag": [sys.executable, "-c", cluster.with_ports(PROGRAMS["feature-flag"])],
    }
    kv["site/greeting"] = "Before"
    with ExitStack() as programs:
        for name, command in commands.items():
            programs.enter_context(logging_to(tmp_path / f"{name}.log", command, cluster.servers))
        wait_until_served("Before")
        wait_until_logged("leader", "report 1")
        wait_until_logged("reports", "report 1")
        wait_until_logged("flag", "dark mode: off")
        first_lease = wait_for(lease_of_address, "the address is published")

        for name in NAMES:
            (cluster.kill if outage == "killed" else cluster.freeze)(name)
        wait_until_logged("address", "Standing by")
        wait_until_logged("leader", "Standing by" if outage == "killed" else "is lost")
        wait_until_logged("reports", "Standing by")
        wait_until_logged("gevent", "are stale")
        wait_until_served("Before")
        for name in NAMES:
            (cluster.start if outage == "killed" else cluster.thaw)(name)
        cluster.wait_ready()

        kv["site/greeting"] = "After"
        kv["flags/dark-mode"] = "on"
        wait_until_served("After")
        wait_until_logged("flag", "dark mode: on")
        wait_until_logged("leader", f"report {int(kv['report/number']) + 2}")
        wait_until_logged("reports", f"report {int(kv['reports-written']) + 2}")
        wait_for(lambda: lease_of_address() not in (None, first_lease), "the address is published again")
    assert "services/web1" not in kv, "a service that stops takes its address back"
    assert kv.count("rollout/site/") == 0, "each worker deletes its record"


@pytest.mark.thorough
@pytest.mark.skipif(sys.platform == "win32", reason="gunicorn needs fork")
@pytest.mark.parametrize("trouble", ["typo", "outage"])
def test_a_worker_that_starts_during_trouble_has_the_last_valid_settings(
    cluster: CloudctlCluster, kv: Client, tmp_path: Path, trouble: str
) -> None:
    """If a new worker fails to import the application, gunicorn ends with all its workers."""
    gunicorn_port, uvicorn_port = free_ports(2)
    save_web_services(tmp_path)
    kv["site/greeting"] = "Welcome"
    # Without --preload, each worker starts its own settings. This one is replaced after each request.
    gunicorn = [
        sys.executable,
        "-m",
        "gunicorn",
        "--max-requests=1",
        f"--bind=127.0.0.1:{gunicorn_port}",
        "service:app",
    ]
    with logging_to(tmp_path / "gunicorn.log", gunicorn, cluster.servers) as server:
        wait_for(lambda: page_at(gunicorn_port), "gunicorn serves")
        if trouble == "typo":
            kv["site/greeting"] = b"\xff is not UTF-8"
        else:
            cluster.kill(*NAMES)
        # The first of these workers may have started before the trouble.
        pages = [wait_for(lambda: server.poll() or page_at(gunicorn_port), "a new worker serves") for _ in range(2)]
        assert server.poll() is None, (tmp_path / "gunicorn.log").read_text()
        assert [page.split()[0] for page in pages] == ["Welcome", "Welcome"]
        assert pages[0] != pages[1]
    with logging_to(tmp_path / "uvicorn.log", server_command("uvicorn", uvicorn_port), cluster.servers) as server:
        assert wait_for(lambda: server.poll() or page_at(uvicorn_port), "uvicorn serves") == '"Welcome"'


FIRST_REQUESTS = """
import threading
from concurrent.futures import ThreadPoolExecutor
from website import live

together = threading.Barrier(8)

def first_request(_):
    together.wait()
    return live()

with ThreadPoolExecutor(8) as threads:
    print(len(set(threads.map(first_request, range(8)))))
"""


def output_of(program: str, folder: Path, servers: str) -> str:
    own_cluster = environment(MINICLOUD_SERVER=servers)
    command = [sys.executable, "-c", program]
    return subprocess.check_output(command, cwd=folder, env=own_cluster, text=True, timeout=TIMEOUT_S)


@pytest.mark.thorough
def test_threads_that_ask_at_once_share_one_instance_of_the_settings(cluster: CloudctlCluster, tmp_path: Path) -> None:
    save_web_services(tmp_path)
    assert output_of(FIRST_REQUESTS, tmp_path, cluster.servers) == "1\n"


CALLBACK_THAT_CALLS_LIVE = """
from contextvars import Context
from functools import partialmethod
from minicloud import Client
from website import live

Client.settings = partialmethod(Client.settings, on_change=lambda _: print("on_change sees", live().current.greeting))
print("the request sees", live().current.greeting)
"""


@pytest.mark.thorough
def test_the_first_call_of_on_change_may_ask_for_the_settings(cluster: CloudctlCluster, tmp_path: Path) -> None:
    save_web_services(tmp_path)
    printed = output_of(CALLBACK_THAT_CALLS_LIVE, tmp_path, cluster.servers)
    assert printed == "on_change sees Hello\nthe request sees Hello\n"


START_AFTER_TYPO = """
from minicloud import Client, InvalidSettings
from website import live

with Client.from_env() as kv:
    for greeting in (b"\\xff is not UTF-8", b"\\xff again", b"Welcome"):
        kv["site/greeting"] = greeting
        try:
            print(live().current.greeting)
        except InvalidSettings:
            print("invalid")
"""


@pytest.mark.thorough
def test_each_call_after_a_failed_start_tries_again(cluster: CloudctlCluster, tmp_path: Path) -> None:
    save_web_services(tmp_path)
    assert output_of(START_AFTER_TYPO, tmp_path, cluster.servers).split() == ["invalid", "invalid", "Welcome"]


@pytest.mark.thorough
@pytest.mark.skipif(sys.platform == "win32", reason="Windows cannot ask a server to stop")
def test_both_workers_of_fastapi_serve_while_one_leads_and_the_other_takes_over(
    cluster: CloudctlCluster, kv: Client, tmp_path: Path
) -> None:
    def worker(name: str, port: int) -> AbstractContextManager[subprocess.Popen[bytes]]:
        command = [sys.executable, "-m", "uvicorn", "--port", str(port), "reports:app"]
        return logging_to(tmp_path / f"{name}.log", command, cluster.servers)

    def reports_of(name: str) -> list[int]:
        return [int(number) for number in re.findall(r"^report (\d+)", (tmp_path / f"{name}.log").read_text(), re.M)]

    first_port, second_port = free_ports(2)
    save_web_services(tmp_path)
    with ExitStack() as later:
        with worker("first", first_port):
            wait_for(lambda: reports_of("first"), "the first worker leads")
            later.enter_context(worker("second", second_port))
            for port in (first_port, second_port):
                wait_for(partial(page_at, port, "openapi.json"), "each worker serves")
            wait_for(lambda: [lock.waiter_count for lock in kv.locks()] == [1], "one worker waits for the lock")
        written = len(reports_of("second"))
        wait_for(lambda: len(reports_of("second")) > written, "the second worker takes over")
    assert set(reports_of("first")).isdisjoint(reports_of("second"))
    assert "leaders/reports" not in kv, "a worker that stops releases the lock"


OTHER_WEB_TESTS = """
from fastapi.testclient import TestClient
import api, processors, website

def test_fastapi(minicloud, minicloud_env):
    with TestClient(api.app) as browser:
        assert browser.get("/").json() == "Hello"

def test_context_processor(minicloud, minicloud_env):
    minicloud["site/greeting"] = "Hi"
    website.live().sync()
    assert processors.site(None) == {"site": website.Site("Hi")}
"""


def output_of_pytest(folder: Path) -> str:
    done = subprocess.run(
        [sys.executable, "-m", "pytest"],
        cwd=folder,
        env=environment(),
        capture_output=True,
        text=True,
        timeout=4 * TIMEOUT_S,
        check=False,
    )
    return done.stdout


@pytest.mark.thorough
def test_the_web_services_can_be_tested_with_the_fixtures(tmp_path: Path) -> None:
    save_web_services(tmp_path)
    (tmp_path / "test_others.py").write_text(OTHER_WEB_TESTS)
    assert "3 passed" in output_of_pytest(tmp_path)


@pytest.mark.thorough
def test_the_guides_test_passes_twice_although_an_empty_store_is_invalid(tmp_path: Path) -> None:
    with_required_field = PROGRAMS["web-settings"].replace('greeting: str = "Hello"', "greeting: str")
    assert with_required_field != PROGRAMS["web-settings"]
    (tmp_path / "website.py").write_text(with_required_field)
    (tmp_path / "test_first.py").write_text(PROGRAMS["settings-test"])
    (tmp_path / "test_second.py").write_text(PROGRAMS["settings-test"].replace("Welcome", "Goodbye"))
    assert "2 passed" in output_of_pytest(tmp_path)


def has_ended(process_id: int) -> bool:
    try:
        os.kill(process_id, 0)
    except ProcessLookupError:
        return True
    return False


@pytest.mark.thorough
def test_another_process_continues_the_job_if_the_first_one_dies(cluster: CloudctlCluster, kv: Client) -> None:
    def leader() -> int:
        """The value of the lock is the name of the machine and the ID of the process that holds it."""
        return int(kv["report/leader"].split()[-1])

    with running(cluster, "cron-job", 3) as printed:
        assert lines(printed, 2) == ["report 1", "report 2"]
        first = leader()
        os.kill(first, 9)
        numbers = [int(line.removeprefix("report ")) for line in lines(printed, 3)]
        assert numbers == sorted(set(numbers)), "no report is written twice"
        assert numbers[0] > 2
        assert leader() != first


@pytest.mark.thorough
def test_the_program_for_a_private_ca_writes_over_https(tmp_path: Path) -> None:
    def count() -> tuple[int] | None:
        with suppress(Unavailable), Client(f"https://localhost:{port}", ca_file=authority.file) as kv:
            return (kv.count("color"),)

    authority = Authority(tmp_path)
    cert, key = authority.issue("localhost")
    (tmp_path / "ca.pem").write_bytes(authority.file.read_bytes())
    tls = {"cert": str(cert), "key": str(key), "ca": str(authority.file)}
    with nodes_in(tmp_path) as nodes:
        port = nodes.add("node1", bootstrap_expect=1, tls=tls, auth_token="my-secret-token").start().http_port
        assert wait_for(count, "the node serves") == (0,)
        program = PROGRAMS["private-ca"].replace(":9001", f":{port}")
        subprocess.run([sys.executable, "-c", program], cwd=tmp_path, check=True, timeout=TIMEOUT_S)
        assert count() == (1,)
