"""A new cluster can begin with the keys of a backup."""

import hashlib
import time
from contextlib import suppress
from pathlib import Path
from random import Random

import pytest
from attrs import evolve

from minicloud.kv.records import Record
from minicloud.kv.revisions import REVISION_GAP, first_revision
from minicloud.kv.watch.buffer import Position
from minicloud.raft.configuration import Configuration, Member
from minicloud.raft.entries import Entry, EntryKind
from minicloud.wire.handshake import FORMAT
from tests.support.memory_files import MachineStopped
from tests.support.saved_files import powershell
from tests.unit.clustering.startup import ADDED, FIRST_ENTRY, LISTS_US, B, bootstrapping

KEYS = 2001


@pytest.fixture
def revision() -> int:
    """The revision of the backup."""
    return 70


@pytest.fixture
def backup(tmp_path, revision) -> Path:
    """A backup with more keys than fit into one piece of a snapshot."""
    keys = [b'{"key":"%04d","value":"v"}\n' % number for number in range(KEYS - 1)]
    start = b'{"format":"minicloud-backup","version":1,"cluster_id":"old","revision":%d,"keys":%d}\n' % (revision, KEYS)
    lines = [start, b'{"key":"+","value":"v","expires_in":"5s"}\n', *keys]
    path = tmp_path / "backup.ndjson"
    checksum = hashlib.sha256(b"".join(lines)).hexdigest()
    path.write_bytes(b"".join(lines) + b'{"keys":%d,"sha256":"%b"}\n' % (KEYS, checksum.encode()))
    return path


def test_the_cluster_has_the_keys_and_starts_above_the_revision_of_the_backup(backup) -> None:
    startup = bootstrapping(bootstrap_from=backup).start()
    startup.advance(2)
    assert startup.storage.identity.cluster_id == "a-cluster"
    assert len(startup.node.store) == KEYS
    first = startup.node.store.get("0000").revision
    assert first >= 70 + REVISION_GAP
    assert startup.node.store.get("0000") == Record(b"v", first, first, 1)
    assert startup.put().revision > first
    startup.advance(5)
    assert startup.node.store.get("+") is None, "it has expired"
    again = bootstrapping(files=startup.files.crash(Random(1)), bootstrap_from=backup).start()
    again.advance(2)
    assert len(again.node.store) == KEYS, "the backup is not read again"
    assert again.node.store.get("k").value == b"v"


@pytest.mark.parametrize("code_page", ["utf-8", "cp437"])
def test_a_backup_that_powershell_has_saved_is_read(backup, code_page) -> None:
    text = (
        '{"format":"minicloud-backup","version":1,"cluster_id":"old","revision":7,"keys":1}\n{"key":"é","value":"ß"}\n'
    )
    backup.write_bytes(
        powershell(text + f'{{"keys":1,"sha256":"{hashlib.sha256(text.encode()).hexdigest()}"}}\n', code_page)
    )
    startup = bootstrapping(bootstrap_from=backup).start()
    startup.advance(2)
    assert startup.node.store.get("é").value == "ß".encode()
    assert startup.node.store.history.rules == [], "its users expect a deleted value to be gone"


@pytest.mark.thorough(but_first=1)
@pytest.mark.parametrize("revision", [70, first_revision(70, time.time() - 60)], ids=["old", "a minute old"])
def test_clients_notice_that_writes_of_another_cluster_with_this_backup_are_lost(backup, revision) -> None:
    """It is the cluster of the backup, or a first attempt to replace it. Otherwise, a lock of it could be valid."""
    lost = [revision + 1_000_000]
    for _attempt in range(2):
        startup = bootstrapping(bootstrap_from=backup).start()
        startup.advance(2)
        new = startup.put().revision
        assert new > max(lost)
        assert not any(startup.node.watch_buffer.covers(Position(each)) for each in lost), "a watcher gets a 410"
        lost.append(new)


@pytest.mark.thorough
def test_after_a_crash_at_any_step_the_next_start_finishes_the_work(backup) -> None:
    for last_step in range(100):
        startup = bootstrapping(bootstrap_from=backup).open()
        startup.stop_after(last_step)
        startup.lifecycle.start(startup.links)
        with suppress(MachineStopped):
            startup.advance(1)
        again = bootstrapping(files=startup.files.crash(Random(last_step)), bootstrap_from=backup).start()
        again.advance(1)
        assert len(again.node.store) == KEYS
        assert again.put().created
        if startup.links.listens_on:
            return
    pytest.fail("the bootstrap never ended")


def test_the_log_of_a_cluster_that_the_node_was_leaving_does_not_hide_the_backup(backup) -> None:
    voters = (*FIRST_ENTRY.configuration.members, Member("node2", "10.0.0.2:9011", "10.0.0.2:9001"))
    crashed = bootstrapping().open()
    # A node that leaves clears its cluster id first, and its log afterwards.
    crashed.storage.append([Entry(1, 1, kind=EntryKind.CONFIGURATION, configuration=Configuration(voters, FORMAT))])
    crashed.storage.sync()
    startup = bootstrapping(files=crashed.files.kill(), bootstrap_from=backup).start()
    startup.advance(2)
    assert startup.storage.identity.cluster_id == "a-cluster"
    assert len(startup.node.store) == KEYS


def test_a_damaged_backup_creates_no_cluster(backup) -> None:
    backup.write_bytes(backup.read_bytes()[:-20])
    startup = bootstrapping(bootstrap_from=backup).start()
    startup.advance(2)
    assert "is damaged at line 2003" in str(startup.failures[0])
    assert startup.storage.identity.cluster_id == ""


def test_the_backup_is_ignored_if_there_is_a_cluster(backup, captured_log) -> None:
    startup = bootstrapping(bootstrap_from=backup)
    startup.others.status, startup.others.join = {B: LISTS_US}, {B: ADDED}
    startup.start().advance(5)
    assert startup.storage.identity.cluster_id == ""
    assert len(startup.node.store) == 0
    (line, *_) = captured_log("minicloud.identity.participation")
    assert "bootstrap_from is ignored: node node2 (http://b:2) is in cluster theirs" in line
    assert "stop all nodes of the existing one" in line


@pytest.mark.parametrize("has_first_entry", [False, True])
def test_a_founder_that_lost_its_disk_does_not_restore_the_backup_when_it_restarts_while_it_catches_up(
    backup, has_first_entry
) -> None:
    """Otherwise, it would be the only member of a second cluster with the same id, and acknowledge writes there."""
    startup = bootstrapping(bootstrap_from=backup)
    startup.others.status, startup.others.join = {B: LISTS_US}, {B: ADDED}
    startup.start().advance(2)
    assert startup.lifecycle.cluster_offered("theirs")
    if has_first_entry:
        (founder,) = FIRST_ENTRY.configuration.members
        founders = Configuration((evolve(founder, instance_id="its-previous-instance"),), FORMAT)
        startup.storage.append([Entry(1, 1, kind=EntryKind.CONFIGURATION, configuration=founders)])
        startup.storage.sync()
    again = bootstrapping(files=startup.files.kill(), bootstrap_from=backup)
    again.others.status = startup.others.status
    again.start().advance(5)
    assert len(again.node.store) == 0
    assert not again.node.status().is_leader
    assert again.links.listens_on
