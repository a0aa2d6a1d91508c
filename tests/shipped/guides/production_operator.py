"""Follows the guides for a cluster from ``init``, in a network namespace with their addresses."""

import re
import shutil
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest
import yaml

from tests.shipped.guides.applications import Applications
from tests.shipped.guides.example_runner import ExampleRunner
from tests.shipped.guides.output import plain
from tests.support import document
from tests.support.terminal import Terminal, in_namespaces, terminal_in

EXAMPLES = [
    each
    for guide in ("docs/production.md", "docs/maintenance.md", "docs/backups.md")
    for each in document.examples(guide)
    if each.block.mark in ("production", "backup-machine") or re.match(r"cloudctl (init|remove) ", each.block.text)
]

FIRST_MACHINES = {"node1": "10.0.0.1", "node2": "10.0.0.2", "node3": "10.0.0.3"}
FIRST_HOSTS = list(FIRST_MACHINES.values())

ALIAS = "kv.example.com"

BACKUP = "minicloud-Mon.ndjson.age"

CURL_OPTIONS = "--cacert $MINICLOUD_CLIENT/ca.pem --oauth2-bearer $(cat $MINICLOUD_CLIENT/token)"

_COPY = re.compile(r"^(?P<folder>prod/\w+): copy (?P<files>.+?) to (?P<host>[\d.]*\d)[,.]", re.MULTILINE)
"""A line in which ``init`` says what to copy."""


