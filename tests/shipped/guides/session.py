"""Follows the guides like a reader, who has one terminal for commands and another for each node.

All guides share one session, and so one cluster. The mark after the language of a block stands for an instruction in the text:

=================  ==========================================================================
``stop=node1``     first stop node1 with Ctrl+C (``all``: the three nodes)
``start=node1``    first start node1 again
``dev``            ``cloudctl dev`` runs instead of the three nodes. Such examples in a row share it
``dev-failover``   the same, but first kill its leader
``token``          the three nodes have the token ``my-secret-token`` during this example
``admin``          the same with ``auth_reads: false``, and the reader has that token in ``AUTH_TOKEN``
``confirmed``      the last command asks, and the reader agrees; the output leaves out the question
``edit=s/a/b/``    the same, after the reader has made the changes of this sed script in the editor
``endless``        runs until Ctrl+C; the output is what it prints first
``meanwhile``      run this in a second terminal; the output is what the endless command prints next
``NAME.yaml``      save the block as this file, as for any mark with a dot
``install`` …      another file tests the block: see ``ELSEWHERE``
=================  ==========================================================================
"""

from __future__ import annotations

import json
import re
import shlex
import time
from collections.abc import Iterable
from typing import Any

import yaml
from attrs import evolve

from tests.shipped.guides.output import beginning
from tests.support.document import Example
from tests.support.terminal import Terminal

ELSEWHERE = {
    "install": "tests/shipped/guides/test_installing.py",
    "wheel": "tests/shipped/guides/test_installing.py",
    "git": "tests/shipped/guides/test_installing.py",
    "release": "tests/shipped/guides/test_installing.py",
    "docker": "tests/shipped/containers/walkthrough.py",
    "beside-demo": "tests/shipped/containers/application.py",
    "monitoring": "tests/shipped/containers/monitoring.py",
    "systemd": "tests/shipped/test_packaging.py",
    "systemd-audit": "tests/shipped/test_packaging.py",
    "systemd-check": "tests/shipped/test_packaging.py",
    "systemd-upgrade": "tests/shipped/test_packaging.py",
    "systemd-wipe": "tests/shipped/test_packaging.py",
    "systemd-recover": "tests/shipped/test_packaging.py",
    "systemd-seal": "tests/shipped/test_packaging.py",
    "systemd-unseal": "tests/shipped/test_packaging.py",
    "new-data-key": "tests/shipped/guides/test_key_file_steps.py",
    "encryption": "tests/shipped/guides/test_encryption.py",
    "kubernetes": "tests/shipped/test_kubernetes.py",
    "kubernetes-update": "tests/shipped/test_kubernetes.py",
    "production": "tests/shipped/guides/production_operator.py",
    "backup-machine": "tests/shipped/guides/production_operator.py",
    "passwords": "tests/shipped/guides/test_passwords.py",
    "environments": "tests/shipped/guides/test_environments.py",
    "audit": "tests/shipped/guides/test_audit.py",
    "departure": "tests/shipped/guides/test_departure.py",
    "jwt-issuers": "tests/shipped/guides/test_jwts.py",
    "jwt-github": "tests/shipped/guides/test_jwts.py",
    "jwt-gitlab": "tests/shipped/guides/test_jwts.py",
    "jwt-kubernetes": "tests/shipped/guides/test_jwts.py",
    "different-data": "tests/cluster/test_verification.py",
    "nginx": "tests/shipped/guides/test_config_examples.py",
    "nginx-reload": "tests/shipped/guides/test_nginx_reloads.py",
    "kubernetes-secret": "tests/shipped/guides/test_config_files.py",
    "docker-names": "tests/shipped/guides/test_config_files.py",
    "reload-nginx-template": "tests/shipped/guides/test_reloads.py",
    "reload-nginx": "tests/shipped/guides/test_reloads.py",
    "reload-haproxy-template": "tests/interop/test_haproxy_reloads.py",
    "reload-haproxy": "tests/interop/test_haproxy_reloads.py",
    "docker-failover": "tests/shipped/containers/walkthrough.py",
    "rollout-token": "tests/surroundings/test_rollouts.py",
    "rollout-instances": "tests/surroundings/test_rollouts.py",
    "rollout-table": "tests/surroundings/test_rollouts.py",
    "rollout-changes": "tests/unit/cli/commands/test_rollout_changes.py",
    "rollout-pipeline": "tests/surroundings/test_rollouts.py",
    "feature-flag": "tests/shipped/guides/test_python_programs.py",
    "web-service": "tests/shipped/guides/test_python_programs.py",
    "gunicorn": "tests/shipped/guides/test_python_programs.py",
    "gevent": "tests/shipped/guides/test_python_programs.py",
    "fastapi-service": "tests/shipped/guides/test_python_programs.py",
    "fastapi-leader": "tests/shipped/guides/test_python_programs.py",
    "fastapi-lock": "tests/shipped/guides/test_python_programs.py",
    "fastapi-lease": "tests/shipped/guides/test_python_programs.py",
    "web-settings": "tests/shipped/guides/test_python_programs.py",
    "django": "tests/shipped/guides/test_python_programs.py",
    "settings-test": "tests/shipped/guides/test_python_programs.py",
    "uvicorn": "tests/shipped/guides/test_python_programs.py",
    "private-ca": "tests/shipped/guides/test_python_programs.py",
    "fixture": "tests/cluster/test_pytest_plugin.py",
    "cron-job": "tests/shipped/guides/test_python_programs.py",
    "consul-variables": "tests/interop/store.py",
    "consul-kv": "tests/interop/test_consul_command.py",
    "consul-lock": "tests/interop/test_consul_command.py",
    "consul-semaphore": "tests/interop/test_consul_command.py",
    "consul-watch": "tests/interop/test_consul_command.py",
    "consul-move": "tests/interop/test_consul_command.py",
    "behind-haproxy": "tests/interop/test_proxies.py",
    "behind-traefik": "tests/interop/test_proxies.py",
    "go-save": "tests/shipped/guides/test_go_program.py",
    "go-load": "tests/shipped/guides/test_go_program.py",
    "opentofu": "tests/interop/test_opentofu.py",
    "traefik": "tests/interop/test_traefik.py",
    "traefik-route": "tests/interop/test_traefik.py",
    "vault": "tests/interop/test_vault.py",
    "patroni": "tests/interop/test_patroni.py",
    "py-consul": "tests/interop/test_py_consul.py",
    "check": ".ci/stages.sh",
    "slow": ".ci/stages.sh",
}
"""Marks of commands that need root, a network, a container engine, other tools or much time, or never end, and the file that runs them."""

