"""Sequences of operations on Storage, for tests that interrupt them at every step."""

from __future__ import annotations

from minicloud.raft.entries import HardState
from tests.support.storage import (
    CLUSTER_ID,
    entries,
    entry,
    meta,
)
from tests.unit.storage.model import ModelledStorage

MAX_STEPS = 400


def _new_cluster(pair: ModelledStorage) -> None:
    pair.open()
    pair.set_cluster(CLUSTER_ID)
    pair.append([entry(1)])
    pair.sync()


def writing(pair: ModelledStorage) -> None:
    """Votes, batches, overwritten conflicts and several segments."""
    _new_cluster(pair)
    pair.save_hard_state(HardState(1, "n1"))
    pair.append(entries(2, 4))
    pair.sync()
    pair.append(entries(5, 6))
    pair.append(entries(7, 12))
    pair.sync()
    pair.save_hard_state(HardState(2, ""))
    pair.append(entries(9, 10, term=2))
    pair.sync()
    pair.append(entries(11, 20, term=2))
    pair.sync()
    pair.append(entries(15, 16, term=3))
    pair.append(entries(16, 18, term=4))
    pair.sync()
    pair.close()


def compacting(pair: ModelledStorage) -> None:
    """Two snapshots, each followed by a compaction and more writes."""
    _new_cluster(pair)
    pair.append(entries(2, 10))
    pair.sync()
    pair.append(entries(11, 20))
    pair.sync()
    pair.take_snapshot(meta(15))
    pair.compact(12)
    pair.append(entries(21, 30))
    pair.sync()
    pair.take_snapshot(meta(28))
    pair.compact(28)
    pair.append(entries(31, 33))
    pair.sync()
    pair.sync()
    pair.close()


def dropping(pair: ModelledStorage) -> None:
    """A compaction that removes many segments, one at a time."""
    _new_cluster(pair)
    for first in range(2, 50, 8):
        pair.append(entries(first, first + 7))
        pair.sync()
    pair.take_snapshot(meta(49))
    pair.compact(49)
    for _ in range(8):
        pair.sync()


def dropping_replaced(pair: ModelledStorage) -> None:
    """A compaction of segments whose entries were replaced by a record that is not synced yet."""
    _new_cluster(pair)
    for first in range(2, 26, 8):
        pair.append(entries(first, first + 7))
        pair.sync()
    pair.take_snapshot(meta(3))
    pair.append(entries(4, 5, term=2))
    pair.compact(3)
    for index in range(6, 9):
        pair.append([entry(index, 2)])
        pair.sync()


def snapshot_before_sync(pair: ModelledStorage) -> None:
    """A snapshot of an entry that is committed, but not synced on this disk yet."""
    _new_cluster(pair)
    pair.append(entries(2, 9))
    pair.take_snapshot(meta(8))
    pair.append(entries(10, 12))
    pair.sync()


def installing(pair: ModelledStorage) -> None:
    """Install a snapshot ahead of the log, one in its middle, one that contradicts it, and an old one."""
    _new_cluster(pair)
    pair.append(entries(2, 12))
    pair.sync()
    pair.install(meta(20))
    pair.append(entries(21, 30))
    pair.sync()
    pair.install(meta(25))
    pair.append(entries(31, 32))
    pair.sync()
    pair.install(meta(22))
    pair.install(meta(28, term=2))
    pair.append(entries(29, 33, term=2))
    pair.sync()
    pair.compact(28)
    pair.append(entries(34, 36, term=2))
    pair.sync()
    pair.close()


SCRIPTS = [writing, compacting, dropping, dropping_replaced, snapshot_before_sync, installing]
