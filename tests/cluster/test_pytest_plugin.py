"""The fixtures for users' tests, in a test run of their own."""

import os
import socket
import subprocess
import sys

import pytest

from tests.support.document import examples

TESTS = """
import pathlib, pytest
from minicloud import Client

@pytest.mark.parametrize("number", range(4))
def test_client(minicloud, minicloud_url, number):
    assert (minicloud.count(), list(minicloud.leases())) == (0, [])
    minicloud.put("k", "v", lease=minicloud.create_lease(3600))
    minicloud.lock("held", ttl=3600, timeout_s=0).__enter__()
    assert Client(minicloud_url)["k"] == b"v"
    pathlib.Path("port-" + minicloud_url.rpartition(":")[2]).touch()

@pytest.mark.parametrize("number", range(2))
def test_address(minicloud_url, number):
    Client(minicloud_url).put("k", "v", if_absent=True)
"""

IN_ANY_WAY = """
import pytest
from minicloud import Client

first_rules = []

@pytest.fixture
def app(minicloud_url):
    with Client(minicloud_url) as kv:
        rules = kv.history_rules().rules
        first_rules.append(rules)
        history = kv.history_page(prefix="")
        assert (kv.count(), rules, history.versions) == (0, first_rules[0], ())
        kv["app/theme"] = "light"
        kv["app/theme"] = "dark"
        assert len(list(kv.history("app/theme"))) == 2
        yield
        kv.forget("app/theme")
        kv.set_history_rule("app/", versions=1, age=60)
        if len(first_rules) % 2:
            kv.remove_history_rule("", all=True)
        else:
            kv.set_history_rule("", versions=3, age=60, all=True)

def test_client_first(minicloud, app):
    assert "app/theme" in minicloud

def test_application_first(app, minicloud):
    assert "app/theme" in minicloud

@pytest.mark.parametrize("number", range(2))
def test_by_name(request, number):
    request.getfixturevalue("app")
    assert "app/theme" in request.getfixturevalue("minicloud")
"""

WITH_VARIABLES = """
import os, pytest
from minicloud import Client

def variables():
    return [os.environ.get(name) for name in ("MINICLOUD_SERVER", "MINICLOUD_CLIENT", "AUTH_TOKEN")]

users_own = variables()

def write():
    with Client.from_env() as kv:
        kv.put("k", "v")

@pytest.fixture(scope="session")
def app():
    write()
    yield
    assert variables()[0].startswith("http://127.0.0.1:")

@pytest.fixture
def own(monkeypatch):
    monkeypatch.setenv("MINICLOUD_SERVER", "own")

def test_a_fixture_before_ours_that_outlasts_the_test(app, minicloud):
    assert "k" in minicloud

@pytest.mark.parametrize("fixture", ["minicloud", "minicloud_env"])
def test_by_name(request, fixture):
    request.getfixturevalue(fixture)
    write()

def test_address(minicloud_url):
    assert variables() == [minicloud_url, None, None]

def test_own_variable(own, minicloud):
    assert variables() == ["own", None, None]

def test_own_variable_before_minicloud_env(own, minicloud_env):
    write()

class TestVariableOfAWiderFixture:
    @pytest.fixture(scope="class", autouse=True)
    def wide(self):
        with pytest.MonkeyPatch.context() as patched:
            patched.setenv("MINICLOUD_SERVER", "wide")
            yield

    @pytest.mark.parametrize("number", range(2))
    def test_it_stays(self, minicloud, number):
        assert variables() == ["wide", None, None]

def test_without_the_node():
    assert variables() == users_own
"""

UNRELATED = """
import sys

def test_nothing_is_loaded():
    assert sorted(name for name in sys.modules if name.startswith("minicloud")) == ["minicloud", "minicloud.pytest_plugin"]
"""


def run_tests(folder, source, *arguments, **variables):
    (folder / "test_mine.py").write_text(source)
    (folder / "pytest.ini").touch()
    own = {name: value for name, value in os.environ.items() if not name.startswith("PYTEST_")}
    command = [sys.executable, "-m", "pytest", "-p", "no:schemathesis", "-p", "no:twisted", *arguments]
    done = subprocess.run(command, cwd=folder, env=own | variables, capture_output=True, text=True, timeout=120)
    assert done.returncode == 0, done.stdout + done.stderr


@pytest.mark.sampled("workers")
@pytest.mark.parametrize("workers", [0, 2])
def test_each_test_gets_an_empty_store_on_a_node_that_leaves_nothing_behind(tmp_path, workers):
    (in_guide,) = (each.block.text for each in examples("docs/python.md") if each.block.mark == "fixture")
    temporary = tmp_path / "temporary"
    temporary.mkdir()
    users_own = {"AUTH_TOKEN": "t" * 32, "MINICLOUD_AUTH_READS": "true", "TMPDIR": str(temporary)}
    run_tests(tmp_path, TESTS + in_guide, f"-n{workers}", f"--basetemp={tmp_path / 'base'}", **users_own)
    ports = [int(file.name.removeprefix("port-")) for file in tmp_path.glob("port-*")]
    assert len(ports) == max(workers, 1)
    for port in ports:
        with pytest.raises(ConnectionRefusedError):
            socket.create_connection(("127.0.0.1", port)).close()
    assert list(temporary.iterdir()) == []


def test_keys_history_and_rules_are_reset_once_for_each_test_however_it_reaches_the_node(tmp_path):
    run_tests(tmp_path, IN_ANY_WAY)


def test_other_test_runs_import_no_client_and_no_node(tmp_path):
    run_tests(tmp_path, UNRELATED)


@pytest.mark.parametrize("variable", ["MINICLOUD_SERVER", "MINICLOUD_CLIENT"])
def test_every_fixture_keeps_from_env_off_the_cluster_of_the_terminal(tmp_path, variable):
    run_tests(tmp_path, WITH_VARIABLES, **{variable: str(tmp_path / "no cluster"), "AUTH_TOKEN": "not a token"})
