"""The folders of ``cloudctl init`` make a cluster, without an edit."""

import shutil
from contextlib import ExitStack
from pathlib import Path

import pytest

from minicloud import Client
from tests.support.cluster import wait_for
from tests.support.ports import free_range
from tests.support.processes import CLOUDCTL, NODE, begin, run


def test_copied_folders_form_a_cluster_that_grows_and_takes_new_certificates(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    port = free_range()
    made = tmp_path / "made"
    machines = tmp_path / "other places"
    nodes = []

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


def test_a_node_that_was_moved_by_hand_says_that_its_certificate_is_wrong_until_it_is_renewed(tmp_path: Path) -> None:
    port = free_range()
    first = f"https://127.0.0.1:{port}"
    second = f"https://127.0.0.1:{port + 1}"
    nodes = [f"--node=node1=127.0.0.1:{port}", f"--node=node2=127.0.0.1:{port + 1}"]
    assert run(tmp_path, CLOUDCTL, "init", ".", *nodes).returncode == 0
    config = tmp_path / "node2/node.yaml"
    config.write_text(config.read_text().replace('advertise_addr: "127.0.0.1', 'advertise_addr: "localhost'))

    def verdict(*servers: str) -> str:
        return run(tmp_path, CLOUDCTL, "status", "--client", "client", "-s", ",".join(servers), "-o", "table").stderr

    with ExitStack() as running:
        for name in ("node1", "node2"):
            log = tmp_path / f"{name}.log"
            node = begin([*NODE, "--config", f"{name}/node.yaml"], tmp_path, log, log)
            running.callback(node.wait)
            running.callback(node.kill)
        refused = "Wrong certificate. node2 cannot be asked: its TLS certificate is not valid for this host name"
        wait_for(lambda: refused in verdict(first), "cloudctl refuses the certificate")
        assert "node2 says: The certificate in tls.cert does not name localhost" in verdict(first, second)
        assert "does not name localhost, the host of advertise_addr" in (tmp_path / "node2.log").read_text()

        assert run(tmp_path, CLOUDCTL, "init", ".", "--renew").returncode == 0
        wait_for(lambda: "2 of 2 voters" in (shown := verdict(first)) and "certificate" not in shown, "it is fixed")
