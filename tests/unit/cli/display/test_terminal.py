"""Output on a terminal: tables that fit, live tables and progress bars. Files and pipes get none of them."""

import io
import json
import re
from contextlib import redirect_stderr

import pytest

from minicloud import __version__
from tests.support.scripted_servers import Network, document, member, members, raw
from tests.unit.cli.bench_server import BenchServer
from tests.unit.cli.in_process import SERVER, Cloudctl, RecordingTerminal
from tests.unit.cli.pages import item, page

LISTED = members(
    member("node1", SERVER, is_leader=True), member("node2", "127.0.0.1:9002", lag_entries=4, healthy=False)
)
STATUS = document({"node_id": "node1", "state": "Leader", "term": 3, "commit_index": 40, "applied_index": 39})
ONE = members(member("node1", SERVER))
UP = "\x1b[1A"
"""Moves the cursor up a line."""


def lines(terminal: RecordingTerminal) -> list[str]:
    """Return the lines on the terminal, without colours."""
    return re.sub(r"\x1b\[[0-9;]*m", "", terminal.getvalue()).splitlines()


def test_members_are_a_table_with_colours(network: Network, cloudctl: Cloudctl, terminal: RecordingTerminal) -> None:
    network.serve(SERVER, LISTED)
    assert cloudctl("members", on=terminal).status == 0
    heading, leader, sick = terminal.getvalue().splitlines()
    assert "\x1b[1m" in heading
    assert "\x1b[32m" in leader
    assert "\x1b[31m" in sick
    assert lines(terminal)[1].split() == ["node1", "voter", "yes", "yes", "7", "0", "-", SERVER, "node1:9011"]


@pytest.mark.parametrize("columns", [90, 80, 60, 45])
def test_a_narrow_terminal_drops_columns_but_never_the_lag(
    network: Network, cloudctl: Cloudctl, terminal: RecordingTerminal, monkeypatch: pytest.MonkeyPatch, columns: int
) -> None:
    monkeypatch.setenv("COLUMNS", str(columns))
    network.serve(SERVER, LISTED)
    cloudctl("members", on=terminal)
    shown = lines(terminal)
    assert len(shown) == 3, "no line is wrapped"
    assert max(map(len, shown)) <= columns
    assert "lag" in shown[0].split()
    assert "node1" in shown[1]


