"""``export`` and ``import``."""

import io
import os
import stat
import subprocess
import sys
from pathlib import Path
from typing import Any

import pytest

from minicloud.cli.commands import transfers
from tests.support.scripted_servers import NO_LEADER, Network, Responder, document, problem, raw, silence
from tests.support.world import RealWorld
from tests.unit.cli.in_process import SERVER, Cloudctl, RecordingTerminal, pipe_in

LINES = b'{"key":"a","value":"1"}\n{"key":"b","value":"2"}\n'
COUNT = document({"count": 2})


def broken(request: Any) -> int:
    """Send half of an export, and close the connection."""
    request.write(LINES[:30])
    request.transport.loseConnection()
    return silence(request)


def test_an_export_is_written_as_it_arrives(network: Network, cloudctl: Cloudctl) -> None:
    network.serve(SERVER, COUNT, raw(200, LINES))
    done = cloudctl("export", "a")
    assert (done.status, done.out, done.err) == (0, LINES, "")
    assert network.seen[1].headers["accept"] == "application/x-ndjson"
    assert network.seen[1].uri.startswith("/kv?prefix=a")


def test_an_incomplete_export_is_an_error(network: Network, cloudctl: Cloudctl) -> None:
    network.serve(SERVER, COUNT, broken)
    done = cloudctl("export")
    assert (done.status, done.out) == (5, LINES[:30])
    assert "the connection broke before the last key arrived" in done.err


def test_no_command_takes_an_export_that_broke_off_between_two_lines_for_complete(
    network: Network, cloudctl: Cloudctl, monkeypatch: pytest.MonkeyPatch
) -> None:
    def broken_after_a_line(request: Any) -> int:
        request.write(LINES.splitlines(keepends=True)[0])
        request.transport.loseConnection()
        return silence(request)

    network.serve(SERVER, COUNT, broken_after_a_line)
    pipe_in(monkeypatch, cloudctl("export").out)
    done = cloudctl("import", "-")
    assert (done.status, len(network.seen)) == (1, 2)
    assert "line 2" in done.err


@pytest.mark.skipif(sys.platform == "win32", reason="Windows has access lists instead")
def test_an_export_keeps_the_mode_and_the_owner_of_a_file_and_a_new_one_is_private(
    network: Network, cloudctl: Cloudctl, tmp_path: Path
) -> None:
    network.serve(SERVER, COUNT, raw(200, LINES), COUNT, raw(200, LINES))
    file = tmp_path / "keys.ndjson"
    cloudctl("export", "--to", str(file))
    assert stat.S_IMODE(file.stat().st_mode) == 0o600
    file.chmod(0o640)
    if os.getuid() == 0:
        os.chown(file, 4242, 4243)
    before = file.stat()
    assert cloudctl("export", "--to", str(file)).err == "2 keys saved\n"
    after = file.stat()
    assert after.st_ino != before.st_ino, "a reader never sees half of the file"
    assert (after.st_mode, after.st_uid, after.st_gid) == (before.st_mode, before.st_uid, before.st_gid)


@pytest.mark.parametrize(
    ("options", "exported"),
    [
        ((), b""),
        (("--format", "json"), b""),
        (("--format", "env"), b'{"key":"app/A","value":"1","expires_in":"3s"}\n'),
        (("--format", "env", "--as-variables"), b'{"key":"app/folder/","value":""}\n'),
    ],
)
def test_an_export_of_a_prefix_without_keys_writes_nothing(
    network: Network, cloudctl: Cloudctl, tmp_path: Path, options: tuple[str, ...], exported: bytes
) -> None:
    network.serve(SERVER, always=lambda request: (COUNT if b"count" in request.uri else raw(200, exported))(request))
    file = tmp_path / "settings"
    file.write_bytes(b"the last good ones")
    assert cloudctl("export", "app/", "--to", str(file), *options).status == 3
    assert [path.read_bytes() for path in tmp_path.iterdir()] == [b"the last good ones"]
    printed = cloudctl("export", "app/", "--require-keys", *options)
    assert (printed.status, printed.out) == (3, b"")
    assert cloudctl("export", "app/", "--allow-empty", "--require-keys", *options).status == 2
    assert cloudctl("export", "app/", "--allow-empty", "--to", str(file), *options).status == 0
    assert b"good" not in file.read_bytes()


def test_an_export_of_all_keys_needs_keys_only_on_request(cloudctl: Cloudctl, world: RealWorld) -> None:
    assert (cloudctl("export").status, cloudctl("export", "--require-keys").status) == (0, 3)


@pytest.mark.parametrize("words", [("",), ("", "--format", "env"), ("--format", "yaml"), ("shop/", "--all")])
def test_an_unset_prefix_exports_nothing(cloudctl: Cloudctl, world: RealWorld, words: tuple[str, ...]) -> None:
    world.put("secrets/password", b"hunter2")
    refused = cloudctl("export", *words)
    assert (refused.status, refused.out) == (2, b"") and "--all" in refused.err
    assert b"hunter2" in cloudctl("export", "--all", "--format", "yaml").out


