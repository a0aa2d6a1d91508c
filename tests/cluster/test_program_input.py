"""The variables and arguments that real programs get from ``run``, ``lock`` and ``watch``."""

import json
import sys
from collections.abc import Callable, Iterator
from pathlib import Path
from subprocess import CompletedProcess

import pytest

from tests.support.cluster import nodes_in
from tests.support.processes import PYTHON_M_CLOUDCTL, run

windows = pytest.mark.skipif(sys.platform != "win32", reason="needs Windows: its cmd.exe, and names without case")
in_each_command = pytest.mark.parametrize(
    "command",
    ["run shop/", "run shop/ --restart", "lock job", "watch shop/ --initial --count 1"],
)

Cloudctl = Callable[..., CompletedProcess[str]]

MODEL = """
from pydantic import BaseModel
from pydantic_settings import BaseSettings

class Pool(BaseModel):
    max_size: int
    timeout: float

class Database(BaseModel):
    hostName: str
    pool: Pool

class Settings(BaseSettings, env_nested_delimiter="__"):
    db: Database
    debug: bool
    regions: list[str]
    levels: dict[str, str]

print(Settings().model_dump_json())
"""


@pytest.fixture(scope="module")
def server(tmp_path_factory: pytest.TempPathFactory) -> Iterator[str]:
    with nodes_in(tmp_path_factory.mktemp("node")) as cluster:
        node = cluster.add("solo", bootstrap_expect=1).start().wait_ready()
        node.succeed("PUT", "/kv/shop/Host", b"db1")
        yield f"{node.host}:{node.http_port}"


@pytest.fixture
def cloudctl(server: str, tmp_path: Path) -> Cloudctl:
    return lambda *words, **variables: run(tmp_path, PYTHON_M_CLOUDCTL, *words, MINICLOUD_SERVER=server, **variables)


@pytest.fixture
def batch_file(tmp_path: Path) -> str:
    """It passes its arguments on as ``npm.cmd`` does, to a program that prints them."""
    (tmp_path / "show.py").write_text("import json, sys; print(json.dumps(sys.argv[1:]))")
    path = tmp_path / "my tools" / "tool.cmd"
    path.parent.mkdir()
    path.write_text(f'@"{sys.executable}" show.py %*\n')
    return str(path)


def printing(name: str) -> tuple[str, ...]:
    return ("--", sys.executable, "-c", f"import os; print(os.environ[{name!r}], end='')")


@pytest.mark.parametrize("mode", [(), ("--restart",)], ids=["once", "restart"])
def test_pydantic_settings_gets_every_value_of_a_nested_file(cloudctl: Cloudctl, tmp_path: Path, mode) -> None:
    settings = {
        "db": {"hostName": "db1", "pool": {"max_size": 20, "timeout": 1.5}},
        "debug": True,
        "regions": ["north", "south"],
        "levels": {"uvicorn.access": "warning", "my-app": "debug"},
    }
    (tmp_path / "app.json").write_text(json.dumps(settings))
    assert cloudctl("apply", "app.json", "--prefix", "app/", "--yes").returncode == 0
    done = cloudctl("run", "app/", "--keep-names", *mode, "--", sys.executable, "-c", MODEL)
    assert done.returncode == 0, done.stderr
    assert json.loads(done.stdout) == settings


def test_overrides_come_last_and_may_be_empty(cloudctl: Cloudctl) -> None:
    def output_of(*words: str) -> str:
        done = cloudctl(*words)
        assert done.returncode == 0, done.stderr
        return done.stdout

    command = ("run", "--override", "europe/", "--override", "berlin/", "shop/", *printing("HOST"))
    assert output_of(*command) == "db1"
    for place in ("europe", "berlin"):
        output_of("put", f"{place}/host", place)
        assert output_of(*command) == place
    for place in ("europe", "berlin"):
        output_of("delete", f"{place}/host")
    assert output_of(*command) == "db1"


@windows
def test_a_kept_name_replaces_an_inherited_one_in_another_case(cloudctl: Cloudctl) -> None:
    assert cloudctl("run", "shop/", "--keep-names", *printing("HOST"), HOST="inherited").stdout == "db1"


@windows
@in_each_command
def test_a_batch_file_gets_its_arguments(cloudctl: Cloudctl, batch_file: str, command: str) -> None:
    arguments = ["R&D", "lib@^1.2", "a|b", ">=1", "a b", "", "--port=80", "R&D\\", '{"a":1}']
    done = cloudctl(*command.split(), "--", batch_file, *arguments)
    assert done.returncode == 0, done.stderr
    assert json.loads(done.stdout) == arguments


@windows
@in_each_command
def test_a_parenthesis_does_not_end_a_block_of_a_batch_file(cloudctl: Cloudctl, batch_file: str, command: str) -> None:
    """The Azure CLI's ``az.cmd`` has this form."""
    Path(batch_file).write_text(
        f'@echo off\nif exist show.py (\n  "{sys.executable}" show.py %*\n) else (\n  exit 1\n)\n'
    )
    arguments = ["length(@)", ")", "(a", "a(b", "a (b)", "(a)\\", '{"a":"f(x)"}', "last"]
    done = cloudctl(*command.split(), "--", batch_file, *arguments)
    assert done.returncode == 0, done.stderr
    assert json.loads(done.stdout) == arguments


@windows
@in_each_command
def test_a_batch_file_does_not_start_with_other_arguments(cloudctl: Cloudctl, batch_file: str, command: str) -> None:
    done = cloudctl(*command.split(), "--", batch_file, "%PATH%")
    assert (done.returncode, done.stdout) == (2, "")
    assert "would replace %PATH%" in done.stderr


@windows
def test_a_setting_does_not_become_a_part_of_the_command_line(cloudctl: Cloudctl, batch_file: str) -> None:
    done = cloudctl("run", "shop/", "--", batch_file, "%HOST%")
    assert (done.returncode, done.stdout) == (2, "")
