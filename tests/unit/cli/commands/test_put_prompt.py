"""``put --prompt``. The test of ``docs/passwords.md`` also types a password at a real terminal."""

import os
import select
import sys
import time
from concurrent.futures import ThreadPoolExecutor

import click
import pytest

from minicloud.cli.console import hidden_input
from tests.support.person import CTRL_D, Person
from tests.support.ports import free_ports
from tests.support.scripted_servers import Network
from tests.unit.cli.in_process import Cloudctl, RecordingTerminal, pipe_in
from tests.unit.cli.real_routes import simulated_cluster

pytestmark = pytest.mark.medium


@pytest.mark.parametrize("typed", [" café 🔑 ", "-", "@file", "a\tb"])
def test_the_answer_is_stored_as_typed(
    network: Network, cloudctl: Cloudctl, monkeypatch: pytest.MonkeyPatch, typed: str
) -> None:
    world = simulated_cluster(network, monkeypatch)
    monkeypatch.setattr("sys.stdin", RecordingTerminal())
    monkeypatch.setattr(hidden_input, "read_hidden", lambda question: f"{typed}\n")
    assert cloudctl("put", "password", "--prompt").status == 0
    assert world.value("password") == typed.encode()


@pytest.mark.parametrize("typed", ["\x16", "huntr\x1b[De", "huntr\x08er"], ids=["Ctrl+V", "arrow", "backspace"])
def test_a_key_that_the_prompt_does_not_handle_leaves_the_old_password(
    network: Network, cloudctl: Cloudctl, monkeypatch: pytest.MonkeyPatch, typed: str
) -> None:
    world = simulated_cluster(network, monkeypatch)
    cloudctl("put", "password", "old")
    monkeypatch.setattr("sys.stdin", RecordingTerminal())
    monkeypatch.setattr(hidden_input, "read_hidden", lambda question: f"{typed}\n")
    refused = cloudctl("put", "password", "--prompt")
    assert (refused.status, world.value("password")) == (1, b"old")
    assert "right click" in refused.err


@pytest.mark.parametrize(
    ("words", "message"),
    [(["--prompt"], "needs a terminal"), (["", "--prompt"], "not both"), ([], "Missing argument 'VALUE'")],
)
def test_usage_errors(cloudctl: Cloudctl, monkeypatch: pytest.MonkeyPatch, words: list[str], message: str) -> None:
    pipe_in(monkeypatch, b"hunter2\r\n")
    refused = cloudctl("put", "password", *words)
    assert refused.status == 2
    assert message in refused.err


@pytest.mark.thorough
@pytest.mark.skipif(sys.platform != "linux", reason="the limit of a line is that of Linux")
@pytest.mark.parametrize(
    "typed",
    [b"\n", CTRL_D, b"caf\xe9\n", b"x" * 5000 + b"\n", b"one\rtwo\r"],
    ids=["empty", "Ctrl+D", "not UTF-8", "cut", "two lines"],
)
def test_an_unusable_answer_stores_nothing(typed: bytes) -> None:
    (port,) = free_ports(1)
    person = Person("-s", f"127.0.0.1:{port}", "put", "password", "--prompt", PYTHONUTF8="1")
    person.wait_for(b"(not shown): ", then=typed)
    person.wait_for(b"Nothing was stored.", then=b"")
    assert person.status() == 1


def paste(monkeypatch: pytest.MonkeyPatch, pieces: list[bytes]) -> bytes:
    """Give ``ask_for_value`` these pieces, 40 ms apart, and check that it leaves no trace of them."""
    import termios  # Windows has none.

    screen, terminal = os.openpty()
    mode = termios.tcgetattr(terminal)
    monkeypatch.setattr("sys.stdin", RecordingTerminal())
    monkeypatch.setattr(hidden_input, "_open_terminal", lambda: open(os.dup(terminal), "r+b", 0))  # noqa: SIM115
    with open(screen, "r+b", 0) as person, open(terminal, "rb", 0) as shell, ThreadPoolExecutor() as pool:
        asking = pool.submit(hidden_input.ask_for_value, "key")
        assert person.read(1000) == b"Value for key (not shown): "
        for piece in pieces:
            person.write(piece)
            time.sleep(0.04)
        asking.exception()
        assert person.read(1000) == b"\r\n"
        assert termios.tcgetattr(terminal) == mode
        person.write(b"ls\r")
        assert select.select([shell], [], [], 60)[0]
        assert shell.read(1000) == b"ls\n"
    return asking.result()


@pytest.mark.thorough
@pytest.mark.skipif(sys.platform == "win32", reason="Windows has no pseudo-terminals")
@pytest.mark.parametrize(
    "pieces",
    [
        pytest.param([b"one\rtwo\rthree\r"], id="at once"),
        pytest.param([b"line\r"] * 20, id="slowly, for longer than the pause"),
        pytest.param([b"one\r", b"two"], id="no last line end"),
        pytest.param([b"one\r\n", b"\r\n", b"two\r\n"], id="CRLF and an empty line"),
        pytest.param([b"\r", b"two\r"], id="empty first line"),
        pytest.param([b"x" * 64 + b"\r"] + [(b"x" * 64 + b"\r") * 50] * 4, id="more than the terminal's buffer"),
    ],
)
def test_several_lines_are_refused_and_reach_neither_the_screen_nor_the_shell(
    monkeypatch: pytest.MonkeyPatch, pieces: list[bytes]
) -> None:
    with pytest.raises(click.ClickException, match=r"several lines.*@FILE"):
        paste(monkeypatch, pieces)


@pytest.mark.thorough
@pytest.mark.skipif(sys.platform == "win32", reason="Windows has no pseudo-terminals")
@pytest.mark.parametrize("pieces", [[b"hunter2\r\n"], [b"hunter2\r", b"\r"], [b"hunt", b"a\x7fer2\r"]])
def test_one_line_may_have_further_line_ends_and_corrections(
    monkeypatch: pytest.MonkeyPatch, pieces: list[bytes]
) -> None:
    assert paste(monkeypatch, pieces) == b"hunter2"
