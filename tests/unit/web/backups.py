"""Makes, changes and restores backups through the routes."""

import hashlib
import json

from tests.support.download import Download

NDJSON = {"Content-Type": "application/x-ndjson"}


def download(world, node="leader", query="", headers=()):
    """Return a backup as its client receives it."""
    return Download(world, query, node, headers, path="/raft/backup").body()


def restore(world, backup, node="leader", headers=NDJSON, query="?replace"):
    return world.ask("POST", f"/raft/restore{query}", headers, backup, node=node)


def lines_of(backup):
    return backup.splitlines(keepends=True)


def with_checksum(*lines):
    """Return a backup with those lines, and a last line with their checksum."""
    text = b"".join(lines)
    end = {"keys": len(lines) - 1, "sha256": hashlib.sha256(text).hexdigest()}
    return text + json.dumps(end).encode() + b"\n"


EMPTY = with_checksum(b'{"format":"minicloud-backup","version":1,"cluster_id":"c","revision":1,"keys":0}\n')
