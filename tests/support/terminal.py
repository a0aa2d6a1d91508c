"""A newcomer's terminal: a shell that runs pasted commands, if possible in its own Linux namespaces.

There, the ports of the shipped configs are always free, and every process ends with the shell, even if the tests are killed.
"""

from __future__ import annotations

import contextlib
import os
import re
import select
import shutil
import signal
import socket
import subprocess
import sys
import time
from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path

import pytest

from tests.support.cluster import SHIPPED_PORTS
from tests.support.processes import TOP, environment

SESSION_LIMIT_S = 3600
"""After this time, all processes in the namespaces are killed. On a busy machine, all guides take 15 minutes in PowerShell."""

COMMAND_LIMIT_S = 300
"""For one block of commands on a busy machine."""

TERMINAL_ROWS, TERMINAL_COLUMNS = 40, 120

_STATUS, _END = b"\x1f", b"\x1e"
"""They enclose the exit status after the output of a block. No command prints them."""

_SHELL = ("bash", "--noprofile", "--norc", "-s")
_NAMESPACES = ("unshare", "--map-root-user", "--net", "--pid", "--fork", "--mount-proc", "--kill-child")
_OWN_FOLDERS = """\
mount -t tmpfs tmpfs written
for folder in etc opt var/lib; do
  mkdir -p written/$folder written/scratch/$folder
  mount -t overlay overlay -o lowerdir=/$folder,upperdir=written/$folder,workdir=written/scratch/$folder /$folder
done
"""
_BOOT = """\
mount --bind / machine
mount -o remount,bind,ro machine
exec timeout --kill-after=10 "$0" systemd-nspawn --quiet --directory=machine --volatile=overlay --private-network \\
  --register=no --keep-unit --console=read-only "$@" --boot -- 'systemd.run="/bin/bash /mnt/output/script"'
"""
"""Gets the time limit in seconds, then options for folders. The container has its own /tmp: systemd empties it when it boots."""

_LOOPBACK_UP = ("ip", "link", "set", "lo", "up")


def in_namespaces(timeout_s: int = SESSION_LIMIT_S) -> tuple[str, ...]:
    """Return a command that runs another one in its own namespaces; empty if this system has none."""
    if sys.platform != "linux" or not all(map(shutil.which, ("timeout", "unshare", "ip"))):
        return ()
    tried = subprocess.run([*_NAMESPACES, *_LOOPBACK_UP], capture_output=True, timeout=COMMAND_LIMIT_S, check=False)
    if tried.returncode != 0:
        return ()
    ready = f'{" ".join(_LOOPBACK_UP)} && exec "$@"'
    return ("timeout", "--signal=KILL", str(timeout_s), *_NAMESPACES, "sh", "-c", ready, "sh")


def run_as_root(script: str, folder: Path, **variables: str) -> str:
    """Run a script as root in its own namespaces, and return its output. Skips if this system has none.

    Its changes to /etc, /opt and /var/lib are discarded.
    """
    namespaces = in_namespaces(COMMAND_LIMIT_S)
    (folder / "written").mkdir()
    if not namespaces or subprocess.run([*namespaces, "sh", "-ec", _OWN_FOLDERS], cwd=folder, check=False).returncode:
        pytest.skip("this system has no namespaces (unshare, overlay) in which a test may be root")
    done = subprocess.run(
        [*namespaces, "sh", "-ec", _OWN_FOLDERS + script],
        cwd=folder,
        env=environment(**variables),
        capture_output=True,
        text=True,
        check=False,
    )
    assert done.returncode == 0, done.stdout + done.stderr
    return done.stdout


def run_with_systemd(script: str, folder: Path, shared: Mapping[str, Path]) -> str:
    """Boot systemd in a container, run a script there as root, and return its output. Skips if this system cannot do that.

    The container begins with the files of this machine. It cannot change them, and its own changes are discarded.

    Args:
        script: for bash.
        folder: an empty folder.
        shared: folders that the script finds under ``/mnt``, read-only, by their names there.
    """
    if sys.platform != "linux" or os.geteuid() != 0 or shutil.which("systemd-nspawn") is None:
        pytest.skip("only root can boot systemd in a container, and needs systemd-nspawn")
    machine, output = folder / "machine", folder / "output"
    machine.mkdir()
    output.mkdir()
    (output / "script").write_text(f"set -e\nexec > /mnt/output/log 2>&1\n{script}\n", encoding="utf-8")
    binds = [f"--bind-ro={path}:/mnt/{name}" for name, path in shared.items()]
    done = subprocess.run(
        ["unshare", "--mount", "sh", "-ec", _BOOT, str(COMMAND_LIMIT_S), f"--bind={output}:/mnt/output", *binds],
        cwd=folder,
        stdin=subprocess.DEVNULL,
        capture_output=True,
        text=True,
        errors="replace",
        check=False,
    )
    log = output / "log"
    if not log.exists():
        pytest.skip(f"systemd does not boot in a container here: {(done.stdout + done.stderr)[-200:]}")
    assert done.returncode == 0, log.read_text(encoding="utf-8")
    return log.read_text(encoding="utf-8")


