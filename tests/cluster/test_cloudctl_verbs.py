"""Each command for keys, through the leader and through a follower. Real nodes."""

import json
import re
import signal
import subprocess
import sys
from pathlib import Path
from typing import Any

import pytest

from minicloud.cli.commands.lock import LOCK_DELAY_S
from minicloud.client import Client
from tests.support.clients import clear
from tests.support.cloudctl_cluster import CloudctlCluster
from tests.support.cluster import HELD_TTL_S, TIMEOUT_S
from tests.support.person import CTRL_C, Person
from tests.support.processes import PYTHON_M_CLOUDCTL, START_LIMIT_S, environment, send_signal


@pytest.fixture(params=["follower", "leader"])
def server(request: pytest.FixtureRequest, cluster: CloudctlCluster) -> str:
    """A server. The keys below ``test/`` are deleted first."""
    server = cluster.server_of(request.param)
    with Client(server, timeout_s=TIMEOUT_S) as kv:
        clear(kv, "test/")
    return server


@pytest.fixture
def cloudctl(cluster: CloudctlCluster, server: str) -> Any:
    """Run a command, and return what it writes to stdout."""

    def run(*arguments: str, status: int = 0) -> str:
        done = cluster.cloudctl(*arguments, server=server)
        assert done.returncode == status, done.stderr
        return str(done.stdout)

    return run


class RunningCommand:
    """A command that runs until it is told to end."""

    def __init__(self, cluster: CloudctlCluster, server: str, *arguments: str) -> None:
        self._process = subprocess.Popen(
            [*PYTHON_M_CLOUDCTL, *arguments],
            cwd=cluster.folder,
            env=environment(MINICLOUD_SERVER=server),
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
        )

    def __enter__(self) -> "RunningCommand":
        return self

    def __exit__(self, *reason: object) -> None:
        self._process.kill()
        self._process.wait()
        for stream in (self._process.stdin, self._process.stdout):
            assert stream is not None
            stream.close()

    def line(self) -> str:
        assert self._process.stdout is not None
        return self._process.stdout.readline().rstrip("\n")

    def close_stdin(self, after: str = "") -> None:
        assert self._process.stdin is not None
        self._process.stdin.write(after)
        self._process.stdin.close()

    def rest(self) -> str:
        assert self._process.stdout is not None
        return self._process.stdout.read()

    def end(self, number: int = signal.SIGINT) -> int:
        send_signal(self._process, number)
        return self.wait()

    def kill(self) -> None:
        self._process.kill()
        self.wait()

    def wait(self) -> int:
        return self._process.wait(START_LIMIT_S)


@pytest.mark.sampled("server")
def test_put_with_a_ttl_stores_a_key_that_expires(cloudctl: Any) -> None:
    cloudctl("put", "test/k", "v", "--ttl", "1h")
    assert 0 < float(json.loads(cloudctl("get", "test/k", "-o", "json"))["expires_in"].removesuffix("s")) <= 3600


@pytest.mark.sampled("server")
def test_put_reads_the_value_from_a_file_or_from_stdin(
    cluster: CloudctlCluster, server: str, cloudctl: Any, tmp_path: Path
) -> None:
    file = tmp_path / "value"
    file.write_bytes(b"from a file\n")
    cloudctl("put", "test/file", f"@{file}")
    with RunningCommand(cluster, server, "put", "test/stdin", "-") as put:
        put.close_stdin(after="from stdin\n")
        assert put.wait() == 0
    assert [cloudctl("get", "test/file"), cloudctl("get", "test/stdin")] == ["from a file\n", "from stdin"]


@pytest.mark.sampled("server")
def test_shell_runs_each_line_as_a_command(cluster: CloudctlCluster, server: str) -> None:
    with RunningCommand(cluster, server, "shell") as shell:
        shell.close_stdin(after="put test/k 'a value'\nget test/k\n")
        assert shell.line().startswith("test/k: created, revision ")
        assert (shell.rest(), shell.wait()) == ("a value", 0)


