"""Records a release: ``python -m tests.releases 0.2``. Add its commit to ``RELEASES`` first.

It runs the release from git's history, and writes these files to ``kept/<release>/``. Never change them afterwards.

    declared.txt, served.txt   its interface
    data.zip                   a data folder with a snapshot and a log, as it was when the node was killed
    keys.json                  the keys in that folder, as the release listed them
    backup.ndjson              a backup of them, if the release could write one
"""

from __future__ import annotations

import json
import subprocess
import sys
import tempfile
import zipfile
from pathlib import Path

from tests.releases import declared
from tests.releases.served import cluster_of, served
from tests.releases.sources import KEPT, unpack
from tests.support.cluster import Node, nodes_in, wait_for
from tests.support.processes import environment

JSON = {"Content_Type": "application/json"}


def write_keys(node: Node, prefix: str, release: str) -> None:
    """Use every command that the release has."""
    for key, value in (("text", "Größe".encode()), ("binary", bytes(range(256))), ("empty", b""), ("gone", b"1")):
        node.put(f"{prefix}/{key}", value)
    node.put(f"{prefix}/%C3%A4%20%2F..", b"first")
    node.put(f"{prefix}/%C3%A4%20%2F..", b"second")
    node.succeed("DELETE", f"/kv/{prefix}/gone")
    assert node.ask("PUT", f"/kv/{prefix}/text", b"never", If_Match='"1"').status == 412
    if release == "0.1":
        return
    lock = node.succeed("PUT", f"/kv/{prefix}/lock?ttl=1000h", b"holder").revision
    node.succeed("PUT", f"/kv/{prefix}/fenced?fence={prefix}/lock:{lock}", b"1")
    node.succeed("PUT", f"/kv/{prefix}/brief?ttl=1ms", b"1")
    wait_for(lambda: node.ask("GET", f"/kv/{prefix}/brief").status == 404, "the key expires")
    assert node.ask("POST", f"/kv/{prefix}/counter?add=5", Idempotency_Key=prefix).status == 200
    then = [{"put": {"key": f"{prefix}/tree/{name}", "value": name}} for name in "ab"]
    txn = {"if": [{"key": f"{prefix}/text", "exists": True}], "then": [*then, {"add": {"key": f"{prefix}/sum"}}]}
    assert node.ask("POST", "/txn", json.dumps(txn).encode(), **JSON).json()["succeeded"]
    node.succeed("DELETE", f"/kv?prefix={prefix}/tree/a")
    line = json.dumps({"key": f"{prefix}/imported", "value": "1"}).encode()
    assert node.ask("POST", "/kv", line, Content_Type="application/x-ndjson").status == 200
    if release == "0.2":
        return
    lease = node.succeed("POST", f"/leases?ttl=1000h&name={prefix}").json()["id"]
    node.succeed("PUT", f"/kv/{prefix}/leased?lease={lease}", b"1")
    node.succeed("PUT", f"/v1/kv/{prefix}/flagged?flags=7", b"1")
    session = node.succeed("PUT", "/v1/session/create").json()["ID"]
    assert node.succeed("PUT", f"/v1/kv/{prefix}/held?acquire={session}", b"1").json()
    queue = f"/locks/{prefix}/queued?ttl=1000h&wait=0&ticket="
    node.succeed("POST", queue + "holder")
    assert node.ask("POST", queue + "first").json()["queued"]


def record_data(release: str, source: Path, folder: Path, kept: Path) -> None:
    with nodes_in(folder) as nodes:
        node = nodes.add("node1", bootstrap=True, snapshot_entries=40, snapshot_trailing_entries=2)
        node.start(PYTHONPATH=str(source)).wait_ready()
        write_keys(node, "snapshot", release)
        while node.status()["applied_index"] < 41:
            node.put("filler", b"1")
        wait_for(lambda: node.status()["snapshot_index"], "there is a snapshot")
        write_keys(node, "log", release)
        (kept / "keys.json").write_text(json.dumps(node.json("/kv")["items"], indent=1) + "\n", encoding="ascii")
        if (backup := node.ask("GET", "/raft/backup")).status == 200:
            (kept / "backup.ndjson").write_bytes(backup.body)
        node.kill()
        with zipfile.ZipFile(kept / "data.zip", "w", zipfile.ZIP_DEFLATED) as archive:
            for path in sorted(nodes.data("node1").rglob("*")):
                archive.write(path, path.relative_to(nodes.data("node1")))


def record(release: str, folder: Path) -> None:
    kept = KEPT / release
    kept.mkdir(parents=True, exist_ok=True)
    source = unpack(release, folder / "source")
    variables = {"PYTHONPATH": str(source)}
    listed = subprocess.check_output([sys.executable, declared.__file__], env=environment(**variables), text=True)
    (folder / "three").mkdir()
    with cluster_of(folder / "three", **variables) as cluster:
        promises = {"declared.txt": listed.splitlines(), "served.txt": served(cluster, **variables)}
    for name, lines in promises.items():
        (kept / name).write_text("".join(f"{line}\n" for line in sorted(lines)), encoding="ascii")
    record_data(release, source, folder, kept)


if __name__ == "__main__":
    with tempfile.TemporaryDirectory() as scratch:
        record(sys.argv[1], Path(scratch))
