"""Scenarios 21, 22, 37 and 38: a crash before every disk operation of Storage."""

from __future__ import annotations

from random import Random

import pytest

from minicloud.raft.entries import HardState
from tests.support.memory_files import MachineStopped, MemoryFiles
from tests.support.storage import (
    CLUSTER_ID,
    KeepNothing,
    append_synced,
    crash_before,
    entries,
    entry,
    every_outcome,
    meta,
    open_in_cluster,
    open_storage,
    run_until_crash,
)
from tests.unit.storage.model import Pair

SEEDS = range(4)
MAX_STEPS = 400


def _new_cluster(pair: Pair) -> None:
    pair.open()
    pair.set_cluster(CLUSTER_ID)
    pair.append([entry(1)])
    pair.sync()


def writing(pair: Pair) -> None:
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


def compacting(pair: Pair) -> None:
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


def dropping(pair: Pair) -> None:
    """A compaction that removes many segments, one at a time."""
    _new_cluster(pair)
    for first in range(2, 50, 8):
        pair.append(entries(first, first + 7))
        pair.sync()
    pair.take_snapshot(meta(49))
    pair.compact(49)
    for _ in range(8):
        pair.sync()


def snapshot_before_sync(pair: Pair) -> None:
    """A snapshot of an entry that is committed, but not synced on this disk yet."""
    _new_cluster(pair)
    pair.append(entries(2, 9))
    pair.take_snapshot(meta(8))
    pair.append(entries(10, 12))
    pair.sync()


def installing(pair: Pair) -> None:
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


SCRIPTS = [writing, compacting, dropping, snapshot_before_sync, installing]


@pytest.fixture
def steps(thorough):
    """The operations to crash before: every third one, or all of them in thorough tests."""
    return range(0, MAX_STEPS, 1 if thorough else 3)


@pytest.mark.parametrize("script", SCRIPTS)
def test_a_crash_leaves_the_old_state_or_the_new_one(script, steps):
    for step in steps:
        files = MemoryFiles()
        crash_before(files, step)
        pair = Pair(files)
        crashed = run_until_crash(lambda pair=pair: script(pair))
        for survivor in every_outcome(files, SEEDS):
            _assert_continues(pair, survivor)
        if not crashed:
            return
    pytest.fail("the script never ended")


def _assert_continues(pair: Pair, survivor: MemoryFiles) -> None:
    """Check that storage opens, and that a write survives a power loss."""
    successor = Pair(survivor)
    successor.allowed = pair.allowed
    successor.open()
    survivor = successor.files = survivor.crash(KeepNothing())
    successor.open()  # a recovered entry must survive the next power loss
    next_index = successor.model.now.next_index
    successor.append([entry(next_index, 9)])
    successor.sync()
    successor.files = survivor.crash(KeepNothing())
    successor.open()
    assert successor.model.now.at(next_index) == entry(next_index, 9)


@pytest.mark.thorough(but_first=1)
@pytest.mark.parametrize("script", SCRIPTS)
def test_a_crash_during_recovery_changes_nothing(script, steps):
    random = Random(7)
    seen = set()
    for step in steps:
        files = MemoryFiles()
        crash_before(files, step)
        pair = Pair(files)
        crashed = run_until_crash(lambda pair=pair: script(pair))
        for wreck in (files.kill(), files.crash(random)):
            if (wreck.fingerprint(), str(pair.allowed)) not in seen:
                seen.add((wreck.fingerprint(), str(pair.allowed)))
                _crash_while_opening(pair, wreck)
        if not crashed:
            return
    pytest.fail("the script never ended")


def _crash_while_opening(pair: Pair, wreck: MemoryFiles) -> None:
    opened = Pair(wreck.kill())
    opened.allowed = pair.allowed
    opened.open()
    for step in range(MAX_STEPS):
        files = wreck.kill()
        crash_before(files, step)
        again = Pair(files)
        again.allowed = opened.allowed
        try:
            again.open()
        except MachineStopped:
            for survivor in every_outcome(files, [step]):
                last = Pair(survivor)
                last.allowed = pair.allowed
                last.open()
        else:
            return
    pytest.fail("the storage never opened")


def test_a_segment_that_was_renamed_just_before_a_crash_survives_a_later_power_loss():
    """The process is killed after it renamed a new segment, but before it synced the folder. Its successor writes into that segment."""
    files = MemoryFiles()
    storage = open_in_cluster(files)
    append_synced(storage, [entry(1)])

    def before_step(operation, path):
        if (operation, path) == ("sync_dir", "log"):
            files.stop()

    files.before_step = before_step
    assert run_until_crash(lambda: append_synced(storage, entries(2, 50)))
    files = files.kill()
    storage = open_storage(files)
    last = storage.recovered.entries[-1].index + 1
    append_synced(storage, [entry(last)])
    assert open_storage(files.crash(KeepNothing())).recovered.entries[-1] == entry(last)
