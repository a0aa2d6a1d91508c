"""``debug``, with nodes that fail in each way."""

import io
import os
from pathlib import Path
from zipfile import ZipFile

import click
import pytest

from minicloud.cli import exits
from minicloud.cli.formats.files import open_output
from tests.support.scripted_servers import Network, document, member, members, problem, raw, silence
from tests.unit.cli.in_process import SERVER, Cloudctl

DEBUG = document({"system": "an OS", "settings": {"heartbeat_ms": 100}, "log": ["a line"]})


def node(node_id, *listed, debug=DEBUG):
    pages = {
        b"/raft/status": document({"node_id": node_id, "state": "Candidate", "version": "0.3.0"}),
        b"/cluster/members": members(*listed, leader=None),
        b"/cluster/status": document({"node_id": node_id}),
        b"/metrics": raw(200, b"raft_term 1\n"),
        b"/debug": debug,
    }

    def reply(request):
        request.setHeader("Minicloud-Node", node_id)
        return pages[request.path](request)

    return reply


def unpack(content: bytes) -> dict[str, str]:
    with ZipFile(io.BytesIO(content)) as archive:
        return {name: archive.read(name).decode() for name in archive.namelist()}


def test_the_archive_says_what_is_missing_and_why(network: Network, cloudctl: Cloudctl) -> None:
    others = {
        "blocked": (
            node("blocked", debug=problem(404, "unknown_path")),
            "settings.json, system.txt, log.txt: status 404",
        ),
        "strict": (node("strict", debug=problem(401, "unauthorized")), "the token is missing or wrong"),
        "odd": (node("odd", debug=document({"log": 1})), "the response is malformed"),
        "frozen": (silence, "everything: no usable response within 1 s"),
        "down": (None, "everything: "),
        "proxy": (raw(200, b'{"echo": "planted"}'), "not a minicloud node"),
        "gateway": (raw(502, b"planted"), "it responds with an error"),
        "moved": (node("stranger"), "node stranger responds at this address"),
    }
    network.serve(SERVER, always=node("n1", member("n1", SERVER), *(member(name, f"{name}:1") for name in others)))
    for name, (responder, _) in others.items():
        if responder is not None:
            network.serve(f"{name}:1", always=responder)
    done = cloudctl("debug", "-", "--timeout", "2s")
    assert done.status == exits.OK
    assert network.clock.seconds() <= 2
    files = unpack(done.out)
    assert (files["1-n1/log.txt"], files["2-blocked/metrics.txt"]) == ("a line\n", "raft_term 1\n")
    assert "planted" not in str(files)
    for name, (_, reason) in others.items():
        (line,) = (line for line in files["summary.txt"].splitlines() if line.startswith(f"Missing from {name} at"))
        assert reason in line
        assert line in done.err


def test_a_frozen_first_server_does_not_hide_the_others(network: Network, cloudctl: Cloudctl) -> None:
    listed = member("n1", SERVER), member("n2", "inside:2"), member("..", "n3:3")
    network.serve(SERVER, always=silence)
    network.serve("n2:2", always=node("n2", *listed))
    network.serve("n3:3", always=node("..", *listed, member("n4", "n4:4")))
    files = unpack(cloudctl("debug", "-", "--server", f"{SERVER},n2:2", "--timeout", "1s").out)
    assert {name.partition("/")[0] for name in files} == {"summary.txt", "2-n2", "3-__"}
    missing = [line for line in files["summary.txt"].splitlines() if line.startswith("Missing")]
    assert [line.split()[2] for line in missing] == ["n1", "n4"]
    assert "add it to --server" in missing[1]


def test_without_any_node_there_is_a_summary_and_no_file_is_overwritten(cloudctl: Cloudctl, tmp_path: Path) -> None:
    file = tmp_path / "out" / "report.zip"
    assert cloudctl("debug", str(file)).status == exits.USAGE
    file.parent.mkdir()
    assert cloudctl("debug", str(file)).status == exits.UNAVAILABLE
    assert list(unpack(file.read_bytes())) == ["summary.txt"]
    assert "Verdict: No response." in unpack(file.read_bytes())["summary.txt"]
    file.write_bytes(b"mine")
    done = cloudctl("debug", str(file))
    assert (done.status, file.read_bytes(), list(file.parent.iterdir())) == (exits.USAGE, b"mine", [file])
    assert "exists" in done.err


@pytest.mark.parametrize("has_links", [True, False])
def test_a_file_that_appears_meanwhile_is_kept(tmp_path: Path, monkeypatch, has_links: bool) -> None:
    def refuse(*_):
        raise PermissionError

    if not has_links:
        monkeypatch.setattr(os, "link", refuse)
    with open_output(str(tmp_path / "free"), overwrite=False) as stream:
        stream.write(b"new")
    with pytest.raises(click.UsageError), open_output(str(tmp_path / "taken"), overwrite=False):
        (tmp_path / "taken").write_bytes(b"mine")
    assert {path.name: path.read_bytes() for path in tmp_path.iterdir()} == {"free": b"new", "taken": b"mine"}
