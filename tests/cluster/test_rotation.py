"""Tokens, secrets, certificates and CAs change while a client writes. Real processes."""

import contextlib
import itertools
import json
import socket
import ssl
import threading
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from datetime import UTC, datetime, timedelta
from pathlib import Path

from tests.support.certificates import Authority
from tests.support.cluster import NAMES, Cluster, Node, cluster_in, wait_for
from tests.support.processes import CLOUDCTL, run

OLD_TOKEN, NEW_TOKEN, OLD_SECRET, NEW_SECRET = "old-token", "new-token", "the old secret", "the new secret"


def put(node: Node, key: str, token: str) -> int:
    return node.ask("PUT", f"/kv/{key}?forward", key.encode(), Authorization=f"Bearer {token}").status


class StrictWriter:
    """Writes through each node in turn, on new connections. It never retries: any error fails the test."""

    def __init__(self, cluster: Cluster, pool: ThreadPoolExecutor) -> None:
        self.token, self.count = OLD_TOKEN, 0
        self.stopped = threading.Event()
        self.work = pool.submit(self._write, cluster.up)

    def _write(self, nodes: list[Node]) -> None:
        for node in itertools.cycle(nodes):
            if self.stopped.wait(0.02):
                return
            assert put(node, f"w/{self.count}", self.token) == 200
            self.count += 1

    def go_round(self) -> None:
        """Wait for a further write through each node."""
        goal = self.count + len(NAMES) + 1
        wait_for(lambda: self.count >= goal or (self.work.done() and self.work.result()), "more writes")


@contextlib.contextmanager
def writing(cluster: Cluster) -> Iterator[StrictWriter]:
    with ThreadPoolExecutor(1) as pool:
        writer = StrictWriter(cluster, pool)
        try:
            writer.go_round()
            yield writer
            writer.go_round()
        finally:
            writer.stopped.set()
        writer.work.result()


def change(cluster: Cluster, writer: StrictWriter, files: Callable[[str], dict[str, str]]) -> None:
    """Replace files on one node, and then on the two others. So the writer meets nodes that differ."""
    for group in (NAMES[:1], NAMES[1:]):
        logged = {name: len(cluster.members[name].log) for name in group}
        written = {name: save(cluster.folder, name, files(name)) for name in group}
        for name, paths in written.items():
            node = cluster.members[name]

            def has_reloaded(node: Node = node, paths: list[str] = paths, since: int = logged[name]) -> bool:
                lines = [line for line in node.log[since:].splitlines() if "reloaded" in line]
                return all(path in "".join(lines) for path in paths)

            node.wait_until(has_reloaded, f"{name} has reloaded {paths}")
        writer.go_round()


def save(folder: Path, name: str, files: dict[str, str]) -> list[str]:
    for file, text in files.items():
        (folder / f"{name}-{file}").write_text(text)
    return [f"{name}-{file}" for file in files]


def issued(authority: Authority, name: str, **how: datetime) -> dict[str, str]:
    cert, key = authority.issue(name, **how)
    return {"cert": cert.read_text(), "key": key.read_text()}


def served_certificate(node: Node) -> bytes:
    plain = socket.create_connection(("127.0.0.1", node.http_port))
    with node.https.wrap_socket(plain, server_hostname="127.0.0.1") as connection:
        return connection.getpeercert(binary_form=True)


def test_the_token_the_secret_the_certificates_and_the_ca_change_without_an_error(tmp_path: Path) -> None:
    old, new = Authority(tmp_path, "old"), Authority(tmp_path, "new")
    both = old.file.read_text() + new.file.read_text()
    soon = datetime.now(UTC) + timedelta(days=10)
    for name in NAMES:
        secrets = {"token": OLD_TOKEN, "secret": OLD_SECRET, "ca": old.file.read_text()}
        save(tmp_path, name, secrets | issued(old, name, until=soon))
    with cluster_in(
        tmp_path,
        auth_token_file=lambda name: f"{name}-token",
        cluster_secret_file=lambda name: f"{name}-secret",
        tls=lambda name: {
            prefix + file: str(tmp_path / f"{name}-{file}")
            for prefix in ("", "peer_")
            for file in ("cert", "key", "ca")
        },
        election_timeout_ms=[2000, 3000],  # a busy machine must not cause an election
    ) as cluster:
        for node in cluster.up:
            assert "(tls.cert) expires on" in node.log
            assert 9 * 86400 < node.status()["certificate_expires_in_seconds"] <= 10 * 86400
            assert node.metrics()['tls_certificate_expires_in_seconds{setting="tls.peer_cert"}'] <= 10 * 86400
            node.https.load_verify_locations(new.file)
        lost_links = [node.log.count("lost the link") for node in cluster.up]
        with writing(cluster) as writer:
            added = {"token": f"{OLD_TOKEN}\n{NEW_TOKEN}\n", "secret": f"{NEW_SECRET}\n{OLD_SECRET}\n", "ca": both}
            change(cluster, writer, lambda _: added)
            writer.token = NEW_TOKEN
            change(cluster, writer, lambda name: issued(new, name))
            change(cluster, writer, lambda _: {"token": NEW_TOKEN, "secret": NEW_SECRET, "ca": new.file.read_text()})
        assert [node.log.count("lost the link") for node in cluster.up] == lost_links
        for node in cluster.up:
            node.https = ssl.create_default_context(cafile=new.file)
            assert served_certificate(node) == ssl.PEM_cert_to_DER_cert((tmp_path / f"{node.name}-cert").read_text())
            assert put(node, "late", OLD_TOKEN) == 401
            assert node.json("/kv?prefix=w/&count")["count"] == writer.count
            assert node.status()["certificate_expires_in_seconds"] > 30 * 86400
            assert not any(secret in node.log for secret in (OLD_TOKEN, NEW_TOKEN, OLD_SECRET, NEW_SECRET))
        follower = cluster.members[cluster.others(cluster.leader())[0]]
        follower.kill()
        assert put(follower.start().wait_ready(), "linked-anew", NEW_TOKEN) == 200


def test_a_secret_that_is_derived_from_the_token_changes_with_it(tmp_path: Path) -> None:
    for name in NAMES:
        save(tmp_path, name, {"token": OLD_TOKEN})
    with cluster_in(
        tmp_path, auth_token_file=lambda name: f"{name}-token", election_timeout_ms=[2000, 3000]
    ) as cluster:
        with writing(cluster) as writer:
            change(cluster, writer, lambda _: {"token": f"{NEW_TOKEN}\n{OLD_TOKEN}\n"})
            writer.token = NEW_TOKEN
            change(cluster, writer, lambda _: {"token": NEW_TOKEN})
        cluster.kill("node1")
        back_up_as_cron_does(cluster, tmp_path / "node2-token", writer.count)
        assert put(cluster.members["node1"].start().wait_ready(), "linked-anew", NEW_TOKEN) == 200


def back_up_as_cron_does(cluster: Cluster, token_file: Path, keys: int) -> None:
    """Take a backup with the file of a node's tokens."""
    servers = ",".join(f"http://127.0.0.1:{port}" for port in cluster.ports)
    options = ("-s", servers, "--token-file", token_file.name, "--timeout", "30")
    done = run(cluster.folder, CLOUDCTL, "backup", "nightly.ndjson", *options)
    assert done.returncode == 0, done.stderr
    assert json.loads((cluster.folder / "nightly.ndjson").read_text().splitlines()[0])["keys"] == keys
