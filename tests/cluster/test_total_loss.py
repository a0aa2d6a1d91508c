"""All data folders are lost, and the operator follows "Rebuild from a backup" in the guide."""

import secrets
import shutil
import threading
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager
from pathlib import Path

import pytest

from minicloud.client import Client, Mirror, Unauthorized
from tests.support.cluster import NAMES, wait_for
from tests.support.ports import free_range
from tests.support.processes import CLOUDCTL, NODE, begin, run


class RecoveryOperator:
    """Has the folder ``prod``. A machine is a copy of a node's folder."""

    def __init__(self, folder: Path) -> None:
        self.folder = folder
        self.running = ExitStack()
        self._nodes = {}

    def cloudctl(self, *words: str, client: str = "prod/client") -> str:
        done = run(self.folder, CLOUDCTL, *words, MINICLOUD_CLIENT=client if words[0] != "init" else "")
        assert done.returncode == 0, done.stderr
        return done.stdout

    def new_client_folder(self, name: str, *rights: str) -> Path:
        folder = shutil.copytree(self.folder / "prod/client", self.folder / name)
        (folder / "token").write_text(self.cloudctl("token", "create", name, *rights))
        return folder

    def start(self, machine: str) -> None:
        log = self.folder / f"{machine}.log"
        log.write_text("")
        self._nodes[machine] = begin([*NODE, "--config", f"{machine}/node.yaml"], self.folder, log, log)
        self.running.callback(self.kill, machine)

    def kill(self, machine: str) -> None:
        if (node := self._nodes.pop(machine, None)) is not None:
            node.kill()
            node.wait()

    def start_empty_nodes(self, site: str) -> None:
        for name in NAMES:
            shutil.copytree(self.folder / "prod" / name, self.folder / f"{site}-{name}")
            self.start(f"{site}-{name}")
        wait_for(self.has_three_voters, "the cluster has formed")

    def has_three_voters(self) -> bool:
        report = run(self.folder, CLOUDCTL, "status", "--check", "--client", "prod/client", "-o", "table")
        return report.returncode == 0 and "3 of 3 voters" in report.stderr

    def log_of(self, machine: str) -> str:
        return (self.folder / f"{machine}.log").read_text(encoding="utf-8")


@contextmanager
def states_of(mirror: Mirror) -> Iterator[list[dict[str, bytes]]]:
    """Yield a list that gets each state of a mirror until the end of the block."""
    states = []
    stopped = threading.Event()

    def follow() -> None:
        while not stopped.is_set():
            snapshot = mirror.snapshot()
            states.append(dict(snapshot))
            mirror.wait(0.2, since=snapshot)

    with ThreadPoolExecutor(1) as pool:
        following = pool.submit(follow)
        try:
            yield states
        finally:
            stopped.set()
        following.result()


def test_applications_go_on_untouched_and_old_nodes_do_not_disturb_the_new_cluster(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    port = free_range()
    operator = RecoveryOperator(tmp_path)
    operator.cloudctl(
        "init", "prod", *(f"--node={name}=127.0.0.1:{port + number}" for number, name in enumerate(NAMES))
    )
    with operator.running:
        operator.start_empty_nodes("old")
        operator.cloudctl("put", "shared/color", "blue")
        operator.cloudctl("history-rule", "set", "shop/run/", "--versions", "0", "--yes")
        shop = operator.new_client_folder("shop", "--prefix", "shop/run/", "--read-prefix", "shared/")
        operator.new_client_folder("nightly", "--backup")
        operator.cloudctl("backup", "backup.ndjson", client="nightly")

        monkeypatch.setenv("MINICLOUD_CLIENT", str(shop))
        with Client.from_env() as kv, kv.mirror("shared/") as mirror, states_of(mirror) as states:
            operator.running.close()

            # The first machine is wiped. The two others are out of reach, and are replaced.
            shutil.rmtree(tmp_path / "old-node1")
            secret = secrets.token_hex(32)
            for name in NAMES:
                (tmp_path / "prod" / name / "secret").write_text(secret)
            moves = (f"--move=node2=127.0.0.1:{port + 3}", f"--move=node3=127.0.0.1:{port + 4}")
            operator.cloudctl("init", "prod", *moves)
            operator.start_empty_nodes("new")
            wait_for(lambda: isinstance(mirror.error, Unauthorized), "the empty cluster refuses the mirror")
            operator.start("old-node3")
            wait_for(lambda: "calls itself node3" in operator.log_of("new-node1"), "an old node has dialled")

            operator.cloudctl("restore", "backup.ndjson", "--yes")
            with kv.lock("shop/run/job") as lock:
                kv.put("shop/run/done", "1", fence=lock)
            with pytest.raises(Unauthorized):
                kv.put("shared/color", "green")
            operator.cloudctl("put", "shared/color", "red")
            wait_for(lambda: states[-1] == {"color": b"red"}, "the mirror follows the new cluster")
        assert {state.get("color") for state in states} == {b"blue", b"red"}
        assert "shop/run/\t0\t" in operator.cloudctl("history-rule", "list", "-o", "plain")

        # With a second node, the old cluster has a quorum, and claims node1.
        operator.start("old-node2")
        wait_for(lambda: "leads in term" in operator.log_of("old-node2"), "the old cluster has a leader")
        wait_for(lambda: "calls itself node2" in operator.log_of("new-node1"), "it has dialled")
        operator.cloudctl("put", "shared/color", "white")
        assert operator.has_three_voters()

        # Without its data, an old node asks to join, just when its successor is down.
        for machine in ("old-node2", "old-node3", "new-node3"):
            operator.kill(machine)
        shutil.rmtree(tmp_path / "old-node3/data")
        operator.start("old-node3")
        wait_for(lambda: "has another cluster_secret" in operator.log_of("old-node3"), "its join is refused")
        operator.start("new-node3")
        wait_for(operator.has_three_voters, "the successor is back")
        operator.cloudctl("backup", "backup.ndjson", client="nightly")