@pytest.mark.sampled("server")
def test_add_counts(cloudctl: Any) -> None:
    assert [cloudctl("add", "test/n"), cloudctl("add", "test/n", "41"), cloudctl("add", "test/n", "-50")] == [
        "1\n",
        "42\n",
        "-8\n",
    ]
    cloudctl("put", "test/n", "many")
    cloudctl("add", "test/n", status=4)


@pytest.mark.sampled("server")
def test_delete_with_a_prefix_deletes_all_its_keys(cloudctl: Any) -> None:
    for key in ("test/a", "test/b", "test/ab"):
        cloudctl("put", key, "v")
    assert cloudctl("delete", "--prefix", "test/a", "--raw-prefix").startswith("test/a: 2 keys deleted, revision ")
    assert cloudctl("list", "test/") == "test/b\n"


@pytest.mark.sampled("server")
def test_txn_prints_its_results_and_exits_with_4_if_a_condition_fails(cloudctl: Any, tmp_path: Path) -> None:
    file = tmp_path / "take.json"
    take = {
        "if": [{"key": "test/job", "exists": True}],
        "then": [{"delete": {"key": "test/job"}}, {"add": {"key": "test/done"}}],
    }
    file.write_text(json.dumps(take))
    cloudctl("put", "test/job", "v")
    done = json.loads(cloudctl("txn", str(file)))
    assert (done["succeeded"], done["results"][1]["value"]) == (True, 1)
    assert json.loads(cloudctl("txn", str(file), status=4))["succeeded"] is False
    assert cloudctl("get", "test/done") == "1"


@pytest.mark.sampled("server")
def test_an_export_can_be_imported(cloudctl: Any, tmp_path: Path) -> None:
    cloudctl("put", "test/ключ", "ö\n")
    cloudctl("put", "test/short", "v", "--ttl", "1h")
    exported = cloudctl("export", "test/")
    assert [json.loads(line)["key"] for line in exported.splitlines()] == ["test/short", "test/ключ"]
    file = tmp_path / "keys.ndjson"
    file.write_text(exported, encoding="utf-8")
    cloudctl("delete", "--prefix", "test/")
    assert cloudctl("import", str(file)) == "2 keys written\n"
    assert cloudctl("get", "test/ключ") == "ö\n"
    assert json.loads(cloudctl("get", "test/short", "-o", "json"))["expires_in"] is not None


@pytest.mark.sampled("server")
def test_a_backup_can_be_restored(cluster: CloudctlCluster, server: str, cloudctl: Any, tmp_path: Path) -> None:
    """It is larger than what the sockets and the buffers on the way to the leader can hold."""
    keys = [json.dumps({"key": f"test/{number}", "value": "x" * 1_000_000}) for number in range(30)]
    (tmp_path / "keys.ndjson").write_text("\n".join(keys))
    patient = ("--timeout", "4m")
    cloudctl("import", str(tmp_path / "keys.ndjson"), *patient)
    backup = str(tmp_path / "backup.ndjson")
    saved = cluster.cloudctl("backup", backup, *patient, server=server).stderr
    cloudctl("delete", "--prefix", "test/1", "--raw-prefix")
    cloudctl("put", "test/new", "v")
    restored = cloudctl("restore", "--replace", "--yes", backup, *patient)
    assert restored.startswith(saved.replace("saved", "restored, revision").rstrip())
    assert len(cloudctl("list", "test/").splitlines()) == 30
    assert cloudctl("get", "test/1") == "x" * 1_000_000


@pytest.mark.sampled("server")
def test_watch_shows_each_change_until_ctrl_c(cluster: CloudctlCluster, server: str, cloudctl: Any) -> None:
    cloudctl("put", "test/a", "1")
    with RunningCommand(cluster, server, "watch", "test/", "--initial") as watch:
        assert watch.line() == "put\ttest/a\t1"
        cloudctl("put", "test/a", "2\t3")
        cloudctl("put", "other", "2")
        cloudctl("delete", "test/a")
        assert [watch.line(), watch.line()] == ["put\ttest/a\t2\\t3", "delete\ttest/a"]
        assert watch.end() == -signal.SIGINT


