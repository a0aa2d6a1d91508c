"""How programs are found, and which command line a batch file gets."""

import os
import sys
from pathlib import Path
from subprocess import list2cmdline

import pytest

from minicloud.cli.processes.batch_files import UnsafeArgument, command_line, is_batch_file
from tests.support.scripted_servers import Network
from tests.unit.cli.in_process import Cloudctl


@pytest.fixture(autouse=True)
def scripts(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    Path("all.cmd").write_text("@node cli.js %*\n")
    Path("first.cmd").write_text('@echo "%~1"\n')


@pytest.mark.parametrize("command", ["run", "lock", "watch"])
@pytest.mark.parametrize("name", ["report.ps1", "./report.ps1", "on-path.ps1"])
def test_a_script_that_cannot_start_gets_a_hint(
    network: Network, cloudctl: Cloudctl, monkeypatch: pytest.MonkeyPatch, command: str, name: str
) -> None:
    Path("report.ps1").touch()
    Path("bin").mkdir()
    Path("bin/on-path.ps1").touch()
    monkeypatch.setenv("PATH", os.path.abspath("bin"))
    done = cloudctl(command, "shop/", "--", name)
    assert (done.status, network.seen) == (2, [])
    assert "put its interpreter before it" in done.err


@pytest.mark.skipif(sys.platform == "win32", reason="Windows searches the current folder")
def test_a_program_in_this_folder_needs_its_path(cloudctl: Cloudctl) -> None:
    Path("report.sh").touch(mode=0o755)
    assert "write ./report.sh" in cloudctl("run", "shop/", "--", "report.sh").err


def test_batch_files_are_known_by_their_ending() -> None:
    assert all(map(is_batch_file, ["npm.CMD", "a.bat", "a.cmd. "]))
    assert not any(map(is_batch_file, ["cmd.exe", "a.cmd.exe", "cmd"]))


@pytest.mark.parametrize(
    "argument",
    ["a", "", "R & D", "--port=80", "a,b", "50%", "a%20b%20c", "%UNSET%", "hi!", "(1)", "a b\\", '{"a":"R&D"}'],
)
def test_an_argument_gets_no_quotes_that_it_does_not_need(argument: str) -> None:
    assert command_line(["all.cmd", argument], ["HOST"]) == list2cmdline(["all.cmd", argument])


@pytest.mark.parametrize(
    ("program", "line"),
    [
        (["all.cmd", "R&D", "lib@^1.2", "a|b", ">=1", "<2"], 'all.cmd "R&D" "lib@^1.2" "a|b" ">=1" "<2"'),
        (["all.cmd", "R&D\\"], r'all.cmd "R&D\\"'),
        (["first.cmd", "a=b", "a,b", "a;b", "a"], 'first.cmd "a=b" "a,b" "a;b" a'),
        (["./R&D/tool.cmd", "a"], r'".\R&D\tool.cmd" a'),
    ],
)
def test_what_cmd_would_act_on_is_quoted(program: list[str], line: str) -> None:
    assert command_line(program, []) == line


@pytest.mark.parametrize(
    ("program", "reason"),
    [
        (["all.cmd", "a", "secret\nb"], "argument 2 at its line break"),
        (["all.cmd", "secret\r"], "argument 1 at its line break"),
        (["all.cmd", 'secret "R&D"'], "argument 1, because of a quote"),
        (["all.cmd", '5"', "secret & more"], "argument 2, because of a quote"),
        (["first.cmd", '{"secret":"R&D"}'], "argument 1, because of a quote"),
        (["all.cmd", "secret%host%"], "replace %HOST%"),
        (["all.cmd", "5%", "%HOST:~1%"], "replace %HOST%"),
        (["all.cmd", "%HOST:a=", "b%"], "replace %HOST%"),
        (["all.cmd", "%CD%BE"], "replace %CD%"),
        (["%HOST%.cmd"], "replace %HOST%"),
    ],
)
def test_what_no_quotes_protect_is_refused(program: list[str], reason: str) -> None:
    with pytest.raises(UnsafeArgument, match=reason) as caught:
        command_line(program, ["Host"])
    assert "secret" not in caught.value.message
