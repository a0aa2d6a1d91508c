"""Gives the same mistakes in a node's folder to ``twistd minicloud --check`` and to a real start."""

import re
import shutil
import ssl
import subprocess
import sys
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from pathlib import Path

import pytest
import yaml

from tests.support.cluster import Node, nodes_in, wait_for
from tests.support.plain_http import NoResponse, NotSent
from tests.support.ports import free_range
from tests.support.processes import CLOUDCTL, NODE, run
from tests.support.synced_folders import local_data_variables, synced_folder

pytestmark = pytest.mark.skipif(sys.platform == "win32", reason="some mistakes need links and file modes")

Mistake = Callable[[Path], object]
"""Changes the folder of node1. Beside it are those of node2, and of a node1 in another cluster."""

REFUSAL = re.compile(r"no link with .*certificate")
"""What a node logs if it refuses a peer, or is refused."""


def setting(**values: object) -> Mistake:
    def change(folder: Path) -> None:
        config = folder / "node.yaml"
        config.write_text(yaml.safe_dump(yaml.safe_load(config.read_text()) | values))

    return change


def replacing(file: str, old: str, new: str) -> Mistake:
    return lambda folder: (folder / file).write_text((folder / file).read_text().replace(old, new))


def removing(name: str) -> Mistake:
    return lambda folder: (folder / name).rename(folder.parent / "removed")


def taking(other: str, *names: str) -> Mistake:
    def take(folder: Path) -> None:
        for name in names:
            (folder.parent / other / name).replace(folder / name)

    return take


def copying(*names: str) -> Mistake:
    """Copy files or folders of node2."""

    def copy(folder: Path) -> None:
        for name in names:
            source = folder.parent / "node2" / name
            (folder / name).rename(folder.parent / f"old-{name}")
            (shutil.copytree if source.is_dir() else shutil.copy)(source, folder / name)

    return copy


def linking(name: str, target: str) -> Mistake:
    return lambda folder: (folder / name).symlink_to(folder.parent / target)


def all_of(*mistakes: Mistake) -> Mistake:
    return lambda folder: [mistake(folder) for mistake in mistakes]


ALONE = setting(join_url=[])
"""Without join_url, a node cannot ask its peers to rebuild a damaged folder."""

FAILS: dict[str, Mistake] = {
    "a misspelt setting": setting(hartbeat_ms=50),
    "no token file": removing("token"),
    "an empty secret": lambda folder: (folder / "secret").write_text(""),
    "no CA file": removing("ca.pem"),
    "the key of another certificate": copying("peer-key.pem"),
    "the peer certificate of another node": copying("peer.pem", "peer-key.pem"),
    "a peer certificate of another CA": taking("stranger", "peer.pem", "peer-key.pem"),
    "an HTTPS certificate of another CA": taking("stranger", "https.pem", "https-key.pem"),
    "an HTTPS certificate for another host": taking("elsewhere", "https.pem", "https-key.pem"),
    "the CA of another cluster": taking("stranger", "ca.pem"),
    "another node's id": setting(node_id="node2"),
    "another node's data": copying("data"),
    "a file as the data folder": setting(data_dir="token"),
    "a data folder below a file": setting(data_dir="token/data"),
    "data that all may write": lambda folder: (folder / "data").chmod(0o777),
    "a link inside the data": linking("data/link", "node2"),
    "an edited identity": all_of(ALONE, replacing("data/identity.json", "node1", "node7")),
    "no identity": all_of(ALONE, removing("data/identity.json")),
    "no term and vote": all_of(ALONE, removing("data/hard_state")),
    "no log": all_of(ALONE, removing("data/log")),
    "an unknown setting": setting(bootstrap_from="backup.ndjson"),
}

WARNS: dict[str, Mistake] = {
    "another machine's address": setting(listen_addr="192.0.2.7:9001"),
    "another machine's address for peers": setting(raft_listen_addr="192.0.2.7:9011"),
    "a data link that leads nowhere": all_of(removing("data"), linking("data", "unmounted/data")),
}

WARNS_BUT_WORKS: dict[str, Mistake] = {
    "http:// in join_url": replacing("node.yaml", "https://", "http://"),
    "a URL in allowed_hosts": setting(allowed_hosts=["https://kv.example.com"]),
}

PASSES: dict[str, Mistake] = {
    "no mistake": lambda folder: None,
    "a link to the data": all_of(removing("data"), linking("data", "removed")),
    "data that the group may write": lambda folder: (folder / "data").chmod(0o770),
}


