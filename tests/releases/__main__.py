"""Records a release: ``python -m tests.releases 0.24``. Add its commit to ``RELEASES`` first.

It runs the release from git's history, and writes these files to ``kept/<release>/``. Never change them afterwards.

    declared.txt, served.txt   its interface; those of the release before are deleted
    data.zip                   a data folder with a snapshot and a log, as it was when the node was killed
    keys.json                  the keys in that folder, as the release listed them
    backup.ndjson              a backup of them, with the tokens and the rules
    tokens.json                the secrets of the tokens that have read prefixes, or make backups
    history.json               the history that the release showed after it had opened that folder
    run.cache                  a cache of ``cloudctl run``
    rollout_keys.json          the records and reports of ``run --service``, with one instance that has failed and one that is down

The snapshot and the log each end with an unfinished ``forget``. This program fits the newest release. An earlier one was recorded
by the program of its time, and has fewer files.
"""

from __future__ import annotations

import json
import subprocess
import sys
import tempfile
import zipfile
from pathlib import Path

from tests.releases import declared, interrupted_node, writing
from tests.releases.rolling import record_rollout
from tests.releases.served import NO_ELECTIONS, cluster_of, served
from tests.releases.sources import KEPT, unpack
from tests.support.cluster import Node, nodes_in, wait_for
from tests.support.processes import environment
from tests.support.with_token import with_token

PARTS = ("snapshot", "log")
"""The prefixes of the keys in each part of the data folder."""

SNAPSHOT_ENTRIES = 300
"""More than the entries of one part, so that the second part stays in the log."""


def save(path: Path, document: object) -> None:
    path.write_text(json.dumps(document, indent=1) + "\n", encoding="ascii")


def fill_until_snapshot(node: Node) -> None:
    while node.status()["applied_index"] <= SNAPSHOT_ENTRIES:
        node.put("filler", b"1")
    wait_for(lambda: node.status()["snapshot_index"], "there is a snapshot")


def record_data(release: str, source: Path, folder: Path, kept: Path) -> None:
    with nodes_in(folder) as nodes:
        node = nodes.add(
            "node1",
            bootstrap=True,
            auth_token=writing.ADMIN_TOKEN,
            auth_reads=False,
            snapshot_entries=SNAPSHOT_ENTRIES,
            snapshot_trailing_entries=2,
        )
        node.start(sys.executable, "-P", interrupted_node.__file__, "minicloud", PYTHONPATH=str(source)).wait_ready()
        assert node.status()["version"].startswith(f"{release}.")
        admin = with_token(node, writing.ADMIN_TOKEN)
        parts = {}
        tokens = {}
        for part in PARTS:
            writing.write_keys(admin, part)
            parts[part] = writing.write_history(admin, part)
            tokens[part] = writing.write_tokens(admin, part)
            writing.begin_to_forget(admin, part)
            if part == "snapshot":
                fill_until_snapshot(admin)
                writing.finish_forgetting(admin)
        assert node.status()["snapshot_index"] < parts["log"]["revision"]
        save(kept / "tokens.json", tokens)
        save(kept / "keys.json", admin.json("/kv?limit=1000")["items"])
        (kept / "backup.ndjson").write_bytes(admin.succeed("GET", "/raft/backup?all").body)
        node.kill()
        with zipfile.ZipFile(kept / "data.zip", "w", zipfile.ZIP_DEFLATED) as archive:
            for path in sorted(nodes.data("node1").rglob("*")):
                archive.write(path, path.relative_to(nodes.data("node1")))
        node.start(PYTHONPATH=str(source)).wait_ready()
        save(kept / "history.json", {"parts": parts, **writing.history_of(admin)})
        nodes.check_logs()


def record_interface(source: Path, folder: Path, kept: Path) -> None:
    variables = {"PYTHONPATH": str(source)}
    listed = subprocess.check_output([sys.executable, declared.__file__], env=environment(**variables), text=True)
    reference = (source / "docs" / "python-reference.md").read_text(encoding="utf-8")
    (folder / "three").mkdir()
    with cluster_of(folder / "three", **NO_ELECTIONS, **variables) as cluster:
        promises = {
            "declared.txt": declared.documented(listed.splitlines(), reference),
            "served.txt": served(cluster, **variables),
        }
    for name, lines in promises.items():
        for earlier in KEPT.glob(f"*/{name}"):
            earlier.unlink()
        (kept / name).write_text("".join(f"{line}\n" for line in sorted(lines)), encoding="ascii")


def record(release: str, folder: Path) -> None:
    kept = KEPT / release
    kept.mkdir(parents=True, exist_ok=True)
    source = unpack(release, folder / "source")
    record_interface(source, folder, kept)
    record_data(release, source, folder, kept)
    (folder / "rollout").mkdir()
    record_rollout(source, folder / "rollout", kept)


if __name__ == "__main__":
    with tempfile.TemporaryDirectory() as scratch:
        record(sys.argv[1], Path(scratch))