@pytest.mark.medium(but_first=1)
@pytest.mark.parametrize(
    ("name", "options", "beginning"),
    [
        ("app.env", (), "host=db1"),
        (".env.local", ("--as-variables",), "HOST=db1"),
        ("APP.YML", (), "---\nhost: db1"),
        ("app.yaml.new", ("--format", "yaml"), "---\nhost: db1"),
        (".env.production.local", (), "host=db1"),
        (".env.yaml", (), "---\nhost: db1"),
        ("app.env.ndjson.1", (), '{"key":"app/host"'),
        ("app.2027-01-08", (), '{"key":"app/host"'),
        (".env.jsonl", (), '{"key":"app/host"'),
        ("json", (), '{"key":"app/host"'),
        ("app.yaml", ("--format", "env"), "host=db1"),
        ("app.json", ("--format", "json"), '{\n  "host": "db1"'),
        ("app.json", ("--format", "ndjson"), '{"key":"app/host"'),
    ],
)
def test_a_file_gets_the_format_of_the_option_or_else_of_its_name(
    cloudctl: Cloudctl, world: RealWorld, tmp_path: Path, name: str, options: tuple[str, ...], beginning: str
) -> None:
    world.put("app/host", b"db1")
    done = cloudctl("export", "app/", "--to", str(tmp_path / name), *options)
    assert (done.status, done.err) == (0, "1 key saved\n")
    assert (tmp_path / name).read_text().startswith(beginning)


@pytest.mark.parametrize(
    ("name", "advice"),
    [
        ("app.json", ["--format json", "--format ndjson"]),
        ("app.env.2027-01-08", ["--format env", "--format ndjson"]),
        ("APP.YML.new", ["--format yaml", "--format ndjson"]),
        (".env.yaml.1", ["--format yaml", "--format ndjson"]),
        ("app.toml", ["cannot write .toml"]),
        ("keys.ndjson.gz", ["cannot write .gz"]),
        ("everything.env", ["--all"]),
    ],
)
def test_a_file_stays_if_its_name_does_not_settle_what_to_write(
    cloudctl: Cloudctl, tmp_path: Path, name: str, advice: list[str]
) -> None:
    (tmp_path / name).write_text("old")
    refused = cloudctl("export", "--to", str(tmp_path / name))
    assert (refused.status, (tmp_path / name).read_text()) == (2, "old")
    assert all(part in refused.err for part in advice)


def test_an_export_to_a_file_appears_only_when_it_is_complete(
    network: Network, cloudctl: Cloudctl, tmp_path: Path
) -> None:
    network.serve(SERVER, COUNT, broken, COUNT, raw(200, LINES))
    file = tmp_path / "keys.ndjson"
    assert cloudctl("export", "--to", str(file)).status == 5
    assert list(tmp_path.iterdir()) == []
    done = cloudctl("export", "--to", str(file))
    assert (done.out, done.err) == (b"", "2 keys saved\n")
    assert [path.read_bytes() for path in tmp_path.iterdir()] == [LINES]
    assert cloudctl("export", "--to", str(tmp_path / "missing" / "file")).status == 2


@pytest.mark.skipif(sys.platform == "win32", reason="Windows has no such pipes")
def test_a_pipe_or_a_link_is_written_and_not_replaced(network: Network, cloudctl: Cloudctl, tmp_path: Path) -> None:
    """Otherwise, "cloudctl backup /dev/stdout | gzip" of root would replace /dev/stdout by a file, and gzip would get nothing."""
    network.serve(SERVER, COUNT, raw(200, LINES), COUNT, raw(200, LINES), COUNT)
    link, pipe = tmp_path / "link", tmp_path / "pipe"
    link.symlink_to(tmp_path / "file")
    assert cloudctl("export", "--to", str(link)).status == 0
    assert (link.is_symlink(), link.read_bytes()) == (True, LINES)
    os.mkfifo(pipe)
    with open(os.open(pipe, os.O_RDWR), "rb", buffering=0) as reader:
        assert cloudctl("export", "--to", str(pipe)).status == 0
        assert pipe.is_fifo()
        assert reader.read(len(LINES)) == LINES
    assert cloudctl("export", "--to", str(tmp_path)).status == 2


@pytest.mark.thorough
@pytest.mark.skipif(sys.platform == "win32", reason="needs /dev/stdout")
def test_a_file_that_stdout_is_appended_to_keeps_its_lines(tmp_path: Path) -> None:
    file = tmp_path / "all.ndjson"
    file.write_bytes(b"old\n")
    program = (
        "from minicloud.cli.formats.files import open_output\n"
        "with open_output('/dev/stdout') as stream: stream.write(b'new')"
    )
    with file.open("ab") as appended:
        subprocess.run([sys.executable, "-c", program], stdout=appended, check=True)
    assert file.read_bytes() == b"old\nnew"


