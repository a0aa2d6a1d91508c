"""Bugs in writing, syncing and recovering files."""

from __future__ import annotations

from minicloud.node.disk_trouble import DiskTrouble
from minicloud.node.driver import Driver
from minicloud.raft.entries import EntryKind
from minicloud.storage import folder, small_files
from minicloud.storage.errors import DiskUnavailable
from minicloud.storage.fs import atomic_files
from minicloud.storage.storage import Storage
from minicloud.storage.wal import log, log_reader, segment
from minicloud.storage.wal.log import Log
from tests.sim.planted.patcher import Patcher, bug


@bug("The log is not synced.")
def log_not_synced(patcher: Patcher) -> None:
    def sync(self):
        self._synced = self._segments[-1].size

    patcher.set(Log, "sync", sync)


@bug("The log is synced only sometimes.")
def log_synced_now_and_then(patcher: Patcher) -> None:
    original = Log.sync
    patcher.set(Log, "sync", lambda self: original(self) if self.next_index % 3 else None)


@bug("A file is renamed before it was synced.")
def whole_files_not_synced(patcher: Patcher) -> None:
    def replace_atomically(files, path, data, *, insist=True):
        file = files.create(path + ".tmp")
        file.write(data)
        file.close()
        atomic_files.publish(files, path)

    patcher.set(small_files, "replace_atomically", replace_atomically)


@bug("The folder is not synced after a new segment was renamed.")
def segment_name_not_synced(patcher: Patcher) -> None:
    patcher.set(log, "publish", lambda files, path: files.rename(path + ".tmp", path))


@bug("The folder is not synced after the file with term and vote was renamed.")
def hard_state_name_not_synced(patcher: Patcher) -> None:
    def replace_atomically(files, path, data, *, insist=True):
        atomic_files.prepare(files, path, data)
        files.rename(path + ".tmp", path)

    patcher.set(small_files, "replace_atomically", replace_atomically)


@bug("A failed sync of the log is repeated, and the second one counts.")
def failed_sync_is_tried_again(patcher: Patcher) -> None:
    original = Log.sync

    def sync(self):
        try:
            original(self)
        except OSError:
            original(self)

    patcher.set(Log, "sync", sync)


@bug("A failed sync of the log is ignored.")
def failed_sync_is_ignored(patcher: Patcher) -> None:
    original = Log.sync

    def sync(self):
        try:
            original(self)
        except OSError:
            self._synced = self._segments[-1].size

    patcher.set(Log, "sync", sync)


@bug("Entries that did not fit on the full disk count as written.")
def full_disk_is_ignored(patcher: Patcher) -> None:
    original = Driver._append

    def append(driver, ready):
        try:
            original(driver, ready)
        except DiskUnavailable:
            driver.storage.sync()

    patcher.set(Driver, "_append", append)


@bug("A node whose disk was full never tries again.")
def full_disk_never_recovers(patcher: Patcher) -> None:
    patcher.set(DiskTrouble, "_try_again", lambda trouble: None)


@bug("After a restart, data that was never synced counts as synced.")
def unsynced_records_count_as_synced(patcher: Patcher) -> None:
    def go_on(self, content):
        self._open(self._segments[-1])
        self._discard(content.obsolete_paths)

    patcher.set(Log, "resume", go_on)


@bug("Damage in the log counts as a torn write.")
def damage_counts_as_a_torn_tail(patcher: Patcher) -> None:
    def read_newest_segment(files, number, header, start):
        content = segment.SegmentContent(end=start, proven=start)
        data = segment.read_all(files, segment.segment_path(number))
        bad = segment._read_records(memoryview(data), number, content)
        content.proven = min(content.proven, content.end)
        content.torn = bad.reason if bad is not None else ""
        return content

    patcher.set(log_reader, "read_newest_segment", read_newest_segment)


@bug("Segments are removed before a snapshot covers them.")
def segments_removed_too_early(patcher: Patcher) -> None:
    original = Log.compact
    patcher.set(Log, "compact", lambda self, through_index: original(self, self.next_index))


@bug("A truncation of the log does not get to the disk.")
def truncation_not_on_disk(patcher: Patcher) -> None:
    original = Storage.append

    def append(storage, entries, encoded=b""):
        original(storage, [entry for entry in entries if entry.index >= storage._log.next_index])

    patcher.set(Storage, "append", append)


@bug("A starting node overlooks the last entry of its log.", needs_kind="blackout")
def restart_drops_an_entry(patcher: Patcher) -> None:
    original = folder.FoundFolder.entries.fget

    def entries(found):
        read = original(found)
        covered_index = 0 if found.snapshot is None else found.snapshot.meta.index
        is_write = read and read[-1].kind is EntryKind.COMMAND and read[-1].index > covered_index
        return read[:-1] if is_write else read

    patcher.set(folder.FoundFolder, "entries", property(entries))
