"""Checks cloudctl outside the containers, where the advertised names of the members are unknown."""

from __future__ import annotations

import json
import os
import shutil
import subprocess
import sys
from pathlib import Path

from tests.shipped.containers.nodes import PORTS, leader
from tests.shipped.containers.report import check, say

TIMEOUT_S = 30.0
NOT_FOUND = 3
SERVERS = {node: f"http://127.0.0.1:{port}" for node, port in PORTS.items()}


def find_cloudctl() -> Cloudctl | None:
    """Return the cloudctl of this Python's environment, or the one on the path."""
    path = os.pathsep.join([str(Path(sys.executable).parent), os.environ.get("PATH", os.defpath)])
    found = shutil.which("cloudctl", path=path)
    return None if found is None else Cloudctl(found)


class Cloudctl:
    """cloudctl with the three published ports as servers."""

    def __init__(self, path: str) -> None:
        self._path = path

    def run(self, *arguments: str, first: str | None = None, token: str = "") -> subprocess.CompletedProcess[str]:
        """Run a command. It asks the node ``first`` first."""
        order = sorted(PORTS, key=lambda node: node != first)
        command = [self._path, "-server", ",".join(SERVERS[node] for node in order), *arguments]
        environment = {name: value for name, value in os.environ.items() if not name.startswith("MINICLOUD_")}
        environment["AUTH_TOKEN"] = token
        return subprocess.run(
            command,
            env=environment,
            stdin=subprocess.DEVNULL,
            capture_output=True,
            text=True,
            timeout=TIMEOUT_S,
            check=False,
        )

    def check(self) -> None:
        """Check the commands with a follower as the first server."""
        say("cloudctl on this machine, with the published ports")
        follower = next(node for node in PORTS if node != leader())
        self._check_keys(follower)
        done = self.run("-o", "json", "members", first=follower)
        members = {each["node_id"]: each for each in json.loads(done.stdout)["members"]} if done.stdout else {}
        check("cloudctl members lists all three", done.returncode == 0 and sorted(members) == sorted(PORTS), done)
        addresses = {node: each["http_addr"] for node, each in members.items()}
        check("they advertise container names", addresses == {node: f"{node}:9001" for node in PORTS}, addresses)
        # Only the leader knows the match_index of other members.
        indexes = [each["match_index"] for each in members.values()]
        check("cloudctl members asks the leader", all(isinstance(index, int) for index in indexes), done)
        statuses = self._status(follower)
        servers = {node: each["server"] for node, each in statuses.items() if each["reachable"]}
        check("cloudctl status reaches each node at its published port", servers == SERVERS, statuses)
        names = {node: each["status"]["node_id"] for node, each in statuses.items()}
        check("and each reports its own status", all(node == name for node, name in names.items()), names)

    def _check_keys(self, follower: str) -> None:
        done = self.run("put", "from-outside", "a value", first=follower)
        check("cloudctl put", done.returncode == 0 and "created" in done.stdout, done)
        done = self.run("get", "from-outside", first=follower)
        check("cloudctl get", done.returncode == 0 and done.stdout == "a value", done)
        done = self.run("delete", "from-outside", first=follower)
        check("cloudctl delete", done.returncode == 0 and "deleted" in done.stdout, done)
        done = self.run("get", "from-outside", first=follower)
        check(f"then cloudctl get exits with {NOT_FOUND}", done.returncode == NOT_FOUND and not done.stdout, done)

    def _status(self, first: str) -> dict[str, dict]:
        done = self.run("-o", "json", "status", first=first)
        check("cloudctl status", done.returncode == 0, done)
        return {each["node_id"]: each for each in json.loads(done.stdout)["members"]}

    def check_without(self, lost: str) -> None:
        """Check the commands while the first server is down."""
        done = self.run("put", "by-the-others", "value", first=lost)
        check(f"cloudctl put works without {lost}", done.returncode == 0 and "created" in done.stdout, done)
        statuses = self._status(lost)
        unreachable = [node for node, each in statuses.items() if not each["reachable"]]
        reason = statuses[lost]["reason"]
        check(f"cloudctl status lists {lost} as unreachable, with a reason", unreachable == [lost] and reason, statuses)

    def check_token(self, token: str) -> None:
        """Check writes with and without the token."""
        done = self.run("put", "protected", "by cloudctl")
        check("cloudctl put without the token is rejected", done.returncode == 1 and "token" in done.stderr, done)
        done = self.run("put", "protected", "by cloudctl", token=token)
        check("cloudctl put with the token", done.returncode == 0 and "changed" in done.stdout, done)
