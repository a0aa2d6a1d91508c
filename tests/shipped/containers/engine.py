"""The container engine of this machine, and its compose."""

from __future__ import annotations

import contextlib
import json
import os
import secrets
import subprocess
import time
from collections.abc import Iterable
from pathlib import Path

from tests.shipped.containers.report import CheckFailed

TOP = Path(__file__).resolve().parents[3]
TIMEOUT_S = 1500
"""Timeout for all checks. Most of it is for the first build, and for the download of the images for monitoring."""

HEALTH = ("python", "-m", "minicloud.service.health")
PROFILE = ("--profile", "monitoring")

ENGINES = (
    (("docker", "info"), ("docker", "compose", "version"), "docker", ("docker", "compose")),
    (("podman", "info"), ("podman-compose", "version"), "podman", ("podman-compose",)),
)
"""For each engine, the two commands that must work, then the names of the engine and of its compose."""


class Engine:
    """A container engine with a compose project for the checks."""

    def __init__(self, name: str, compose: tuple[str, ...]) -> None:
        self.name, self.compose_name = name, " ".join(compose)
        self.project = f"minicloudcheck{secrets.token_hex(4)}"
        self._compose = (*compose, "-p", self.project, "-f", "compose.yml")
        self._ends_at = time.monotonic() + TIMEOUT_S
        self.environment = dict(os.environ, MINICLOUD_CLUSTER_SECRET=secrets.token_hex(16), AUTH_TOKEN="")
        # "version" does not read compose.yml, so an error in that file is not mistaken for an old compose.
        self.knows_profiles = self.attempt(*self._compose, *PROFILE, "version").returncode == 0

    def set(self, **variables: str) -> None:
        """Set environment variables for compose.yml."""
        self.environment.update(variables)

    def arguments_for(self, nodes: Iterable[str]) -> tuple[str, ...]:
        """Return the arguments that limit a command to the nodes. Only a compose without profiles needs any."""
        return () if self.knows_profiles else tuple(nodes)

    def attempt(self, *command: str, timeout_s: float = 60, folder: Path = TOP) -> subprocess.CompletedProcess[str]:
        """Run a command, which may fail."""
        timeout_s = max(5.0, min(timeout_s, self._ends_at - time.monotonic()))
        return subprocess.run(
            command,
            cwd=folder,
            env=self.environment,
            stdin=subprocess.DEVNULL,
            capture_output=True,
            text=True,
            errors="replace",
            timeout=timeout_s,
            check=False,
        )

    def run(self, *arguments: str, timeout_s: float = 60) -> str:
        """Run a command of the engine, and return its output. Raises CheckFailed if it fails."""
        return self._output(self.attempt(self.name, *arguments, timeout_s=timeout_s))

    def compose(self, *arguments: str, timeout_s: float = 120) -> str:
        """Run a command of compose, and return its output. Raises CheckFailed if it fails."""
        return self._output(self.attempt(*self._compose, *arguments, timeout_s=timeout_s))

    def _output(self, done: subprocess.CompletedProcess[str]) -> str:
        if done.returncode:
            raise CheckFailed(
                f"{' '.join(done.args)} exits with {done.returncode}:\n{(done.stdout + done.stderr)[-2000:]}"
            )
        return done.stdout

    def has_image(self, image: str) -> bool:
        return self.attempt(self.name, "image", "inspect", image).returncode == 0

    def ids(self) -> list[str]:
        """Return the ids of all containers of the project."""
        return self.run("ps", "-aq", "--filter", f"label=com.docker.compose.project={self.project}").split()

    def inspect(self, container: str) -> dict:
        return json.loads(self.run("inspect", container))[0]

    def containers(self) -> dict[str, str]:
        """Return the id of each service's container."""
        found = [self.inspect(container) for container in self.ids()]
        return {each["Config"]["Labels"]["com.docker.compose.service"]: each["Id"] for each in found}

    def execute(self, container: str, *command: str) -> subprocess.CompletedProcess[str]:
        return self.attempt(self.name, "exec", container, *command)

    def is_healthy(self, container: str) -> bool:
        """Return the result of the configured health check."""
        if self.name == "podman":  # without systemd, podman does not run the check by itself
            return self.attempt(self.name, "healthcheck", "run", container).returncode == 0
        return self.inspect(container)["State"]["Health"]["Status"] == "healthy"

    def clean_up(self) -> None:
        """Remove everything that belongs to the project."""
        self._ends_at = time.monotonic() + 120
        profile = PROFILE if self.knows_profiles else ()
        self.attempt(*self._compose, *profile, "down", "-v", timeout_s=60)
        for container in self.ids():
            self.attempt(self.name, "rm", "-f", "-v", container)
        for kind in ("volume", "network"):
            for name in self.names(kind):
                self.attempt(self.name, kind, "rm", name)

    def resources(self) -> list[str]:
        """Return all containers, volumes and networks of the project."""
        return self.ids() + self.names("volume") + self.names("network")

    def names(self, kind: str) -> list[str]:
        """Return the volumes or networks of the project."""
        return self.run(kind, "ls", "-q", "--filter", f"name={self.project}").split()


def find_engine() -> Engine | None:
    """Return the first engine that works and has a compose."""
    for info, version, name, compose in ENGINES:
        with contextlib.suppress(OSError, subprocess.TimeoutExpired):
            if all(subprocess.run(each, capture_output=True, timeout=30).returncode == 0 for each in (info, version)):
                return Engine(name, compose)
    return None
