"""Ctrl+C stops the script that has started cloudctl, as it does with curl and flock."""

import shlex
import signal
import socket
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.support.cluster import Node, nodes_in
from tests.support.person import CTRL_C, Person
from tests.support.processes import PYTHON_M_CLOUDCTL, START_LIMIT_S, environment

pytestmark = [
    pytest.mark.skipif(sys.platform == "win32", reason="Windows has neither signals nor pseudo-terminals"),
    pytest.mark.takes_turns,
]

CLOUDCTL = shlex.join(PYTHON_M_CLOUDCTL)
JOB = "sh -c 'echo runs; exec sleep 600'"

SAYS_SO_AT_TERMINAL = "stty echo; echo runs"
"""Only the group that has the terminal can change its settings."""

JOB_AT_TERMINAL = f"sh -c '{SAYS_SO_AT_TERMINAL}; exec sleep 600'"


def exiting_at_ctrl_c(status: int) -> str:
    return f"sh -c 'trap \"exit {status}\" INT; {SAYS_SO_AT_TERMINAL}; while :; do sleep 0.1; done'"


@pytest.fixture(scope="module")
def node(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Node]:
    with nodes_in(tmp_path_factory.mktemp("node")) as cluster:
        node = cluster.add("solo", bootstrap_expect=1).start().wait_ready()
        for value in (b"old", b"runs"):
            node.put("k", value)
        yield node


def script(node: Node, folder: Path, line: str) -> Person:
    """Run a script at a terminal. If it goes on after this line, it exits with 100 plus the line's status."""
    text = f"cd {shlex.quote(str(folder))}\n{line}\nexit $((100 + $?))"
    return Person("-c", text, program=["bash"], MINICLOUD_SERVER=f"{node.host}:{node.http_port}")


@pytest.mark.parametrize(
    ("line", "shown"),
    [
        pytest.param("watch k --initial", b"runs", id="a command"),
        pytest.param(f"watch k --initial -- {JOB}", b"runs", id="the program of watch"),
        pytest.param(f"lock job -- {JOB_AT_TERMINAL}", b"runs", id="a job with the terminal"),
        pytest.param(f"lock job -- {JOB} < /dev/null", b"runs", id="a job without it"),
        pytest.param(f"lock job -- {CLOUDCTL} lock inner -- {JOB_AT_TERMINAL}", b"runs", id="a job in a job"),
        pytest.param(f"lock job -- {exiting_at_ctrl_c(130)}", b"runs", id="a job that exits with 130"),
        pytest.param("dev --nodes 1 --port 0", b"Ctrl+C stops", id="dev"),
    ],
)
def test_ctrl_c_stops_the_script(node: Node, tmp_path: Path, line: str, shown: bytes) -> None:
    person = script(node, tmp_path, f"{CLOUDCTL} {line}")
    person.wait_for(shown, then=CTRL_C)
    assert person.status() == -signal.SIGINT
    assert node.ask("GET", "/kv/job").status == 404, "the lock is released first"


def test_ctrl_c_at_a_question_stops_the_script(node: Node, tmp_path: Path) -> None:
    person = script(node, tmp_path, f"{CLOUDCTL} undo k")
    person.interrupt_question(b"[y/N]")
    assert person.status() == -signal.SIGINT
    assert node.succeed("GET", "/kv/k").body == b"runs"


@pytest.mark.always
@pytest.mark.parametrize("first", ["get k -s {silent} --timeout 5m", "watch k -s {silent} --timeout 5m"])
def test_ctrl_c_skips_the_rest_of_a_file_of_commands(node: Node, tmp_path: Path, first: str) -> None:
    with socket.create_server(("127.0.0.1", 0)) as silent:
        silent.settimeout(START_LIMIT_S)
        (tmp_path / "lines").write_text(f"{first}\nput later v\n".format(silent=f"127.0.0.1:{silent.getsockname()[1]}"))
        person = script(node, tmp_path, f"{CLOUDCTL} shell < lines")
        with silent.accept()[0]:
            person.wait_for(then=CTRL_C)
            assert person.status() == -signal.SIGINT
    assert node.ask("GET", "/kv/later").status == 404


@pytest.mark.skipif(sys.platform != "linux", reason="other systems know only the job's group")
def test_ctrl_c_reaches_a_step_in_another_process_group(node: Node, tmp_path: Path) -> None:
    """The terminal does not send it there."""
    step = "trap 'echo cleans up; exit' INT; echo runs; while :; do sleep 0.1; done"
    # With a timeout, wait() polls, so it cannot miss the signal.
    job = f"import subprocess; subprocess.run(['stty', 'echo']); subprocess.Popen(['sh', '-c', {step!r}], process_group=0).wait(600)"
    person = script(node, tmp_path, f"{CLOUDCTL} lock job --grace 1h -- {shlex.join([sys.executable, '-c', job])}")
    person.wait_for(b"runs\r\n", then=CTRL_C)
    person.wait_for(b"cleans up\r\n", then=b"")
    assert person.status() == -signal.SIGINT


def test_a_job_with_the_terminal_may_handle_ctrl_c_itself(node: Node, tmp_path: Path) -> None:
    person = script(node, tmp_path, f"{CLOUDCTL} lock job -- {exiting_at_ctrl_c(7)}")
    person.wait_for(b"runs", then=CTRL_C)
    assert person.status() == 100 + 7


@pytest.mark.parametrize("job", ["exit 130", "kill -INT $$"])
def test_a_job_that_only_looks_interrupted_does_not_stop_the_script(node: Node, tmp_path: Path, job: str) -> None:
    assert script(node, tmp_path, f"{CLOUDCTL} lock job -- sh -c '{job}'").status() == 100 + 130


AS_PROCESS_1 = "import signal; signal.raise_signal = lambda number: None; from minicloud.cli.main import main; main()"
"""The system drops the signals that process 1 sends to itself."""


@pytest.mark.parametrize(
    ("program", "number"),
    [(PYTHON_M_CLOUDCTL, signal.SIGTERM), ((sys.executable, "-c", AS_PROCESS_1), signal.SIGINT)],
    ids=["SIGTERM", "process 1"],
)
def test_other_stops_exit_with_130(node: Node, program: tuple[str, ...], number: int) -> None:
    variables = environment(MINICLOUD_SERVER=f"{node.host}:{node.http_port}")
    with subprocess.Popen([*program, "watch", "k", "--initial"], env=variables, stdout=subprocess.PIPE) as watch:
        assert watch.stdout.readline() == b"put\tk\truns\n"
        watch.send_signal(number)
        assert watch.wait(START_LIMIT_S) == 130