def taken_ports() -> list[int]:
    """Return the ports of the shipped configs that are in use."""
    taken = []
    for port in SHIPPED_PORTS:
        with socket.socket() as probe:
            probe.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
            try:
                probe.bind(("127.0.0.1", port))
            except OSError:
                taken.append(port)
    return taken


class Terminal:
    """A shell in a folder, with this environment's programs."""

    def __init__(self, folder: Path, namespaces: Sequence[str]) -> None:
        import pty
        import termios

        self.folder = folder
        self._namespaces = namespaces
        self._unread = b""
        """What a command in the background has printed after the end of the last block."""
        self._screen, theirs = pty.openpty()
        termios.tcsetwinsize(theirs, (TERMINAL_ROWS, TERMINAL_COLUMNS))
        programs = os.pathsep.join([str(Path(sys.executable).parent), os.environ["PATH"]])
        self._process = subprocess.Popen(
            [*namespaces, *_SHELL],
            cwd=folder,
            env=environment(PATH=programs, TERM="xterm"),
            stdin=subprocess.PIPE,
            stdout=theirs,
            stderr=theirs,
            start_new_session=True,
        )
        os.close(theirs)

    def paste(self, commands: str) -> str:
        """Run a block of commands, and return the output."""
        assert self._process.stdin is not None
        self._process.stdin.write(f"{commands}\nprintf '\\{_STATUS[0]:o}%d\\{_END[0]:o}' $?\n".encode())
        self._process.stdin.flush()
        output = self._unread
        deadline = time.monotonic() + COMMAND_LIMIT_S
        while _END not in output:
            ready, _, _ = select.select([self._screen], [], [], max(0.0, deadline - time.monotonic()))
            assert ready, f"no end after {COMMAND_LIMIT_S} s:\n{commands}\n{output.decode()}"
            try:
                output += os.read(self._screen, 65536)
            except OSError:  # Every process has closed the terminal.
                raise AssertionError(f"the shell has ended:\n{commands}\n{output.decode()}") from None
        output, _, self._unread = output.partition(_END)
        printed, _, status = output.rpartition(_STATUS)
        self.status = int(status)
        return printed.decode("utf-8")

    def close(self) -> None:
        """End the shell and all its processes."""
        with contextlib.suppress(ProcessLookupError):
            os.killpg(self._process.pid, signal.SIGKILL)
        self._process.wait()
        assert self._process.stdin is not None
        with contextlib.suppress(BrokenPipeError):
            self._process.stdin.close()
        os.close(self._screen)
        if not self._namespaces:  # Processes in namespaces have ended, and their ids mean nothing here.
            self._end_nodes()

    def _end_nodes(self) -> None:
        for file in self.folder.glob("data/*.pid"):
            pid = file.read_text().strip()
            found = subprocess.run(["ps", "-o", "command=", "-p", pid], capture_output=True, text=True, check=False)
            if re.search(rf"--pidfile data/{re.escape(file.name)}\b", found.stdout):
                os.kill(int(pid), signal.SIGKILL)


@contextlib.contextmanager
def terminal_in(folder: Path) -> Iterator[Terminal]:
    """Yield a terminal in a folder with the files of the repository. Skips if the ports are in use."""
    if sys.platform == "win32":
        pytest.skip("the commands are for a POSIX shell")
    if shutil.which("bash") is None or shutil.which("curl") is None:
        pytest.skip("the README needs bash and curl")
    namespaces = in_namespaces()
    if not namespaces and (taken := taken_ports()):
        pytest.skip(f"ports {taken} are in use, and this system has no network namespaces (unshare)")
    for path in TOP.iterdir():
        if path.name not in ("data", ".git"):
            (folder / path.name).symlink_to(path)
    terminal = Terminal(folder, namespaces)
    try:
        yield terminal
    finally:
        terminal.close()