@pytest.mark.sampled("server")
def test_watch_with_initial_continues_after_a_restore(
    cluster: CloudctlCluster, server: str, cloudctl: Any, tmp_path: Path
) -> None:
    backup = str(tmp_path / "backup.ndjson")
    cloudctl("backup", backup)
    cloudctl("put", "test/a", "1")
    with RunningCommand(cluster, server, "watch", "test/", "--initial", "-o", "json") as watch:
        assert json.loads(watch.line())["event"] == "put"
        cloudctl("restore", "--replace", "--yes", backup)
        deleted = json.loads(watch.line())
        assert (deleted["event"], deleted["key"]) == ("delete", "test/a")


@pytest.mark.sampled("server")
def test_watch_ends_after_a_number_of_changes(cloudctl: Any) -> None:
    cloudctl("put", "test/a", "1")
    assert cloudctl("watch", "test/a", "--initial", "--count", "1") == "put\ttest/a\t1\n"


SHOW = "import os, sys; print(os.environ['CLOUDCTL_EVENT'], os.environ['CLOUDCTL_KEY'], sys.stdin.read(), flush=True)"


@pytest.mark.sampled("server")
def test_watch_runs_a_program_for_each_change(cluster: CloudctlCluster, server: str, cloudctl: Any) -> None:
    cloudctl("put", "test/a", "1")
    program = (sys.executable, "-c", f"{SHOW}; sys.exit(3)")
    with RunningCommand(cluster, server, "watch", "test/", "--initial", "--", *program) as watch:
        assert watch.line() == "put test/a 1"
        assert watch.line().endswith("exited with status 3 after this change: put test/a")
        cloudctl("delete", "test/a")
        assert watch.line() == "delete test/a "


WAIT = "print('runs', flush=True); sys.stdin.read()"
"""A program that runs until its stdin is closed."""


def program(text: str) -> tuple[str, ...]:
    return ("--", sys.executable, "-c", f"import os, subprocess, sys; {text}")


def test_only_one_program_runs_under_a_lock(cluster: CloudctlCluster, server: str, cloudctl: Any) -> None:
    with RunningCommand(cluster, server, "lock", "test/lock", *program(WAIT)) as first:
        assert first.line() == "runs"
        cloudctl("lock", "test/lock", "--wait", "0s", *program("print('never')"), status=4)
        with RunningCommand(cluster, server, "lock", "test/lock", *program("print('next'); sys.exit(7)")) as second:
            assert re.fullmatch(r"Waiting for test/lock: '.+ \d+' holds it\.", second.line())
            assert first.end(signal.SIGTERM) == 130
            assert (second.line(), second.wait()) == ("next", 7)


@pytest.mark.sampled("server")
def test_a_job_with_at_least_runs_once_even_if_cloudctl_is_killed(
    cluster: CloudctlCluster, server: str, cloudctl: Any
) -> None:
    once = ("--ttl", f"{HELD_TTL_S}s", "--at-least", "1h")
    assert cloudctl("lock", "test/ended", *once, *program("print('runs')")) == "runs\n"
    with RunningCommand(cluster, server, "lock", "test/killed", *once, *program(WAIT)) as lock:
        assert lock.line() == "runs"
        lock.kill()
    for name, most_s in (("test/ended", 3600), ("test/killed", 3600 + LOCK_DELAY_S)):
        assert cloudctl("lock", name, *once, *program("print('never')"), status=4) == ""
        assert 3000 < float(json.loads(cloudctl("get", name, "-o", "json"))["expires_in"].removesuffix("s")) <= most_s


@pytest.mark.sampled("server")
def test_a_program_ends_with_all_its_children_when_its_lock_is_lost(
    cluster: CloudctlCluster, server: str, cloudctl: Any
) -> None:
    with_child = f"subprocess.run([sys.executable, '-c', {f'import sys; {WAIT}'!r}])"
    with RunningCommand(cluster, server, "lock", "test/lock", "--ttl", f"{HELD_TTL_S}s", *program(with_child)) as lock:
        assert lock.line() == "runs"
        cloudctl("delete", "test/lock")
        assert lock.rest() == "cloudctl: The lock was lost; the command was ended.\n", (
            "the output ends only when no child has it open any more"
        )
        assert lock.wait() == 4