class ProductionOperator(ExampleRunner):
    """Does what the guide and ``init`` say. A machine is a folder that is named after its address."""

    def __init__(self, terminal: Terminal) -> None:
        super().__init__(list(EXAMPLES))
        self.terminal = terminal
        self.applications = Applications(terminal, self.run)
        self.run("for n in 1 2 3 4 7 8; do ip address add 10.0.0.$n/32 dev lo; done")

    def run(self, commands: str) -> str:
        """Run each line, and stop at the first that fails."""
        lines = commands.strip().replace("\\\n", " ").splitlines()
        output = self.terminal.paste(" &&\n".join(lines))
        assert self.terminal.status == 0, f"{commands}\n{output}"
        return plain(output)

    def copy_as_told(self, printed: str) -> None:
        for told in _COPY.finditer(printed):
            source, machine = self.terminal.folder / told["folder"], self.machine(told["host"])
            if told["files"] == "it":
                shutil.copytree(source, machine, dirs_exist_ok=True)
            else:
                for file in re.split(", | and ", told["files"]):
                    shutil.copy(source / file, machine)
        if "copy servers into each" in printed:
            self.run("for client in *-client; do cp prod/client/servers $client; done")

    def machine(self, host: str) -> Path:
        return self.terminal.folder / host

    def start(self, *hosts: str, variables: str = "") -> None:
        for host in hosts:
            node = f"{variables} twistd -n minicloud --config {host}/node.yaml"
            self.run(f"({node} >> {host}.log 2>&1 & echo $! > {host}.pid)")

    def restart_one_at_a_time(self, hosts: list[str]) -> None:
        for host in hosts:
            self.run(f"twistd minicloud --config {host}/node.yaml --check")
            self.stop(host)
            self.start(host)
            self.wait_for(hosts)

    @contextmanager
    def until_reloaded(self, hosts: list[str], *files: str) -> Iterator[None]:
        """After the block, wait until each node has logged that it has reloaded these files."""
        sizes = {host: self.machine(f"{host}.log").stat().st_size for host in hosts}
        yield
        for host, size in sizes.items():
            for file in files:
                self.run(f"until tail -c +{size} {host}.log | grep -q 'reloaded .*/{file}'; do sleep 0.2; done")

    def stop(self, host: str, signal: str = "TERM") -> None:
        self.run(f"kill -{signal} $(cat {host}.pid)\nwhile kill -0 $(cat {host}.pid) 2> /dev/null; do sleep 0.1; done")

    def wait_for(self, hosts: list[str]) -> None:
        """Wait until the voters are these machines, and then for the guide's check."""
        listed = " ".join(f"{host}:9001" for host in sorted(hosts))
        voters = "cloudctl members -o plain 2> /dev/null | grep voter | grep -o '10[0-9.]*:9001' | sort | xargs"
        ready = " && ".join(f"curl -sf -o /dev/null {CURL_OPTIONS} https://{host}:9001/readyz" for host in hosts)
        self.run(f'until {ready} && [ "$({voters})" = "{listed}" ] && cloudctl status --check; do sleep 0.5; done')

    def write_through_each(self, hosts: list[str], key: str, name: str = "") -> None:
        """Write through each node, at its own address or under the ``name`` of a load balancer. Read it through another."""
        for host, reader in zip(hosts, [*hosts[1:], hosts[0]], strict=True):
            # An election may be under way. A write that is sent twice stores the same value.
            curl = f"curl -sSf --retry 30 --retry-delay 1 {CURL_OPTIONS} --resolve {ALIAS}:9001:{host}"
            self.run(f"{curl} -X PUT -d {host} https://{name or host}:9001/kv/{key}")
            assert self.run(f"{curl} https://{reader}:9001/kv/{key}").strip().endswith(host)

    def check_change(self, hosts: list[str], key: str) -> None:
        self.wait_for(hosts)
        self.write_through_each(hosts, key)
        for host in hosts:
            config = yaml.safe_load((self.machine(host) / "node.yaml").read_text())
            assert sorted(config["join_url"]) == [f"https://{each}:9001" for each in sorted(hosts) if each != host]
        self.applications.check(key)

    def unread_in(self, guide: str) -> list[str]:
        return [each.block.text for each in self.unread if each.guide == guide]

    def install_backup_job(self) -> None:
        self.follow("token create backup")
        assert "may not" in self.terminal.paste("cloudctl --client backup-client put color red")
        self.run(on_backup_machine(self.read("install configs/backup.sh").block.text))

    def cron_job(self, words: str) -> str:
        """Return the commands that cron runs for the crontab with these words."""
        return on_backup_machine(document.cron_commands(self.read(words).block.text))

    def practise(self) -> str:
        """Return the output of the drill. ``MINICLOUD_CLIENT`` names the real cluster all the while."""
        init, node = self.read("init practice").block.text.splitlines()
        self.run(f"{init}\n({node} > practice.log 2>&1 & echo $! > practice.pid)")
        self.run("until cloudctl --client practice/client status --check; do sleep 0.5; done")
        restore_and_list = self.read("practice/client restore").block.text
        printed = self.run(restore_and_list)
        assert "keys restored" in printed
        self.stop("practice")

        # Even with the real cluster's addresses, the practice's folder is of no use there.
        self.run("cp prod/client/servers practice/client")
        assert "certificate" in self.terminal.paste(restore_and_list)
        assert self.terminal.status != 0
        self.run("rm -r practice")
        return printed


def without_installation(commands: str) -> str:
    """The test's machine has the programs already."""
    return re.sub(r"^(apt install|python3 -m venv|\S+/pip install) .*\n", "", commands, flags=re.MULTILINE)


def on_backup_machine(commands: str) -> str:
    """The test's folder stands for all folders of that machine."""
    commands = (
        without_installation(commands).replace("cd /root\n", "").replace("/opt/minicloud/bin/cloudctl", "cloudctl")
    )
    return re.sub(r"/(opt|var)/[\w/-]+/", "./", commands).replace("$(date +%a)", "Mon")


@contextmanager
def operator_in(folder: Path) -> Iterator[ProductionOperator]:
    if not in_namespaces():
        pytest.skip("this system has no network namespaces (unshare)")
    if shutil.which("age") is None:
        pytest.skip("age is not installed")
    with terminal_in(folder) as terminal:
        yield ProductionOperator(terminal)