@contextmanager
def started(folder: Path, port: int) -> Iterator[tuple[Node, Node]]:
    https = ssl.create_default_context(cafile=folder / "client/ca.pem")
    with nodes_in(folder) as nodes:
        node1 = nodes.adopt(Node("node1", "node1/node.yaml", folder, port, port + 10, https=https))
        node2 = nodes.adopt(Node("node2", "node2/node.yaml", folder, port + 1, port + 11, https=https))
        yield node1.start(), node2.start()


@pytest.fixture(scope="module")
def stopped_cluster(tmp_path_factory: pytest.TempPathFactory) -> tuple[Path, int]:
    """Return the folder of a cluster of two nodes that has run, and the port of node1."""
    top, port = tmp_path_factory.mktemp("check"), free_range()

    def init(*words: str) -> None:
        done = run(top, CLOUDCTL, "init", *words)
        assert done.returncode == 0, done.stderr

    init("prod", f"--node=node1=127.0.0.1:{port}", f"--node=node2=127.0.0.1:{port + 1}")
    init("other", f"--node=node1=127.0.0.1:{port}")
    shutil.copytree(top / "prod", top / "moved")
    init("moved", "--move", "node1=192.0.2.7")
    (top / "other/node1").rename(top / "prod/stranger")
    (top / "moved/node1").rename(top / "prod/elsewhere")
    token = (top / "prod/client/token").read_text().strip()
    with started(top / "prod", port) as nodes:

        def are_voters(node: Node) -> bool:
            members = node.ask("GET", "/raft/config", Authorization=f"Bearer {token}").json()["servers"]
            return [member["suffrage"] for member in members] == ["Voter", "Voter"]

        for node in nodes:
            node.wait_ready().wait_until(lambda node=node: are_voters(node), "both nodes vote")
    return top / "prod", port


def outcome_of_start(node1: Node, node2: Node) -> str:
    """Return "" while the outcome is open."""
    if node1.running.poll() is not None:
        return "ends"
    if REFUSAL.search(node2.log) or REFUSAL.search(node1.log):
        return "is refused"
    with suppress(NoResponse):
        try:
            return "works" if node1.ask("GET", "/readyz").status == 200 else ""
        except NotSent as error:
            return "is refused" if "CERTIFICATE_VERIFY_FAILED" in str(error) else ""
    return ""


def files_in(folder: Path) -> dict[Path, int]:
    return {path: path.lstat().st_mtime_ns for path in folder.rglob("*")}


EASILY_MISSED = ("a peer certificate of another CA", "the peer certificate of another node", "another node's data")
"""The files of these mistakes are valid, but belong elsewhere. So a check easily gives the wrong answer."""


@pytest.mark.sampled("mistake", keep=4, always=("no mistake", *EASILY_MISSED))
@pytest.mark.parametrize("mistake", [*FAILS, *WARNS, *WARNS_BUT_WORKS, *PASSES])
def test_the_check_foretells_the_start(stopped_cluster: tuple[Path, int], tmp_path: Path, mistake: str) -> None:
    original, port = stopped_cluster
    folder = shutil.copytree(original, tmp_path / "prod", ignore=shutil.ignore_patterns("node?.log"))
    (FAILS | WARNS | WARNS_BUT_WORKS | PASSES)[mistake](folder / "node1")

    before = files_in(folder)
    check = run(folder, NODE, "--config", "node1/node.yaml", "--check")
    assert files_in(folder) == before
    with started(folder, port) as nodes:
        outcome = wait_for(lambda: outcome_of_start(*nodes), "node1 works, ends or is refused")

    assert (outcome == "works") == (mistake in WARNS_BUT_WORKS | PASSES), nodes[0].log
    assert "Traceback" not in check.stderr
    assert check.returncode == (1 if mistake in FAILS else 0), check.stderr
    if mistake not in FAILS:
        assert check.stderr.endswith("is valid\n" if mistake in PASSES else "is valid, with 1 warning\n")


def test_a_store_in_onedrive_is_refused_and_keeps_its_keys_when_it_is_moved_out(tmp_path: Path) -> None:
    clone = synced_folder(tmp_path)
    variables = local_data_variables(tmp_path)
    with nodes_in(clone) as cluster:
        node = cluster.add("node1", bootstrap_expect=1)
        node.start(MINICLOUD_DATA_DIR=str(tmp_path / "data/node1")).wait_ready().put("color", b"blue")
        assert node.end() == 0
        (tmp_path / "data").rename(clone / "data")
        for options in (("--check",), ()):
            refused = run(clone, NODE, "--config", node.config, *options, **variables)
            assert (refused.returncode, "is in OneDrive" in refused.stderr) == (1, True)
        assert run(clone, CLOUDCTL, "recover", "--config", node.config).returncode == 0

        subprocess.run(["sh", "-c", refused.stderr.partition("with this command: ")[2]], check=True)
        assert node.start(**variables).wait_ready().get("color") == b"blue"
