"""Data folders to damage, and nodes that return after the damage."""

from __future__ import annotations

from minicloud.storage.hard_state import HARD_STATE_FILE
from minicloud.storage.identity import IDENTITY_FILE
from minicloud.storage.snapshots import snapshot_path
from minicloud.storage.wal.segment import read_header
from tests.sim.process import Process
from tests.sim.stage import (
    ELECTION_S,
    check,
    leader_of,
    settle,
    write,
)
from tests.sim.world import World
from tests.support.stores import state_of

SEVERAL_SEGMENTS = {"snapshot_entries": 12, "snapshot_trailing_entries": 6, "segment_bytes": 600}


def counted_bytes(process: Process) -> dict[str, int]:
    """Return the files of a node with the size of the part that is synced and in use."""
    files, log = process.disk.files, process.storage._log
    counted = {segment.path: segment.size for segment in log._segments[:-1]}
    counted[log._segments[-1].path] = log._proven
    for path in (HARD_STATE_FILE, IDENTITY_FILE, snapshot_path(process.raft.snapshot)):
        counted[path] = files.size(path)
    return counted


def fill(world: World, node_id: str) -> Process:
    """Write until the node has a snapshot, several segments, and synced records in the newest one."""
    process = world.process(node_id)
    log = process.storage._log
    for _ in range(100):
        write(world)
        settle(world)
        _, records_at = read_header(process.disk.files, log._segments[-1].number)
        if process.raft.snapshot is not None and len(log._segments) >= 3 and log._proven > records_at:
            return process
    raise AssertionError("the node never had all of them at once")


def wait_until_rejoined(world: World, old: Process) -> Process:
    """Wait until a node is a voter again, as another instance and with all data."""
    node_id = old.node_id

    def is_back() -> bool:
        process, member = world.machines[node_id].process, world.configuration.get(node_id)
        return process is not None and member is not None and member.instance_id == process.instance_id

    world.until(is_back, ELECTION_S, f"{node_id} is a member")
    world.until(lambda: world.configuration.is_voter(node_id), ELECTION_S, f"{node_id} is a voter")
    check(world)
    new = world.process(node_id)
    assert new.instance_id != old.instance_id
    assert state_of(new.node.store) == state_of(leader_of(world).node.store)
    return new
