"""The number of clients that the limit of open files allows."""

import contextlib
import subprocess
import sys
from pathlib import Path

import pytest

from minicloud.service.runtime import open_files
from minicloud.service.runtime.open_files import OTHER_FILES, WANTED_FILES, allowance
from tests.support.cluster import nodes_in
from tests.support.plain_http import Connection, NoResponse, NotSent, Request
from tests.support.processes import TWISTD

resource = pytest.importorskip("resource")


def allowed(soft: int, hard: int) -> tuple[int, int, int]:
    """Return the clients and forwards that a process with these limits allows, and its new limit."""
    code = (
        "import resource\n"
        f"resource.setrlimit(resource.RLIMIT_NOFILE, ({soft}, {hard}))\n"
        "from minicloud.service.runtime.open_files import allowance\n"
        "found = allowance()\n"
        "print(found.clients, found.forwards, resource.getrlimit(resource.RLIMIT_NOFILE)[0])"
    )
    words = subprocess.run(
        [sys.executable, "-c", code], capture_output=True, text=True, check=True, timeout=60
    ).stdout.split()
    return int(words[0]), int(words[1]), int(words[2])


@pytest.mark.thorough
def test_the_soft_limit_is_raised_to_the_hard_limit() -> None:
    clients, forwards, limit = allowed(256, 1024)
    assert limit == 1024
    assert clients + forwards + OTHER_FILES <= 1024
    assert clients > 600


@pytest.mark.thorough
def test_a_small_limit_reserves_files_for_storage_and_peers() -> None:
    clients, forwards, limit = allowed(256, 256)
    assert limit == 256
    assert (clients, forwards) == (79, 27)


def test_a_system_without_limits_allows_the_default_number(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(open_files, "resource", None)
    assert allowance().clients < open_files.FILES_WITHOUT_LIMIT < WANTED_FILES


@pytest.mark.thorough
def test_a_node_with_256_open_files_writes_and_responds_to_health_checks_beside_300_active_clients(
    tmp_path: Path,
) -> None:
    with nodes_in(tmp_path) as nodes, contextlib.ExitStack() as clients:
        command = ("sh", "-c", 'ulimit -n 256 && exec "$@"', "sh", *TWISTD)
        node = nodes.add("n", bootstrap_expect=1, snapshot_entries=10).start(*command).wait_ready()
        steady = clients.enter_context(contextlib.closing(Connection(node.http_port)))
        for number in range(300):
            with contextlib.suppress(NoResponse, NotSent):
                client = clients.enter_context(contextlib.closing(Connection(node.http_port)))
                client.ask(Request("GET", "/kv/a"))
            if number % 10 == 0:
                assert steady.ask(Request("PUT", "/kv/a", b"b")).status == 200
        assert node.ask("GET", "/livez").status == 200
