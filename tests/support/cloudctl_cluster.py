"""Three real nodes for ``cloudctl`` and for the programs in the client's guide."""

from __future__ import annotations

import json
import sys
from typing import Any

from tests.support import cluster
from tests.support.document import examples
from tests.support.processes import CLOUDCTL, run


class CloudctlCluster(cluster.Cluster):
    """The nodes, and the command line."""

    @property
    def servers(self) -> str:
        return ",".join(map(self.server, self.members))

    def server(self, name: str) -> str:
        return f"http://127.0.0.1:{self.members[name].http_port}"

    def followers(self) -> list[str]:
        return self.others(self.leader())

    def server_of(self, role: str) -> str:
        return self.server(self.leader() if role == "leader" else self.followers()[0])

    def cloudctl(self, *arguments: str, server: str = "", **variables: str) -> Any:
        return run(self.folder, CLOUDCTL, *arguments, MINICLOUD_SERVER=server or self.servers, **variables)

    def run_program(self, text: str) -> Any:
        """Run a Python program of a guide."""
        return run(self.folder, (sys.executable, "-c", self.with_ports(text)))

    def with_ports(self, text: str) -> str:
        """Return a program of a guide with the ports of this cluster."""
        for port, node in zip(("9001", "9002", "9003"), self.members.values(), strict=True):
            text = text.replace(f"127.0.0.1:{port}", f"127.0.0.1:{node.http_port}")
        return text

    def document(self, *arguments: str, server: str = "") -> Any:
        done = self.cloudctl("-o", "json", *arguments, server=server)
        assert done.returncode == 0, done.stderr
        return json.loads(done.stdout)


def example() -> str:
    """Return the example of a compare-and-swap in the client's guide."""
    return next(found.block.text for found in examples("docs/python.md") if "if_revision=" in found.block.text)


def run_example(cluster: CloudctlCluster) -> int:
    """Run the example with the ports of this cluster, and return the revision that it prints."""
    done = cluster.run_program(example())
    assert (done.returncode, done.stderr) == (0, "")
    text, revision = done.stdout.rsplit(maxsplit=1)
    assert text == "dark blue at revision"
    return int(revision)
