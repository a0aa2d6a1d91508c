"""No descendant of a job outlives a stop, a lost lock or a killed cloudctl, however far it has moved away."""

import signal
import socket
import sys
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path
from typing import Any

import pytest
from attrs import frozen

from tests.interop.relay import Relay
from tests.support.cluster import HELD_TTL_S, Node, wait_for
from tests.support.processes import CLOUDCTL, PYTHON_M_CLOUDCTL, START_LIMIT_S, begin, run, send_signal

pytestmark = pytest.mark.skipif(
    sys.platform not in ("linux", "win32"), reason="other systems know only the job's group"
)

needs_signals = pytest.mark.skipif(sys.platform == "win32", reason="Windows has no signal that asks a process to end")

JOB = """
import os, select, signal, socket, subprocess, sys

port, role = sys.argv[1:]

def start(role, **options):
    return subprocess.Popen([sys.executable, __file__, port, role], **options)

def next_word():
    while not select.select([test], [], [], 0.05)[0]:  # One long wait could miss a signal.
        pass
    return test.recv(1)

if sys.platform == "win32":
    own_group = {"creationflags": subprocess.CREATE_NEW_PROCESS_GROUP}
    detached = {"creationflags": subprocess.DETACHED_PROCESS}
else:
    own_group = {"process_group": 0}
    detached = {"start_new_session": True, "env": {}}

if role == "launcher":
    start("daemon", **detached)
    os._exit(0)
if role == "first":
    start("child")
    start("step", **own_group)
    start("launcher").wait()
else:
    signal.signal(signal.SIGTERM, lambda *_: test.sendall(b"T"))
test = socket.create_connection(("127.0.0.1", int(port)))
test.sendall(role[0].encode())
while next_word() == b"?":
    test.sendall(b"!")
"""
"""The first process has a child, a step with its own group as under ``timeout``, and a daemon whose parent has ended.

Each connects to the test, answers it, and ends when the test says so. All but the first survive SIGTERM, and report it.
"""


@frozen
class JobProcess:
    """A process of the job. Its connection ends with it."""

    _connection: socket.socket

    def says(self) -> bytes:
        """Return its next word, or nothing if it has ended."""
        with suppress(ConnectionError):
            return self._connection.recv(1)
        return b""

    def is_running(self) -> bool:
        with suppress(ConnectionError):
            self._connection.sendall(b"?")
        while (word := self.says()) == b"T":
            pass
        return word == b"!"

    def finish(self) -> None:
        self._connection.sendall(b".")


@frozen
class Locked:
    """A cloudctl that holds the lock, and its job."""

    cloudctl: Any
    first: JobProcess
    descendants: list[JobProcess]


@contextmanager
def locked(node: Node, folder: Path, *options: str, wrapper: tuple[str, ...] = ()) -> Iterator[Locked]:
    """Run JOB under the lock ``job``, and wait until all its processes run."""
    (folder / "job.py").write_text(JOB)
    with ExitStack() as stack:
        listener = stack.enter_context(socket.create_server(("127.0.0.1", 0)))
        listener.settimeout(START_LIMIT_S)
        job = [*wrapper, sys.executable, str(folder / "job.py"), str(listener.getsockname()[1]), "first"]
        command = [*CLOUDCTL, "lock", "job", *options, "--", *job]
        cloudctl = begin(command, folder, folder / "log", folder / "log", MINICLOUD_SERVER=node.address)
        stack.callback(node.succeed, "DELETE", "/kv/job")
        stack.callback(cloudctl.wait)
        stack.callback(cloudctl.kill)
        by_role = {}
        for _ in range(4):
            connection = stack.enter_context(listener.accept()[0])
            connection.settimeout(START_LIMIT_S)
            by_role[connection.recv(1)] = JobProcess(connection)
        yield Locked(cloudctl, first=by_role.pop(b"f"), descendants=list(by_role.values()))


def is_held(node: Node) -> bool:
    return node.ask("GET", "/kv/job").status == 200


def test_none_is_left_when_a_stop_releases_the_lock(node: Node, tmp_path: Path) -> None:
    with locked(node, tmp_path, "--ttl", "1h", "--grace", "0.2s") as job:
        send_signal(job.cloudctl, signal.SIGTERM)
        wait_for(lambda: not is_held(node), "the lock is released")
        assert not any(each.is_running() for each in [job.first, *job.descendants])
        assert job.cloudctl.wait(START_LIMIT_S) == 130


def test_none_outlives_a_lost_lock(node: Node, tmp_path: Path) -> None:
    with locked(node, tmp_path, "--ttl", f"{HELD_TTL_S}s") as job:
        node.succeed("DELETE", "/kv/job")
        if sys.platform != "win32":
            assert [each.says() for each in job.descendants] == [b"T"] * 3
        assert job.cloudctl.wait(START_LIMIT_S) == 4
        assert not any(each.is_running() for each in [job.first, *job.descendants])


