"""``backup`` and ``restore``."""

import hashlib
import io
import json
import os
import shutil
import stat
import subprocess
import sys
from pathlib import Path
from typing import Any

import pytest

from minicloud.cli.formats.files import open_output
from minicloud.client.requests import PIECE_BYTES
from tests.support.scripted_servers import NO_LEADER, Network, document, problem, raw, silence
from tests.unit.cli.in_process import SERVER, Cloudctl, RecordingTerminal, answer, pipe_in
from tests.unit.cli.real_routes import simulated_cluster

LINES = (
    b'{"format":"minicloud-backup","version":1,"cluster_id":"c","revision":7,"keys":2,"time":"2026-01-31T12:00:00Z"}\n'
    b'{"key":"a","value":"1"}\n{"key":"b","value":"%b"}\n' % (b"2" * 3 * PIECE_BYTES)
)
BACKUP = LINES + b'{"keys":2,"sha256":"%b"}\n' % hashlib.sha256(LINES).hexdigest().encode()
DAMAGED = BACKUP.replace(b'"1"', b'"3"')
COUNT = document({"count": 2})
RESTORED = document({"restored": 2, "revision": 9})


def broken(request: Any) -> int:
    """Send half of a backup, and close the connection."""
    request.write(BACKUP[:150])
    request.transport.loseConnection()
    return silence(request)


@pytest.fixture
def file(tmp_path: Path) -> Path:
    path = tmp_path / "backup.ndjson"
    path.write_bytes(BACKUP)
    return path


@pytest.mark.parametrize(("name", "is_refused"), [("Mon.ndjson.age", True), ("MON.AGE", True), ("storage", False)])
def test_a_name_that_suggests_encryption_is_refused(
    network: Network, cloudctl: Cloudctl, tmp_path: Path, name: str, is_refused: bool
) -> None:
    network.serve(SERVER, COUNT, raw(200, BACKUP))
    (tmp_path / name).write_bytes(b"encrypted")
    done = cloudctl("backup", str(tmp_path / name))
    assert (done.status, (tmp_path / name).read_bytes()) == ((2, b"encrypted") if is_refused else (0, BACKUP))
    assert ("does not encrypt" in done.err) == is_refused


@pytest.mark.skipif(sys.platform == "win32", reason="symbolic links need a privilege")
@pytest.mark.parametrize("command", [("backup",), ("export", "--to")])
@pytest.mark.parametrize("name", ["Mon.age", "latest"])
def test_no_command_replaces_an_encrypted_backup(
    cloudctl: Cloudctl, tmp_path: Path, command: tuple[str, ...], name: str
) -> None:
    encrypted = tmp_path / "Mon.age"
    encrypted.write_bytes(b"encrypted")
    (tmp_path / "latest").symlink_to(encrypted)
    done = cloudctl(*command, str(tmp_path / name))
    assert (done.status, encrypted.read_bytes()) == (2, b"encrypted")
    assert "does not encrypt" in done.err


def test_a_backup_replaces_the_file_only_when_it_is_complete(network: Network, cloudctl: Cloudctl, file: Path) -> None:
    network.serve(SERVER, COUNT, broken, COUNT, raw(200, DAMAGED), COUNT, raw(200, BACKUP))
    file.write_bytes(b"older")
    assert cloudctl("backup", str(file)).status == 5
    damaged = cloudctl("backup", str(file))
    assert (damaged.status, damaged.out) == (1, b"")
    assert "is damaged at line 4: the checksum does not match" in damaged.err
    assert file.read_bytes() == b"older"
    done = cloudctl("backup", str(file))
    assert (done.status, done.out, done.err) == (0, b"", "2 keys saved\n")
    assert file.read_bytes() == BACKUP
    assert list(file.parent.iterdir()) == [file]
    if sys.platform != "win32":
        assert stat.S_IMODE(file.stat().st_mode) == 0o600, "values may be secret"


def test_two_backups_to_one_file_at_the_same_time_are_both_complete(tmp_path: Path) -> None:
    """For example, if the nightly backup takes longer than a day."""
    file = tmp_path / "backup.ndjson"
    with open_output(str(file)) as slow:
        with open_output(str(file)) as quick:
            quick.write(BACKUP)
            slow.write(b"not yet")
            slow.flush()
        assert file.read_bytes() == BACKUP
        slow.write(b" complete")
    assert file.read_bytes() == b"not yet complete"
    assert list(tmp_path.iterdir()) == [file]


