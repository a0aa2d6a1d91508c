"""Runs ``cloudctl`` in this process, with scripted servers in memory."""

import io
from collections.abc import Callable
from contextlib import nullcontext, redirect_stdout
from typing import Any

import pytest
from twisted.internet.defer import CancelledError, ensureDeferred, maybeDeferred

from minicloud.cli import command, session
from minicloud.cli.options import SharedOptions
from minicloud.client import TwistedClient
from tests.support.scripted_servers import STEP_S, Network
from tests.unit.cli.in_process import Cloudctl, Result, Terminal

WORK_S = 5.0
"""Time that a command may take in addition to its timeout."""


@pytest.fixture
def terminal(monkeypatch: pytest.MonkeyPatch) -> Terminal:
    """A terminal, 120 columns wide, for ``cloudctl(…, on=terminal)``."""
    for name, value in (("TERM", "xterm"), ("COLUMNS", "120")):
        monkeypatch.setenv(name, value)
    for name in ("NO_COLOR", "FORCE_COLOR"):
        monkeypatch.delenv(name, raising=False)
    return Terminal()


@pytest.fixture
def network() -> Network:
    return Network()


@pytest.fixture(autouse=True)
def _no_environment(monkeypatch: pytest.MonkeyPatch) -> None:
    for name in ("MINICLOUD_SERVER", "AUTH_TOKEN"):
        monkeypatch.delenv(name, raising=False)


@pytest.fixture
def cloudctl(network: Network, monkeypatch: pytest.MonkeyPatch, capfdbinary: Any) -> Cloudctl:
    """Return a function that runs ``cloudctl`` with its arguments."""

    def run(options: SharedOptions, work: Callable[[session.Session], Any]) -> Any:
        def new_client() -> TwistedClient:
            return network.client(*options.servers, token=options.token, timeout_s=options.timeout_s)

        async def working() -> Any:
            return await work(session.Session(network.clock, new_client, maybeDeferred, network.clock.seconds))

        deferred = ensureDeferred(working())
        if interrupt_after_s is None:
            return network.result(deferred, within_s=options.timeout_s + WORK_S)
        passed_s = 0.0
        while passed_s < interrupt_after_s and not deferred.called:
            network.advance(STEP_S)
            passed_s += STEP_S
        deferred.addErrback(lambda failure: failure.trap(CancelledError))
        raise session.Interrupted

    monkeypatch.setattr(session, "run", run)

    interrupt_after_s: float | None = None

    def cloudctl(*arguments: str, on: io.StringIO | None = None, interrupted_after_s: float | None = None) -> Result:
        nonlocal interrupt_after_s
        interrupt_after_s = interrupted_after_s
        with nullcontext() if on is None else redirect_stdout(on):
            status = command.run(arguments)
        captured = capfdbinary.readouterr()
        return Result(status, captured.out, captured.err.decode())

    return cloudctl