RUN = ("sh", "python", "yaml", "json", "jinja")
"""Languages of blocks that a reader runs or saves, rather than only reads."""

FOREGROUND = re.compile(r"^(?:\w+=\S+ )*twistd -n minicloud --config (?P<config>(?:\S+/)?(?P<node>[\w-]+)\.yaml)$")
"""A command that runs until Ctrl+C."""

SHIPPED = ("node1", "node2", "node3")
TOKEN = "my-secret-token"
WINDOWS_ONLY = """\
function Get-NetTCPConnection($State, $LocalPort) {
  $LocalPort | ForEach-Object { [pscustomobject]@{ OwningProcess = lsof -t -s tcp:listen -i "tcp:$_" } }
}
Set-Alias curl.exe curl
"""
"""Defines for PowerShell on Linux the commands in the guides that only Windows has."""

EXIT_ON_FAILURE = "\nif (-not $? -or $LASTEXITCODE) { exit 1 }\n"
"""Ends a script for PowerShell, which would otherwise exit with 0 even if its last command has failed."""

SETTLE_LIMIT_S = 60
"""Until a started node is a healthy voter, or an endless command has printed its output, on a busy machine."""


class Session:
    """Runs examples one after the other, in bash or in PowerShell."""

    def __init__(self, terminal: Terminal, powershell: str = "") -> None:
        """``powershell``: the program; empty for bash."""
        self._terminal = terminal
        self._powershell = powershell
        self._unread: str | None = None
        """Output of the endless command that no example has shown yet. None if no such command runs."""
        self._needs_restart = False
        """Whether nodes have a token."""
        self._runs_dev = False

    def prepare(self) -> None:
        """Start the cluster that the guides assume: three nodes without a token, of which node1 leads."""
        self._stop_dev()
        if self._needs_restart:
            self._stop_or_start("stop=all")
            self._needs_restart = False
            self._start([f"MINICLOUD_ALLOW_TOKEN_REMOVAL=true {command}" for command in _commands(SHIPPED)])
        self._start(_commands([node for node in SHIPPED if not self._responds(f"configs/{node}.yaml")]))
        # After a slow start, a node refuses a transfer for two seconds, and asks for it again.
        self._terminal.paste(
            "curl -s --retry 5 -X POST http://127.0.0.1:9001/raft/transfer -H 'Content-Type: application/json' "
            """-d '{"node_id":"node1"}'"""
        )
        assert self._members_of_leader()["leader"] == "node1"

    def follow(self, example: Example) -> str:
        """Do what an example says, and return its output."""
        block = example.block
        if block.mark == "meanwhile":
            printed = self._terminal.paste(f"{{ {self._script(example)}\n}} > meanwhile.log 2>&1")
            assert self._terminal.status == 0, (self._terminal.folder / "meanwhile.log").read_text(encoding="utf-8")
            return self._wait_for(example, printed)
        self.stop_endless_command()
        if block.mark.startswith("edit="):
            return self._run_with_editor(example)
        if "." in block.mark:
            (self._terminal.folder / block.mark).write_text(block.text, encoding="utf-8")
            return ""
        if block.mark in ("dev", "dev-failover"):
            self._start_dev()
            if block.mark == "dev-failover":
                self._kill_dev_leader()
            return self._run(example)
        if block.mark == "endless":
            return self._start_endless_command(example)
        self._stop_dev()
        if block.mark == "confirmed":
            return self._run(_confirmed(example))
        if block.mark in ("token", "admin"):
            return self._run_with_token(example)
        self._stop_or_start(block.mark)
        lines = block.text.splitlines()
        if all(FOREGROUND.match(line) for line in lines):
            return self._start(lines)
        return self._run(example)

    def _script(self, example: Example) -> str:
        """Return the commands for bash that run an example."""
        if example.block.language == "python":
            (self._terminal.folder / "example.py").write_text(example.block.text, encoding="utf-8")
            return "python example.py"
        if self._powershell:
            commands = (example.powershell or example.block).text
            script = WINDOWS_ONLY + commands + EXIT_ON_FAILURE
            (self._terminal.folder / "example.ps1").write_text(script, encoding="utf-8")
            return f"{self._powershell} -NoProfile -File example.ps1"
        return example.block.text

    def _run(self, example: Example) -> str:
        commands = self._script(example)
        output = self._terminal.paste(commands)
        assert example.output or self._terminal.status == 0, f"{example.place}: {commands}\n{output}"
        return output

    def _run_with_editor(self, example: Example) -> str:
        editor = shlex.join(["sed", "-i", example.block.mark.removeprefix("edit=")])
        commands = self._script(_confirmed(example))
        return self._terminal.paste(f"(export VISUAL={shlex.quote(editor)}\n{commands}\n)")

    def _run_with_token(self, example: Example) -> str:
        self._stop_or_start("stop=all")
        reads = "MINICLOUD_AUTH_READS=false " if example.block.mark == "admin" else ""
        self._start([f"{reads}AUTH_TOKEN={TOKEN} {command}" for command in _commands(SHIPPED)])
        if example.block.mark == "admin":
            self._terminal.paste(f"export AUTH_TOKEN={TOKEN}")
        output = self._run(example)
        self._terminal.paste("unset AUTH_TOKEN")
        self.prepare()
        return output

    def _start_dev(self) -> None:
        if self._runs_dev:
            return
        self._runs_dev = True
        self._stop_or_start("stop=all")
        self._terminal.paste(": > dev.log; (cloudctl dev >> dev.log 2>&1 & echo $! > dev.pid)")
        self._terminal.paste("while kill -0 $(cat dev.pid) && ! grep -q 'is ready' dev.log; do sleep 0.1; done")

    def _kill_dev_leader(self) -> None:
        (pid,) = re.findall(r"pid (\d+)  leader", self._terminal.paste("cat dev.log"))
        self._terminal.paste(f"kill -9 {pid}")
        assert self._terminal.status == 0

    def _stop_dev(self) -> None:
        if self._runs_dev:
            self._runs_dev = False
            self._terminal.paste("kill $(cat dev.pid); while kill -0 $(cat dev.pid) 2> /dev/null; do sleep 0.05; done")

    def _start_endless_command(self, example: Example) -> str:
        self._unread = ""
        # set -m gives it a process group, so that all its processes can be stopped together.
        # A data_dir that begins with ~ must stay in the test's folder.
        job = f"(set -m; export HOME=$PWD; ({self._script(example)}\n) < /dev/null & echo $! > endless.pid)"
        return self._wait_for(example, self._terminal.paste(job))

    def _wait_for(self, example: Example, printed: str) -> str:
        """Wait until the endless command has printed the output of an example. After a timeout, return what it has printed."""
        assert example.output is not None, f"{example.place}: the output is missing"
        assert self._unread is not None, f"{example.place}: no endless command runs"
        printed = self._unread + printed
        deadline = time.monotonic() + SETTLE_LIMIT_S
        while (shown := beginning(example.output.text, printed)) is None:
            if time.monotonic() > deadline:
                return printed
            printed += self._terminal.paste("sleep 0.1")
        self._unread = printed.removeprefix(shown)
        return shown

    def stop_endless_command(self) -> None:
        """Stop the endless command if one runs, and discard the rest of its output."""
        if self._unread is not None:
            self._terminal.paste("while kill -KILL -- -$(cat endless.pid) 2> /dev/null; do sleep 0.05; done")
            self._terminal.paste("")
            self._unread = None

    def _stop_or_start(self, mark: str) -> None:
        action, _, name = mark.partition("=")
        nodes = SHIPPED if name == "all" else (name,)
        if action == "stop":
            self._terminal.paste("".join(f"kill -INT $(cat {node}.pid) 2> /dev/null\n" for node in nodes))
        if mark:
            self._terminal.paste(
                "".join(f"while kill -0 $(cat {node}.pid) 2> /dev/null; do sleep 0.05; done\n" for node in nodes)
            )
        if action == "start":
            self._start(_commands(nodes))

    def page_status(self, url: str) -> str:
        """Return the HTTP status of a page."""
        return self._terminal.paste(f"curl -s -o page.html -w '%{{http_code}}' {url}")

    def _responds(self, config: str) -> bool:
        return self._terminal.paste(f"curl -s {self._address(config)}/livez") == "OK"

    def _start(self, lines: list[str]) -> str:
        """Run each line in the background, wait until the nodes are healthy voters, and return their logs."""
        nodes, configs = [], []
        for line in lines:
            found = FOREGROUND.match(line)
            assert found is not None, line
            self._needs_restart |= "AUTH_TOKEN=" in line
            nodes.append(found["node"])
            configs.append(found["config"])
            # In a subshell: this shell would report the end of its own job in the middle of another output.
            self._terminal.paste(f"({line} > {found['node']}.log 2>&1 & echo $! > {found['node']}.pid)")
        deadline = time.monotonic() + SETTLE_LIMIT_S
        # The leader does not notice at once that a node was stopped, so the nodes themselves must respond, too.
        while not (all(map(self._responds, configs)) and set(nodes) <= self._healthy_voters()):
            assert time.monotonic() < deadline, [self._terminal.paste(f"cat {node}.log") for node in nodes]
            time.sleep(0.1)
        return "".join(self._terminal.paste(f"cat {node}.log") for node in nodes)

    def _address(self, config: str) -> str:
        settings = yaml.safe_load((self._terminal.folder / config).read_text(encoding="utf-8"))
        return f"http://{settings['listen_addr']}"

    def _healthy_voters(self) -> set[str]:
        members = self._members_of_leader()["members"]
        return {member["node_id"] for member in members if member["healthy"] and member["suffrage"] == "Voter"}

    def _members_of_leader(self) -> dict[str, Any]:
        """Return /cluster/members of the leader, or no members without one."""
        responses = self._terminal.paste("for n in 1 2 3; do curl -s http://127.0.0.1:900$n/cluster/members; done")
        for line in responses.splitlines():
            view: dict[str, Any] = json.loads(line)
            if any(member["is_leader"] and member["last_contact_ms"] == 0 for member in view["members"]):
                return view
        return {"members": []}


def _confirmed(example: Example) -> Example:
    """Return an example whose last command does not ask."""
    return evolve(example, block=evolve(example.block, text=f"{example.block.text.strip()} --yes"))


def _commands(nodes: Iterable[str]) -> list[str]:
    return [f"twistd -n minicloud --config configs/{node}.yaml" for node in nodes]