@pytest.mark.sampled("server")
@pytest.mark.skipif(sys.platform == "win32", reason="Windows has no SIGHUP")
def test_a_program_ends_with_its_lock_when_the_terminal_is_closed(
    cluster: CloudctlCluster, server: str, cloudctl: Any
) -> None:
    """Otherwise, it would go on, and another machine would soon get the lock."""
    with RunningCommand(cluster, server, "lock", "test/lock", "--ttl", "1h", *program(WAIT)) as lock:
        assert lock.line() == "runs"
        assert lock.end(signal.SIGHUP) == 130
        assert "Interrupted" in lock.rest(), "the output ends only when the program has ended"
    assert cloudctl("list", "test/") == ""


@pytest.mark.sampled("server")
def test_a_program_ends_when_cloudctl_is_killed(cluster: CloudctlCluster, server: str) -> None:
    late = "import time; print('runs', flush=True); time.sleep(30); print('without the lock')"
    with RunningCommand(cluster, server, "lock", "test/lock", "--ttl", "1h", *program(late)) as lock:
        assert lock.line() == "runs"
        lock.kill()
        assert lock.rest() == ""


@pytest.mark.sampled("server")
@pytest.mark.skipif(sys.platform == "win32", reason="Windows has no executable bit")
def test_the_lock_is_released_if_its_program_cannot_be_started(
    cluster: CloudctlCluster, server: str, cloudctl: Any, tmp_path: Path
) -> None:
    script = tmp_path / "script"
    script.write_text("#!/no/such/interpreter\n")
    script.chmod(0o700)
    with RunningCommand(cluster, server, "lock", "test/lock", "--ttl", "1h", "--", str(script)) as lock:
        assert f"cannot start '{script}': No such file or directory" in lock.rest()
        assert lock.wait() == 1
    assert cloudctl("list", "test/") == ""


@pytest.mark.sampled("server")
def test_what_a_program_leaves_in_the_background_goes_on(cluster: CloudctlCluster, server: str) -> None:
    in_background = f"subprocess.Popen([sys.executable, '-c', {'import sys; sys.stdin.read(); print(1)'!r}])"
    with RunningCommand(cluster, server, "lock", "test/lock", *program(in_background)) as lock:
        assert lock.wait() == 0
        lock.close_stdin()
        assert lock.rest() == "1\n"


def test_a_program_cannot_write_with_cloudctl_after_its_lock_is_lost(cloudctl: Any) -> None:
    def put(key: str) -> str:
        return f"print(subprocess.run([sys.executable, '-m', 'minicloud.cli', 'put', '{key}', 'v']).returncode, flush=True)"

    lose = "subprocess.run([sys.executable, '-m', 'minicloud.cli', 'delete', 'test/lock'])"
    shown = cloudctl(
        "lock", "test/lock", "--ttl", "1h", *program(f"{put('test/a')}; {lose}; {put('test/b')}"), status=4
    )
    assert shown.splitlines()[1::2] == ["0", "4"]
    assert cloudctl("list", "test/") == "test/a\n"


@pytest.mark.takes_turns
@pytest.mark.skipif(sys.platform == "win32", reason="needs a pseudo-terminal")
def test_a_program_under_a_lock_can_use_the_terminal(server: str) -> None:
    # Python's own handler only sets a flag, so a signal that arrives just before input() waits has no effect.
    text = (
        "import signal; signal.signal(signal.SIGINT, signal.SIG_DFL); print('hello', input('name? ')); input('again? ')"
    )
    person = Person("lock", "test/lock", *program(text), MINICLOUD_SERVER=server)
    person.wait_for(b"name? ", then=b"ann\n")
    person.wait_for(b"hello ann", b"again? ", then=CTRL_C)
    assert person.status() == -signal.SIGINT
