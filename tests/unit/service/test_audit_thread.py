"""The audit log on a real disk."""

import json
import os
import shutil
import sys
import time
from pathlib import Path
from types import SimpleNamespace

import pytest

from minicloud.common.addresses import Address
from minicloud.config import Settings
from minicloud.service.audit_thread import AuditThread, note_run_without_audit_log
from minicloud.service.data_folder import with_data_folder

REACTOR = SimpleNamespace(seconds=time.monotonic, callFromThread=lambda *_: None)


def run(data_dir, *keys):
    """Start and stop a thread, which gets a read of each key."""
    thread = AuditThread(data_dir / "audit", "n1", None, data_dir, REACTOR)
    thread.start()
    for key in keys:
        thread.log.add_access({"action": "read", "key": key})
    thread.stop()
    return thread.log


def accesses(data_dir):
    texts = [text for file in sorted(data_dir.glob("audit/access*.jsonl")) for text in file.read_bytes().splitlines()]
    return [line for line in map(json.loads, texts) if line.get("action") not in ("start", "stop")]


def test_a_process_that_nobody_asks_writes_its_start_and_its_stop(tmp_path):
    thread = AuditThread(tmp_path, "n1", None, tmp_path, REACTOR, lambda: {"folder": "f1", "auth_reads": True})
    thread.start()
    thread.stop()
    start, stop = (
        json.loads(text) for file in sorted(tmp_path.glob("access*")) for text in file.read_bytes().splitlines()
    )
    assert {"action": "start", "node": "n1", "folder": "f1", "auth_reads": True}.items() <= start.items()
    assert (stop["by"], stop["action"]) == ("(node)", "stop")


def test_a_stop_writes_the_last_lines_into_private_files(tmp_path):
    run(tmp_path, "a")
    run(tmp_path, "b")
    assert [line["key"] for line in accesses(tmp_path)] == ["a", "b"]
    if sys.platform != "win32":
        assert [path for path in tmp_path.rglob("*") if path.stat().st_mode & 0o077] == []


@pytest.mark.skipif(sys.platform == "win32", reason="Windows has no setgid bit")
@pytest.mark.parametrize(("of_folder", "of_files"), [(0o2750, 0o640), (0o2710, 0o600), (0o755, 0o600)])
def test_only_a_readable_folder_with_the_setgid_bit_shares_its_files(tmp_path, monkeypatch, of_folder, of_files):
    monkeypatch.setattr("minicloud.audit.log.MAX_DEFAULT_BYTES", 2000)
    folder = tmp_path / "audit"
    folder.mkdir()
    os.chown(folder, -1, os.getegid())  # The bit needs one of the user's own groups.
    folder.chmod(of_folder)
    run(tmp_path, *"abcdef")
    assert list(folder.glob("access-*.jsonl"))
    assert {path.stat().st_mode & 0o777 for path in folder.iterdir()} == {of_files}


def test_one_gap_stands_for_the_reads_that_restarts_have_lost(tmp_path):
    (tmp_path / "audit").write_bytes(b"a file is in the way")
    assert run(tmp_path, "lost").problem
    assert run(tmp_path, "lost, too").problem
    (tmp_path / "audit").unlink()
    run(tmp_path, "a")
    run(tmp_path, "b")
    gap, *others = accesses(tmp_path)
    assert (gap["action"], [line["key"] for line in others]) == ("gap", ["a", "b"])
    assert gap["from"] <= gap["to"] <= others[0]["time"]


def test_one_gap_stands_for_the_runs_without_an_audit_log_between_two_with_one(tmp_path, monkeypatch):
    note_run_without_audit_log(tmp_path)
    run(tmp_path, "a")
    for time_s in (1_700_000_000, 1_700_000_100):
        with monkeypatch.context() as patch:
            patch.setattr(time, "time", lambda time_s=time_s: time_s)
            note_run_without_audit_log(tmp_path)
    run(tmp_path, "b")
    run(tmp_path, "c")
    assert [line.get("key") or line["from"] for line in accesses(tmp_path)] == ["a", "2023-11-14T22:13:20.000Z", *"bc"]


@pytest.mark.skipif(sys.platform == "win32", reason="Windows cannot delete a folder that is in use")
def test_a_deleted_audit_folder_comes_back_but_not_a_deleted_data_folder(tmp_path):
    data_dir = tmp_path / "data"
    log = AuditThread(data_dir / "audit", "n1", None, data_dir, REACTOR).log
    log.write_queued()
    shutil.rmtree(data_dir / "audit")
    log.add_access({"key": "a"})
    log.write_queued()
    assert [line["key"] for line in accesses(data_dir)] == ["a"]
    shutil.rmtree(data_dir)
    log.add_access({"key": "b"})
    log.write_queued()
    assert log.problem
    assert not data_dir.exists()


@pytest.mark.parametrize(("audit_dir", "expected"), [("data/audit", "local/audit"), ("data-audit", "data-audit")])
def test_an_audit_folder_follows_the_data_folder_out_of_a_synced_folder(audit_dir, expected):
    settings = Settings("n1", Address("127.0.0.1", 9001), data_dir=Path("data"), audit_dir=Path(audit_dir))
    assert with_data_folder(settings, Path("local")).audit_dir == Path(expected)
