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


def line_for(script: str, *arguments: str) -> str:
    """Return the arguments as they are written for a batch file with this text."""
    Path("tool.cmd").write_text(script, newline="\r\n")
    return command_line(["tool.cmd", *arguments], []).removeprefix("tool.cmd ")


@pytest.mark.parametrize(
    "script",
    [
        '@IF EXIST "%~dp0\\..\\python.exe" (\n  "%~dp0\\..\\python.exe" -m tool %*\n) ELSE (\n  exit /b 1\n)',
        "if not defined A (echo no) else (tool %*)",
        'if /i "%A%"=="b c" if %B% geq 2 (tool %1)',
        'if errorlevel 1 (\n  rem (a comment)\n  echo ^) ")"\n  tool %*\n)',
        "for %%a in (%*) do echo %%a",
        "for /f %%a in ('where tool') do (%%a %*)",
        "cd tools && (tool %*)",
        ":next\nshift\n(tool %2)",
        "set ARGS=%*\nset ALL=-v %args%\n(tool %ALL%)",
        "call other %*",
        '@"%~dp0my tools\\other.cmd" %*',
    ],
)
def test_a_parenthesis_that_would_end_a_block_is_quoted(script: str) -> None:
    assert line_for(script, "length(@)", "b") == '"length(@)" b'


@pytest.mark.parametrize(
    "script",
    [
        "echo %1",
        "echo Running (%*)",
        "if exist a echo (%1)",
        "if exist a (\n  set A=1\n)\necho %*",
        "rem (\n:: (\necho %1",
        'if "%1"=="" (echo none)',
        '(tool "%1")',
        '(tool "%~1")',
        "(tool %2)\necho %1",
        "(echo 100%%1 %~dp0)\necho %1",
        'set A=%1\n(tool "%A%")',
        "call :show %1\n:show\necho %1",
        "tool %*\nexit /b\n:log\n(echo %~1)",
        "echo usage: tool.cmd %1",
    ],
)
def test_any_other_parenthesis_stays_unquoted(script: str) -> None:
    assert line_for(script, "length(@)") == "length(@)"


@pytest.mark.parametrize("script", ["call other %*", "other.cmd %1", 'call "%~dp0other.cmd" %*', "call .\\other %1"])
@pytest.mark.parametrize(
    ("other", "line"),
    [
        ("echo %1", "length(@)"),
        ("if exist a (tool %*)", '"length(@)"'),
        ("call other %*", '"length(@)"'),
    ],
)
def test_a_called_batch_file_decides_whether_a_parenthesis_is_quoted(script: str, other: str, line: str) -> None:
    Path("other.cmd").write_text(other)
    assert line_for(script, "length(@)") == line


def test_an_opening_parenthesis_is_quoted_only_for_a_program_in_a_block() -> None:
    assert line_for("(tool %*)", "(a") == '"(a"'
    assert line_for("(echo %*)", "(a") == "(a"
    assert line_for("tool %*", "(a") == "(a"


def test_a_parenthesis_beside_quotes_is_refused_only_if_it_ends_a_block() -> None:
    assert line_for("(tool %*)", '{"a":"f(x)"}') == r"{\"a\":\"f(x)\"}"
    assert line_for("tool %*", 'f("x")') == r"f(\"x\")"
    assert line_for("call other %*", 'f("x")') == r"f(\"x\")"


@pytest.mark.parametrize(
    ("script", "arguments"),
    [
        ("(tool %*)", ["a", 'secret("x")']),
        ("(tool %*)", ['5"', "secret (x)"]),
        ("(tool %~2)", ["a", "secret(x)"]),
        ('(tool "%2")', ["a", "secret (x)"]),
        ('(if "%2"=="" tool %*)', ["a", "secret(x)"]),
    ],
)
def test_a_parenthesis_that_no_quotes_protect_is_refused(script: str, arguments: list[str]) -> None:
    with pytest.raises(UnsafeArgument, match="argument 2 for the end of a block") as caught:
        line_for(script, *arguments)
    assert "secret" not in caught.value.message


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
