"""The folders of ``cloudctl init`` make a cluster, without an edit."""

import shutil
from pathlib import Path

import pytest

from minicloud import Client
from tests.support.cluster import wait_for
from tests.support.ports import free_range
from tests.support.processes import CLOUDCTL, NODE, begin, run


@pytest.mark.thorough
def test_copied_folders_form_a_cluster_that_grows_and_takes_new_certificates(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    port, made, machines, nodes = free_range(), tmp_path / "made", tmp_path / "other places", []

    def cloudctl(*words: str) -> str:
        done = run(tmp_path, CLOUDCTL, *words)
        assert done.returncode == 0, done.stderr
        return done.stdout

    def start(name: str) -> None:
        config, log = shutil.copytree(made / name, machines / name) / "node.yaml", machines / f"{name}.log"
        nodes.append(begin([*NODE, "--config", str(config)], tmp_path, log, log))

    def is_healthy(voters: int) -> bool:
        report = run(tmp_path, CLOUDCTL, "status", "--client", "client", "-o", "table").stderr
        return "Verdict: Healthy" in report and f"{voters} of {voters} voters" in report

    hosts = {"node1": f"127.0.0.1:{port}", "node2": f"localhost:{port + 1}", "node3": f"127.0.0.1:{port + 2}"}
    cloudctl("init", "made", "--days", "7", *(f"--node={name}={host}" for name, host in hosts.items()))
    shutil.copytree(made / "client", tmp_path / "client")
    try:
        for name in hosts:
            start(name)
        wait_for(lambda: is_healthy(3), "the three are healthy")
        for host in hosts.values():
            cloudctl("--client", "client", "-s", f"https://{host}", "add", "writes")

        cloudctl("init", "made", "--add", f"node4=127.0.0.1:{port + 3}")
        start("node4")
        wait_for(lambda: is_healthy(4), "the fourth has joined")

        cloudctl("init", "made", "--renew")
        for file in ("https.pem", "peer.pem"):
            shutil.copy(made / "node1" / file, machines / "node1")
        wait_for(lambda: (machines / "node1.log").read_text().count("reloaded") == 2, "both are reloaded")
        monkeypatch.setenv("MINICLOUD_CLIENT", str(tmp_path / "client"))
        with Client.from_env() as kv:
            assert kv["writes"] == b"3"
        assert (machines / "node1/data").is_dir()
    finally:
        for node in nodes:
            node.kill()
            node.wait()
