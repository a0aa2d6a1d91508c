"""``export`` and ``import``."""

import io
import os
import sys
from pathlib import Path
from typing import Any

import pytest

from minicloud.cli.commands import transfers
from tests.support.scripted_servers import NO_LEADER, Network, Responder, document, problem, raw, silence
from tests.unit.cli.in_process import SERVER, Cloudctl, Terminal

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
    done = cloudctl("import", file)
    assert (done.status, done.out, done.err) == (0, b"4 keys written\n", "")
    assert [seen.body for seen in network.seen] == [LINES, LINES]


def test_an_import_reads_stdin(network: Network, cloudctl: Cloudctl, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("sys.stdin", io.TextIOWrapper(io.BytesIO(LINES.rstrip())))
    network.serve(SERVER, written(2))
    assert cloudctl("import", "-", "-o", "json").out == b'{"written": 2}\n'
    assert network.seen[0].body == LINES


def test_a_part_of_an_import_is_sent_again_until_a_node_has_written_it(
    network: Network, cloudctl: Cloudctl, file: str
) -> None:
    network.serve(SERVER, written(2), NO_LEADER, problem(504, "outcome_unknown"), written(2))
    assert cloudctl("import", file).out == b"4 keys written\n"
    assert [seen.body for seen in network.seen] == [LINES] * 4
    first, *attempts = (seen.headers["idempotency-key"] for seen in network.seen)
    assert len(set(attempts)) == 1 and first not in attempts, "a node must recognise a retry, and only a retry"


def test_the_error_for_an_invalid_line_has_its_number_in_the_file(
    network: Network, cloudctl: Cloudctl, file: str
) -> None:
    network.serve(SERVER, written(2), problem(400, "bad_line", "no key", line=2, written=1))
    done = cloudctl("import", file)
    assert (done.status, done.out) == (1, b"")
    assert done.err == "Keys written before this error: at least 3.\ncloudctl: Line 4: no key\n"


def test_an_import_stops_when_the_lock_under_which_it_runs_is_lost(
    network: Network, cloudctl: Cloudctl, file: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    network.serve(SERVER, written(2), problem(412, "fence_lost", "The lock 'l' is not held.", written=1))
    monkeypatch.setenv("CLOUDCTL_FENCE", "l:7")
    done = cloudctl("import", file)
    assert (done.status, done.err) == (
        4,
        "Keys written before this error: at least 3.\ncloudctl: The lock 'l' is not held.\n",
    )
    assert ["fence=l%3A7" in seen.uri for seen in network.seen] == [True, True]


def test_progress_is_shown_on_a_terminal(
    network: Network, cloudctl: Cloudctl, file: str, terminal: Terminal, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("sys.stderr", terminal)
    network.serve(SERVER, written(2), written(2), COUNT, raw(200, LINES))
    assert cloudctl("import", file).status == 0
    assert "importing" in terminal.getvalue()
    assert cloudctl("export").out == LINES
    assert "exporting" in terminal.getvalue()