def test_status_at_80_columns_keeps_the_important_columns(
    network: Network, cloudctl: Cloudctl, terminal: RecordingTerminal, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("COLUMNS", "80")
    network.serve(SERVER, members(member("node1", SERVER), member("node2", "127.0.0.1:9002")), STATUS, always=raw(404))
    cloudctl("status", on=terminal)
    assert [line.rstrip() for line in lines(terminal)] == [
        "node   state        commit  leader  http            note",
        "node1  Leader       40      -       127.0.0.1:9001",
        "node2  unreachable  -       -       127.0.0.1:9002  connection refused",
    ]


@pytest.mark.parametrize("columns", range(70, 100, 5))
@pytest.mark.parametrize("responds", [True, False])
def test_the_edge_of_the_terminal_cuts_no_url_of_status(
    network: Network,
    cloudctl: Cloudctl,
    terminal: RecordingTerminal,
    monkeypatch: pytest.MonkeyPatch,
    columns: int,
    responds: bool,
) -> None:
    monkeypatch.setenv("COLUMNS", str(columns))
    if responds:
        status = document({"node_id": "node1", "state": "Follower", "version": __version__})
        network.serve(
            SERVER, members(member("node1", SERVER), member("node2", "127.0.0.1:9002")), status, always=raw(404)
        )
    with redirect_stderr(terminal):
        cloudctl("-s", f"{SERVER},127.0.0.1:9002,127.0.0.1:9003", "status")
    urls = [url for line in lines(terminal) for url in re.finditer(r"\S+://\S+", line)]
    assert any("/docs/" in url[0] for url in urls)
    for url in urls:
        start = url.start() % columns
        assert start == 0 or start + len(url[0]) <= columns, url.string


@pytest.mark.parametrize("options", [(), ("--values",)])
def test_a_listing_fits_80_columns_without_breaking_a_key(
    network: Network,
    cloudctl: Cloudctl,
    terminal: RecordingTerminal,
    monkeypatch: pytest.MonkeyPatch,
    options: tuple[str, ...],
) -> None:
    monkeypatch.setenv("COLUMNS", "80")
    keys = ["short", "a key with spaces/" * 3 + "end", "k" * 78]
    network.serve(SERVER, page(*(item(key) | {"value": "v" * 100} for key in keys)))
    done = cloudctl("list", *options, on=terminal)
    assert ("-o plain shows them whole" in done.err) == bool(options)
    shown = lines(terminal)
    assert max(map(len, shown)) <= 80
    assert [key for key in keys if any(line.startswith(key) for line in shown)] == keys
    revision_column = shown[0].index("revision")
    assert sum(line[revision_column:].startswith("7 ") for line in shown) == len(keys)


def test_a_key_that_is_wider_than_the_terminal_gets_no_line_end(
    network: Network, cloudctl: Cloudctl, terminal: RecordingTerminal
) -> None:
    network.serve(SERVER, page(item("k" * 300)))
    cloudctl("list", on=terminal)
    assert "k" * 300 in lines(terminal)


def test_a_file_gets_every_column(network: Network, cloudctl: Cloudctl, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("COLUMNS", "20")
    network.serve(SERVER, LISTED)
    heading, *rows = cloudctl("members", "-o", "table").out.decode().splitlines()
    assert heading.endswith("raft")
    assert len(rows) == 2


def test_a_table_can_be_written_in_an_old_code_page(
    network: Network, cloudctl: Cloudctl, monkeypatch: pytest.MonkeyPatch
) -> None:
    stream = io.TextIOWrapper(io.BytesIO(), encoding="cp1252", errors="strict", write_through=True)
    monkeypatch.setattr("sys.stdout", stream)
    network.serve(SERVER, always=LISTED)
    for form in ("table", "plain", "json"):
        assert cloudctl("members", "-o", form).status == 0


def test_status_watch_updates_the_table_in_place(
    network: Network, cloudctl: Cloudctl, terminal: RecordingTerminal
) -> None:
    network.serve(SERVER, ONE, STATUS, ONE, STATUS, ONE, STATUS)
    done = cloudctl("status", "--watch", on=terminal, interrupted_after_s=2.5)
    assert (done.status, done.err) == (130, "")
    assert len(network.seen) == 6, "once a second"
    shown = terminal.getvalue()
    assert shown.count("Leader") >= 3
    assert shown.count(UP) >= 2 * 2, "both lines above are replaced"
    assert "Ctrl+C" in shown
    assert shown.endswith("\x1b[?25h"), "the cursor is visible again"


def test_status_watch_continues_while_the_cluster_is_unavailable(
    network: Network, cloudctl: Cloudctl, terminal: RecordingTerminal
) -> None:
    network.serve(SERVER, ONE, STATUS)
    original = network.servers[SERVER]

    def stop() -> None:
        del network.servers[SERVER]

    def start() -> None:
        network.servers[SERVER] = original
        original.resource.script[:] = [ONE, STATUS]

    network.clock.callLater(0.5, stop)
    network.clock.callLater(1.5, start)
    assert cloudctl("status", "--watch", on=terminal, interrupted_after_s=2.5).status == 130
    rounds = terminal.getvalue().split("\x1b[1mnode ")
    assert ["Out of date" in drawn for drawn in rounds[1:4]] == [False, True, False]
    assert "Is a node running?" in rounds[2]


def test_status_watch_fails_if_the_first_request_fails(cloudctl: Cloudctl, terminal: RecordingTerminal) -> None:
    assert cloudctl("status", "--watch", on=terminal).status == 5


def test_status_watch_writes_tables_one_after_the_other_to_a_file(network: Network, cloudctl: Cloudctl) -> None:
    network.serve(SERVER, ONE, STATUS, ONE, STATUS, always=ONE)
    done = cloudctl("status", "--watch", "--interval", "0.5", interrupted_after_s=0.9)
    assert done.status == 130
    first, second = done.out.decode().split("\n\n")
    assert first.splitlines()[0].startswith("node\tstate\tterm")
    assert second.splitlines()[1].startswith("node1\tLeader\t3")


def test_status_watch_writes_one_line_of_json_each_time(
    network: Network, cloudctl: Cloudctl, terminal: RecordingTerminal
) -> None:
    network.serve(SERVER, ONE, STATUS, ONE, STATUS, always=ONE)
    cloudctl("status", "--watch", "-o", "json", "--interval", "0.5", on=terminal, interrupted_after_s=0.9)
    rounds = [json.loads(line) for line in terminal.getvalue().splitlines()]
    assert [one["members"][0]["status"]["state"] for one in rounds] == ["Leader", "Leader"]


@pytest.mark.thorough
@pytest.mark.parametrize("encoding", ["utf-8", "cp1252"])
def test_bench_shows_a_progress_bar_and_removes_it(
    network: Network, cloudctl: Cloudctl, monkeypatch: pytest.MonkeyPatch, encoding: str
) -> None:
    network.serve(SERVER, always=BenchServer())
    stderr = RecordingTerminal()
    monkeypatch.setattr(RecordingTerminal, "encoding", encoding)
    monkeypatch.setattr("sys.stderr", stderr)
    monkeypatch.setenv("COLUMNS", "100")
    monkeypatch.setenv("TERM", "xterm")
    assert cloudctl("bench", "get", "--duration", "1", "--keys", "5", "--connections", "2").status == 0
    shown = stderr.getvalue()
    assert "writing keys" in shown
    assert "per second" in shown
    assert "deleting keys" in shown
    assert shown.endswith("\x1b[2K")
    shown.encode(encoding)


def test_a_full_disk_is_reported_in_one_line(network: Network, cloudctl: Cloudctl) -> None:
    class Full(io.StringIO):
        def write(self, text: str) -> int:
            raise OSError(28, "No space left on device")

    network.serve(SERVER, LISTED)
    done = cloudctl("members", on=Full())
    assert (done.status, done.err) == (1, "cloudctl: The result cannot be written: No space left on device.\n")


def test_a_closed_pipe_causes_no_traceback(network: Network, cloudctl: Cloudctl) -> None:
    class Closed(io.StringIO):
        def write(self, text: str) -> int:
            raise BrokenPipeError(32, "Broken pipe")

    network.serve(SERVER, LISTED)
    with pytest.raises(SystemExit) as exited:
        cloudctl("members", on=Closed())
    assert exited.value.code == 1