@pytest.mark.parametrize("name", ["", "missing/", "keys.ndjson/"])
@pytest.mark.parametrize("command", [("export", "--to"), ("backup",)])
def test_a_path_without_the_name_of_a_file_is_refused(
    cloudctl: Cloudctl, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, command: tuple[str, ...], name: str
) -> None:
    monkeypatch.chdir(tmp_path)
    Path("keys.ndjson").write_bytes(b"old")
    done = cloudctl(*command, name)
    assert done.status == 2
    assert "expected the name of a file" in done.err
    assert [path.read_bytes() for path in tmp_path.iterdir()] == [b"old"]


@pytest.fixture
def file(tmp_path: Path) -> str:
    (tmp_path / "keys.ndjson").write_bytes(LINES * 2)
    return str(tmp_path / "keys.ndjson")


@pytest.fixture(autouse=True)
def _small_chunks(monkeypatch: pytest.MonkeyPatch) -> None:
    """Send two lines with each request."""
    monkeypatch.setattr(transfers, "CHUNK_BYTES", len(LINES) - 1)


def written(count: int) -> Responder:
    return document({"written": count, "revision": 7})


def test_an_import_sends_whole_lines_in_several_requests(network: Network, cloudctl: Cloudctl, file: str) -> None:
    network.serve(SERVER, written(2), written(2))
    done = cloudctl("import", "--overwrite", file)
    assert (done.status, done.out, done.err) == (0, b"4 keys written\n", "")
    assert [seen.body for seen in network.seen] == [LINES, LINES]


def test_an_import_reads_stdin(network: Network, cloudctl: Cloudctl, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("sys.stdin", io.TextIOWrapper(io.BytesIO(LINES.rstrip())))
    network.serve(SERVER, written(2))
    assert cloudctl("import", "--overwrite", "-", "-o", "json").out == b'{"written": 2}\n'
    assert network.seen[0].body == LINES


def test_a_part_of_an_import_is_sent_again_until_a_node_has_written_it(
    network: Network, cloudctl: Cloudctl, file: str
) -> None:
    network.serve(SERVER, written(2), NO_LEADER, problem(504, "outcome_unknown"), written(2))
    assert cloudctl("import", "--overwrite", file).out == b"4 keys written\n"
    assert [seen.body for seen in network.seen] == [LINES] * 4
    first, *attempts = (seen.headers["idempotency-key"] for seen in network.seen)
    assert len(set(attempts)) == 1 and first not in attempts, "a node must recognise a retry, and only a retry"


@pytest.mark.parametrize(("parts", "status"), [(0, 5), (1, 6)])
def test_an_import_exits_as_unavailable_only_if_it_has_written_nothing(
    network: Network, cloudctl: Cloudctl, file: str, parts: int, status: int
) -> None:
    network.serve(SERVER, *[written(2)] * parts, always=NO_LEADER)
    assert cloudctl("import", "--overwrite", file, "--timeout", "1s").status == status


def test_the_error_for_an_invalid_line_has_its_number_in_the_file(
    network: Network, cloudctl: Cloudctl, file: str
) -> None:
    network.serve(SERVER, written(2), problem(400, "bad_line", "no key", line=2, written=1))
    done = cloudctl("import", "--overwrite", file)
    assert (done.status, done.out) == (1, b"")
    assert done.err == "Keys written before this error: at least 3.\ncloudctl: Line 4: no key\n"


def test_an_import_stops_when_the_lock_under_which_it_runs_is_lost(
    network: Network, cloudctl: Cloudctl, file: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    network.serve(SERVER, written(2), problem(412, "fence_lost", "The lock 'l' is not held.", written=1))
    monkeypatch.setenv("CLOUDCTL_FENCE", "l:7")
    done = cloudctl("import", "--overwrite", file)
    assert (done.status, done.err.partition("Hint: the write has the fence l:7")[0]) == (
        4,
        "Keys written before this error: at least 3.\ncloudctl: The lock 'l' is not held.\n",
    )
    assert ["fence=l%3A7" in seen.uri for seen in network.seen] == [True, True]


def test_an_import_writes_nothing_if_a_later_request_has_the_name_of_its_lock(
    network: Network, cloudctl: Cloudctl, file: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    Path(file).write_bytes(LINES + b'{"key":"l","value":"3"}\n')
    network.serve(SERVER, always=written(2))
    monkeypatch.setenv("CLOUDCTL_FENCE", "l:7")
    done = cloudctl("import", "--overwrite", file)
    assert (done.status, network.seen) == (1, [])
    assert "The lock needs another name" in done.err


def test_progress_is_shown_on_a_terminal(
    network: Network, cloudctl: Cloudctl, file: str, terminal: RecordingTerminal, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("sys.stderr", terminal)
    network.serve(SERVER, written(2), written(2), COUNT, raw(200, LINES))
    assert cloudctl("import", "--overwrite", file).status == 0
    assert "importing" in terminal.getvalue()
    assert cloudctl("export").out == LINES
    assert "exporting" in terminal.getvalue()