@pytest.mark.skipif(sys.platform == "win32", reason="Windows cannot sync a folder")
def test_a_backup_is_synced_and_then_its_name(
    network: Network, cloudctl: Cloudctl, file: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    network.serve(SERVER, COUNT, raw(200, BACKUP))
    file.write_bytes(b"older")
    synced = []
    monkeypatch.setattr(os, "fsync", lambda descriptor: synced.append((os.fstat(descriptor).st_ino, file.read_bytes())))
    assert cloudctl("backup", str(file)).status == 0
    assert synced == [(file.stat().st_ino, b"older"), (file.parent.stat().st_ino, BACKUP)]


def test_backup_writes_nothing_but_the_backup_to_stdout(network: Network, cloudctl: Cloudctl) -> None:
    network.serve(SERVER, COUNT, raw(200, BACKUP))
    assert cloudctl("backup", "-").out == BACKUP


def test_a_stale_backup_needs_no_quorum(network: Network, cloudctl: Cloudctl, file: Path) -> None:
    contact = {"minicloud_last_contact_ms": "60000"}
    network.serve(SERVER, raw(200, b'{"count": 2}', **contact), raw(200, BACKUP, **contact))
    done = cloudctl("backup", "--stale", str(file))
    assert (done.status, done.err) == (0, "2 keys saved\n")
    assert ["stale" in seen.uri for seen in network.seen] == [True, True]


def test_a_backup_from_a_node_that_has_restarted_alone_warns_and_replaces_no_file(
    network: Network, cloudctl: Cloudctl, file: Path
) -> None:
    network.serve(SERVER, COUNT, raw(200, BACKUP), COUNT, raw(200, BACKUP))
    file.write_bytes(b"of last night")
    refused = cloudctl("backup", "--stale", str(file))
    assert (refused.status, file.read_bytes(), list(file.parent.iterdir())) == (1, b"of last night", [file])
    assert "choose a new name" in refused.err
    done = cloudctl("backup", "--stale", str(file.with_name("new")))
    assert (done.status, file.with_name("new").read_bytes()) == (0, BACKUP)
    assert "Warning: Keys may be missing" in done.err


def test_a_restarted_node_without_a_snapshot_has_nothing_to_back_up(
    network: Network, cloudctl: Cloudctl, tmp_path: Path
) -> None:
    start = b'{"format":"minicloud-backup","version":1,"cluster_id":"c","revision":0,"keys":0}\n'
    network.serve(SERVER, document({"count": 0}), raw(200, start, minicloud_revision="0"))
    done = cloudctl("backup", "--stale", str(tmp_path / "new"))
    assert (done.status, (tmp_path / "new").exists()) == (5, False)
    assert "has not heard from a leader" in done.err


def test_a_file_that_a_scanner_holds_is_replaced_a_moment_later(file: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    refusals = [PermissionError(), PermissionError()]
    replace = os.replace

    def replace_unless_held(source: str, target: str) -> None:
        if refusals:
            raise refusals.pop()
        replace(source, target)

    monkeypatch.setattr(os, "replace", replace_unless_held)
    with open_output(str(file)) as stream:
        stream.write(b"new")
    assert (file.read_bytes(), list(file.parent.iterdir())) == (b"new", [file])


def test_a_restore_sends_the_whole_file(network: Network, cloudctl: Cloudctl, file: Path) -> None:
    network.serve(SERVER, RESTORED, RESTORED)
    assert cloudctl("restore", "--yes", str(file)).out == b"2 keys restored, revision 9\n"
    assert cloudctl("restore", "--yes", str(file), "-o", "json").out == b'{"restored": 2, "revision": 9}\n'
    assert [seen.body for seen in network.seen] == [BACKUP] * 2
    assert network.seen[0].headers["content-type"] == "application/x-ndjson"


@pytest.mark.parametrize(
    ("response", "warning"),
    [
        ({"revision": 9}, ""),
        ({"revision": 9, "warning": "Not raised."}, "Warning: Not raised."),
    ],
)
def test_a_restore_shows_the_warning_of_the_node(
    network: Network, cloudctl: Cloudctl, file: Path, response: dict[str, object], warning: str
) -> None:
    network.serve(SERVER, document({"restored": 2, **response}))
    done = cloudctl("restore", "--yes", str(file))
    assert (done.status, bool(done.err)) == (0, bool(warning))
    assert done.err.startswith(warning)


def test_a_restore_is_sent_again_until_a_node_has_carried_it_out(
    network: Network, cloudctl: Cloudctl, file: Path
) -> None:
    network.serve(SERVER, NO_LEADER, problem(504, "outcome_unknown"), RESTORED)
    assert cloudctl("restore", "--yes", str(file)).status == 0
    assert [seen.body for seen in network.seen] == [BACKUP] * 3


@pytest.mark.parametrize("content", [b"", BACKUP[:-10], DAMAGED, b"nonsense"])
def test_nothing_of_a_damaged_file_is_sent(network: Network, cloudctl: Cloudctl, file: Path, content: bytes) -> None:
    file.write_bytes(content)
    done = cloudctl("restore", "--yes", str(file))
    assert (done.status, network.seen) == (1, [])
    assert f"{file} is damaged at line" in done.err


def test_an_export_is_not_restored(network: Network, cloudctl: Cloudctl, file: Path) -> None:
    file.write_bytes(b'{"key":"a","value":"1"}\n')
    assert cloudctl("restore", "--yes", str(file)).err == "Error: this is an export; use 'cloudctl import'\n"
    assert network.seen == []


@pytest.mark.medium
def test_a_restore_says_what_it_erases_and_whose_backup_it_is_and_asks(
    network: Network, cloudctl: Cloudctl, file: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    world = simulated_cluster(network, monkeypatch)
    world.put("kept", b"1")
    in_use = cloudctl("restore", str(file), "--yes")
    assert (in_use.status, "add --replace" in in_use.err, world.value("kept")) == (4, True, b"1")

    answer(monkeypatch, "")
    refused = cloudctl("restore", str(file), "--replace")
    assert (refused.status, world.value("kept")) == (1, b"1")
    assert "Warning: the backup is from another cluster. It is from c, and this is " in refused.err
    assert "The history of all keys is erased, so this cannot be undone." in refused.err
    assert SERVER in refused.err
    assert "The cluster has 1 key now." in refused.err
    assert "Replace all keys with the 2 keys in this backup from 2026-01-31T12:00:00Z? [y/N]" in refused.err
    assert refused.err.endswith("Nothing was changed.\n")

    cloudctl("backup", str(file))
    answer(monkeypatch, "y")
    done = cloudctl("restore", str(file), "--replace")
    assert done.status == 0
    assert "The backup is from this cluster." in done.err


def test_a_restore_reads_a_pipe_and_checks_it_first(
    network: Network, cloudctl: Cloudctl, monkeypatch: pytest.MonkeyPatch
) -> None:
    network.serve(SERVER, RESTORED)
    pipe_in(monkeypatch, DAMAGED)
    assert "stdin is damaged at line 4" in cloudctl("restore", "-", "--yes").err
    pipe_in(monkeypatch, BACKUP)
    assert cloudctl("restore", "-", "--yes").status == 0
    assert [seen.body for seen in network.seen] == [BACKUP]


def test_an_empty_pipe_is_not_called_a_damaged_backup(
    network: Network, cloudctl: Cloudctl, monkeypatch: pytest.MonkeyPatch
) -> None:
    pipe_in(monkeypatch, b"")
    refused = cloudctl("restore", "-", "--yes")
    assert refused.status == 1
    assert "stdin is empty" in refused.err and "damaged" not in refused.err
    assert network.seen == []


def test_a_restore_in_a_script_needs_the_option_yes_only_to_replace_keys(
    network: Network, cloudctl: Cloudctl, file: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("sys.stdin", io.StringIO("y\n"))
    done = cloudctl("restore", str(file), "--replace")
    assert (done.status, network.seen) == (2, [])
    assert "--yes" in done.err
    network.serve(SERVER, RESTORED)
    assert cloudctl("restore", str(file)).status == 0


def test_progress_is_shown_on_a_terminal(
    network: Network, cloudctl: Cloudctl, file: Path, terminal: RecordingTerminal, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("sys.stderr", terminal)
    network.serve(SERVER, RESTORED, COUNT, raw(200, BACKUP))
    assert cloudctl("restore", "--yes", str(file)).status == 0
    assert cloudctl("backup", str(file)).status == 0
    for what in ("checking", "restoring", "backing up"):
        assert what in terminal.getvalue()


@pytest.mark.parametrize("command", ["restore --yes", "import", "apply --only a/"])
@pytest.mark.parametrize(
    "encrypted",
    [
        b"age-encryption.org/v1\n-> X25519 YWJj\n--- ZGVm\n\0\xff",
        b"-----BEGIN AGE ENCRYPTED FILE-----\nYWJj\n",
        "-----BEGIN AGE ENCRYPTED FILE-----\r\nYWJj\r\n".encode("utf-16"),
    ],
    ids=["binary", "armored", "saved by PowerShell"],
)
def test_an_encrypted_file_is_not_called_damaged(
    network: Network, cloudctl: Cloudctl, monkeypatch: pytest.MonkeyPatch, file: Path, command: str, encrypted: bytes
) -> None:
    file.write_bytes(encrypted)
    pipe_in(monkeypatch, encrypted)
    for name in (str(file), "-"):
        refused = cloudctl(*command.split(), name)
        assert refused.status == 1
        assert "is encrypted with age" in refused.err and "age --decrypt" in refused.err
    assert network.seen == []


def test_a_restore_asks_even_if_the_keys_cannot_be_counted(
    network: Network, cloudctl: Cloudctl, file: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    network.serve(SERVER, problem(403, "forbidden"), problem(403, "forbidden"), RESTORED)
    answer(monkeypatch, "y")
    done = cloudctl("restore", str(file), "--replace")
    assert done.status == 0
    assert "It is not known how many keys" in done.err


@pytest.mark.parametrize("line_end", [b"\n", b"\r\n"])
def test_damage_on_stdin_is_blamed_on_the_pipe_and_not_on_how_the_file_was_saved(
    cloudctl: Cloudctl, monkeypatch: pytest.MonkeyPatch, line_end: bytes
) -> None:
    pipe_in(monkeypatch, DAMAGED.replace(b"\n", line_end))
    refused = cloudctl("restore", "-", "--yes")
    assert "The pipe may have changed" in refused.err
    assert "cloudctl backup" not in refused.err


def test_verify_describes_a_backup_and_contacts_no_cluster(network: Network, cloudctl: Cloudctl, file: Path) -> None:
    network.serve(SERVER, RESTORED)
    done = cloudctl("restore", str(file), "--verify", "--yes")
    assert done.out == b"The backup is intact: 2 keys and 0 tokens, made at 2026-01-31T12:00:00Z from cluster c\n"
    described = json.loads(cloudctl("restore", str(file), "--verify", "-o", "json").out)
    assert described == {"time": "2026-01-31T12:00:00Z", "cluster_id": "c", "revision": 7, "keys": 2, "tokens": 0}
    assert cloudctl("restore", str(file), "--verify", "--all").status == 1
    file.write_bytes(DAMAGED)
    refused = cloudctl("restore", str(file), "--verify")
    assert (done.status, refused.status, refused.out, network.seen) == (0, 1, b"", [])


def test_verify_works_when_the_client_folder_is_lost(
    cloudctl: Cloudctl, file: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("MINICLOUD_CLIENT", str(file.parent / "lost"))
    assert json.loads(cloudctl("-o", "json", "restore", str(file), "--verify").out)["keys"] == 2
    refused = cloudctl("restore", str(file), "--yes")
    assert refused.status == 2
    assert "expected the directory 'client'" in refused.err


@pytest.fixture
def encrypted_file(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """A backup for ``right.key``, with a name that a shell or a parser of options would misread."""
    if shutil.which("age") is None:
        pytest.skip("age is not installed")
    monkeypatch.chdir(tmp_path)
    for key in ("right.key", "wrong.key"):
        subprocess.run(["age-keygen", "-o", key], capture_output=True, check=True)
    path = Path("-my $backup; é.age")
    path.write_bytes(subprocess.check_output(["age", "--encrypt", "--identity", "right.key"], input=BACKUP))
    return path


def test_an_encrypted_backup_is_verified_and_restored(
    network: Network, cloudctl: Cloudctl, encrypted_file: Path
) -> None:
    network.serve(SERVER, RESTORED)
    arguments = ("--identity", "right.key", "--", str(encrypted_file))
    assert b"2 keys" in cloudctl("restore", "--verify", *arguments).out
    assert cloudctl("restore", *arguments).status == 0
    assert [seen.body for seen in network.seen] == [BACKUP]


@pytest.mark.parametrize(("key", "end"), [("wrong.key", None), ("missing.key", None), ("", None), ("right.key", -9)])
def test_nothing_is_sent_if_age_fails(
    network: Network, cloudctl: Cloudctl, encrypted_file: Path, key: str, end: int | None
) -> None:
    network.serve(SERVER, RESTORED)
    encrypted_file.write_bytes(encrypted_file.read_bytes()[:end])
    refused = cloudctl("restore", "--yes", "--identity", key, "--", str(encrypted_file))
    assert (refused.status, network.seen) == (1, [])
    assert "age: error" in refused.err
    assert refused.err.endswith(f"age could not decrypt {encrypted_file}. Nothing was sent.\n")


def test_a_restore_says_that_age_is_missing(cloudctl: Cloudctl, file: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("PATH", str(file.parent))
    refused = cloudctl("restore", str(file), "--identity", "backup.key", "--yes")
    assert refused.status == 1
    assert "age, which is not on the PATH" in refused.err
