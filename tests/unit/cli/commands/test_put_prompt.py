"""``put --prompt``. The test of ``docs/passwords.md`` also types a password at a real terminal."""

import sys

import pytest

from tests.support.person import CTRL_D, Person
from tests.support.ports import free_ports
from tests.support.scripted_servers import Network
from tests.unit.cli.in_process import Cloudctl, RecordingTerminal, pipe_in
from tests.unit.cli.real_routes import simulated_cluster


@pytest.mark.parametrize("typed", [" café 🔑 ", "-", "@file", "a\tb"])
def test_the_answer_is_stored_as_typed(
    network: Network, cloudctl: Cloudctl, monkeypatch: pytest.MonkeyPatch, typed: str
) -> None:
    world = simulated_cluster(network, monkeypatch)
    monkeypatch.setattr("sys.stdin", RecordingTerminal())
    monkeypatch.setattr("getpass.getpass", lambda question: typed)
    assert cloudctl("put", "password", "--prompt").status == 0
    assert world.value("password") == typed.encode()


@pytest.mark.parametrize("typed", ["\x16", "huntr\x1b[De", "huntr\x08er"], ids=["Ctrl+V", "arrow", "backspace"])
def test_a_key_that_the_prompt_does_not_handle_leaves_the_old_password(
    network: Network, cloudctl: Cloudctl, monkeypatch: pytest.MonkeyPatch, typed: str
) -> None:
    world = simulated_cluster(network, monkeypatch)
    cloudctl("put", "password", "old")
    monkeypatch.setattr("sys.stdin", RecordingTerminal())
    monkeypatch.setattr("getpass.getpass", lambda question: typed)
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
    "typed", [b"\n", CTRL_D, b"caf\xe9\n", b"x" * 5000 + b"\n"], ids=["empty", "Ctrl+D", "not UTF-8", "cut"]
)
def test_an_unusable_answer_stores_nothing(typed: bytes) -> None:
    (port,) = free_ports(1)
    person = Person("-s", f"127.0.0.1:{port}", "put", "password", "--prompt", PYTHONUTF8="1")
    person.wait_for(b"(not shown): ", then=typed)
    person.wait_for(b"Nothing was stored.", then=b"")
    assert person.status() == 1
