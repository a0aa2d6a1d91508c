"""Finds and runs the tools. Nothing that they do leaves this machine."""

from __future__ import annotations

import contextlib
import json
import os
import shutil
import signal
import subprocess
import sys
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import Any

import pytest

from tests.support.cluster import wait_for
from tests.support.plain_http import ask_once
from tests.support.ports import free_ports

TOKEN = "my-secret-token"
"""As in the guide."""

COMMAND_LIMIT_S = 120
"""For a command that ends by itself. It is long, since the machine may be busy."""


def needs(*names: str) -> list[pytest.MarkDecorator]:
    """Return the marks of tests that need these programs. They are skipped before any node starts."""
    missing = [name for name in names if shutil.which(name) is None]
    return [
        pytest.mark.skipif(sys.platform == "win32", reason="these tests need a POSIX shell and process groups"),
        pytest.mark.skipif(bool(missing), reason=f"not installed: {', '.join(missing)}"),
    ]


def environment(folder: Path, **variables: str) -> dict[str, str]:
    """Return an environment without the user's own servers, tokens and proxies, and without checks for updates."""
    return {"PATH": os.environ["PATH"], "HOME": str(folder), "CHECKPOINT_DISABLE": "1", **variables}


def run(command: Sequence[str], folder: Path, variables: dict[str, str], status: int = 0) -> str:
    """Run a command until it ends with this status, and return its output."""
    ended = subprocess.run(
        command,
        cwd=folder,
        env=environment(folder, **variables),
        stdin=subprocess.DEVNULL,
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        text=True,
        timeout=COMMAND_LIMIT_S,
        check=False,
    )
    assert ended.returncode == status, f"{command}: {ended.stdout[-6000:]}"
    return ended.stdout


def shell(script: str) -> list[str]:
    """Return the command that runs a script until its first error."""
    return ["sh", "-e", "-c", script]


class BackgroundProgram:
    """A program in the background, in a process group of its own."""

    def __init__(self, command: Sequence[str], log: Path, variables: dict[str, str], **options: Any) -> None:
        self._log = log
        with log.open("ab") as output:
            self.process = subprocess.Popen(
                command,
                cwd=log.parent,
                env=environment(log.parent, **variables),
                stdin=subprocess.DEVNULL,
                stdout=output,
                stderr=output,
                start_new_session=True,
                **options,
            )

    @property
    def log(self) -> str:
        return self._log.read_text(encoding="utf-8", errors="replace")

    def wait(self) -> int:
        """Wait until the program ends, and return its exit status."""
        return self.process.wait(COMMAND_LIMIT_S)

    def kill(self) -> None:
        """Kill the program and its children."""
        if self.process.returncode is None:
            with contextlib.suppress(ProcessLookupError):
                os.killpg(self.process.pid, signal.SIGKILL)
            self.process.wait()

    def __enter__(self) -> BackgroundProgram:
        return self

    def __exit__(self, *_: object) -> None:
        self.kill()
        print(f"--- {self._log.name}\n{self.log[-6000:]}")  # pytest shows it if the test fails.


@contextlib.contextmanager
def real_consul(folder: Path) -> Iterator[int]:
    """Run a Consul that needs the token for everything, and return its HTTP port."""
    http, server, gossip = free_ports(3)
    settings = {
        "node_name": "real-consul",
        "bind_addr": "127.0.0.1",
        "ports": {"http": http, "server": server, "serf_lan": gossip, "serf_wan": -1, "dns": -1, "grpc": -1},
        "disable_update_check": True,
        "connect": {"enabled": False},
        "log_level": "warn",
        "acl": {"enabled": True, "default_policy": "deny", "tokens": {"master": TOKEN, "agent": TOKEN}},
    }
    (folder / "consul.json").write_text(json.dumps(settings), encoding="utf-8")

    def has_registered_itself() -> bool:
        return (
            b"serfHealth" in ask_once(http, "GET", "/v1/health/state/passing", headers={"X-Consul-Token": TOKEN}).body
        )

    with BackgroundProgram(["consul", "agent", "-dev", "-config-file=consul.json"], folder / "consul.log", {}):
        wait_for(has_registered_itself, "Consul is ready", interval_s=0.1)
        yield http