def test_none_is_left_when_the_lock_of_a_holder_that_is_cut_off_expires(node: Node, tmp_path: Path) -> None:
    with (
        Relay(node.http_port) as relay,
        locked(
            node, tmp_path, "--ttl", f"{HELD_TTL_S}s", "--server", f"127.0.0.1:{relay.port}", "--pass-connection"
        ) as job,
    ):
        relay.is_cut = True
        wait_for(lambda: not is_held(node), "the lock expires")
        assert not any(each.is_running() for each in [job.first, *job.descendants])
        assert job.cloudctl.wait(START_LIMIT_S) == 4


def test_none_outlives_a_killed_cloudctl(node: Node, tmp_path: Path) -> None:
    with locked(node, tmp_path) as job:
        job.cloudctl.kill()
        assert [each.says() for each in [job.first, *job.descendants]] == [b""] * 4


@needs_signals
def test_none_outlives_a_cloudctl_that_is_killed_after_the_first_process_has_ended(node: Node, tmp_path: Path) -> None:
    with locked(node, tmp_path, "--grace", "1h") as job:
        job.cloudctl.terminate()
        assert [each.says() for each in [job.first, *job.descendants]] == [b"", b"T", b"T", b"T"]
        job.cloudctl.kill()
        assert [each.says() for each in job.descendants] == [b""] * 3


def test_each_may_finish_during_the_grace_and_the_lock_waits_for_the_last(node: Node, tmp_path: Path) -> None:
    with locked(node, tmp_path, "--ttl", "6s", "--grace", "1h") as job:
        if sys.platform == "win32":  # Its console would send Ctrl+C to the job, and the first process would end.
            send_signal(job.cloudctl, signal.SIGINT)
            wait_for_renewal(node)
            job.first.finish()
        else:
            job.cloudctl.terminate()
            assert [each.says() for each in job.descendants] == [b"T"] * 3
        assert job.first.says() == b""
        *others, last = job.descendants
        for each in others:
            each.finish()
            assert each.says() == b"", "it has got only one SIGTERM"
        wait_for_renewal(node)
        assert last.is_running()
        last.finish()
        assert job.cloudctl.wait(START_LIMIT_S) == 130
        assert not is_held(node)


def wait_for_renewal(node: Node) -> None:
    before = node.succeed("GET", "/kv/job").headers["etag"]
    wait_for(lambda: node.succeed("GET", "/kv/job").headers["etag"] != before, "the lock is renewed")


def test_what_a_job_leaves_behind_when_it_ends_by_itself_goes_on(node: Node, tmp_path: Path) -> None:
    with locked(node, tmp_path) as job:
        job.first.finish()
        assert job.cloudctl.wait(START_LIMIT_S) == 0
        assert not is_held(node)
        assert all(each.is_running() for each in job.descendants)


@needs_signals
def test_the_job_of_a_lock_inside_a_job_gets_one_sigterm(node: Node, tmp_path: Path) -> None:
    inner = (*PYTHON_M_CLOUDCTL, "lock", "inner", "--grace", "1h", "--")
    with locked(node, tmp_path, "--grace", "1h", wrapper=inner) as job:
        job.cloudctl.terminate()
        assert [each.says() for each in job.descendants] == [b"T"] * 3
        assert job.first.says() == b""
        wait_for_renewal(node)
        for each in job.descendants:
            each.finish()
            assert each.says() == b""
        assert job.cloudctl.wait(START_LIMIT_S) == 130


@needs_signals
@pytest.mark.parametrize(("name", "status"), [("TERM", 130), ("KILL", 137)])
def test_a_job_that_signals_its_parent_is_ended(node: Node, tmp_path: Path, name: str, status: int) -> None:
    script = f"sleep 1; kill -{name} $PPID; exec sleep {2 * START_LIMIT_S}"
    done = run(tmp_path, CLOUDCTL, "lock", "job", "--", "sh", "-c", script, MINICLOUD_SERVER=node.address)
    assert (done.returncode, is_held(node)) == (status, False)


@pytest.mark.parametrize("command", [("lock", "job"), ("watch", "script", "--initial", "--count", "1")], ids=repr)
def test_a_script_runs_without_naming_its_interpreter(node: Node, tmp_path: Path, command: tuple[str, ...]) -> None:
    node.put("script", b"v")
    name, text = ("job.cmd", "@echo got %1\n") if sys.platform == "win32" else ("job", 'echo got "$1"\n')
    script = tmp_path / name
    script.write_text(text)
    script.chmod(0o700)
    done = run(tmp_path, CLOUDCTL, *command, "--", str(script), "word", MINICLOUD_SERVER=node.address)
    assert (done.returncode, done.stdout, done.stderr) == (0, "got word\n", "")
