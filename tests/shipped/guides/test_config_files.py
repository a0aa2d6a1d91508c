"""The guide's commands for Kubernetes and Docker, with programs that stand in for those tools."""

import base64
import os
import shutil
import subprocess
import sys
from pathlib import Path

import pytest
import yaml

from minicloud import Client
from tests.support.cluster import nodes_in
from tests.support.document import blocks
from tests.support.processes import TOP, environment

pytestmark = [pytest.mark.thorough, pytest.mark.skipif(sys.platform == "win32", reason="the stand-ins need a shell")]

EXAMPLES = {block.mark: block.text for block in blocks("docs/config-files.md")}

VALUES = {"EMPTY": "", "KEY": "-----BEGIN TEST-----\nAAAA\n-----END TEST-----\n", "NO": 'it\'s "#1" é'}

STAND_INS = {
    "kubectl": "cat",
    # Like Docker, this takes the value from its environment if a line has only a name.
    "docker": 'while read -r name; do printenv "$name"; done < "$3"',
}


def test_a_secret_and_a_container_get_the_exact_values(tmp_path: Path) -> None:
    for name, script in STAND_INS.items():
        (tmp_path / name).write_text(f"#!/bin/sh\n{script}\n")
        (tmp_path / name).chmod(0o755)
    shutil.copy(TOP / "configs/kubernetes-secret.j2", tmp_path)
    (tmp_path / "names.j2").write_text(EXAMPLES["names.j2"])
    programs = os.pathsep.join([str(tmp_path), str(Path(sys.executable).parent), os.environ["PATH"]])
    with nodes_in(tmp_path) as nodes:
        node = nodes.add("solo", bootstrap_expect=1).start().wait_ready()
        server = f"{node.host}:{node.http_port}"

        def output_of(mark: str) -> str:
            variables = environment(MINICLOUD_SERVER=server, PATH=programs)
            return subprocess.check_output(["sh", "-c", EXAMPLES[mark]], cwd=tmp_path, env=variables).decode()

        assert output_of("kubernetes-secret") == "", "kubectl must not get an empty Secret"
        with Client(server) as kv:
            kv.apply("catalog/", {name.lower(): value for name, value in VALUES.items()})
        secret = yaml.safe_load(output_of("kubernetes-secret"))
        assert output_of("docker-names") == "".join(f"{value}\n" for value in VALUES.values())
    assert (secret["apiVersion"], secret["kind"]) == ("v1", "Secret")
    assert {name: base64.b64decode(value).decode() for name, value in secret["data"].items()} == VALUES
    assert (tmp_path / "catalog.names").read_text() == "EMPTY\nKEY\nNO\n"
