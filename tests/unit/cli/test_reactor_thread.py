"""A command that waits notices a signal, at whatever moment it comes."""

import sys
from types import SimpleNamespace

import pytest
from twisted.internet.defer import Deferred

from minicloud.cli import reactor_thread as waiting
from tests.support.processes import run


@pytest.mark.parametrize(("has_begun", "expected"), [(True, ["begun", "cleaned up"]), (False, [])])
def test_ctrl_c_while_the_work_is_handed_to_the_reactor(monkeypatch, has_begun, expected):
    calls = []
    done = []

    def call_from_thread(function, *arguments):
        calls.append(function)
        if has_begun or len(calls) > 1:
            function(*arguments)
        if len(calls) == 1:
            raise KeyboardInterrupt

    async def work():
        done.append("begun")
        try:
            await Deferred()
        finally:
            done.append("cleaned up")

    def never_pause(_seconds):
        pytest.fail("the work has ended, so there is nothing to wait for")

    monkeypatch.setattr(waiting, "reactor", lambda: SimpleNamespace(callFromThread=call_from_thread, seconds=lambda: 0))
    monkeypatch.setattr(waiting, "_pause", never_pause)
    with pytest.raises(KeyboardInterrupt):
        waiting.wait(work())
    assert done == expected


HANDLES_SIGNAL_LATE = """
import signal, time
from minicloud.cli.reactor_thread import MAX_WAIT_S, until

noted = []

def note(number, _frame):
    time.sleep(MAX_WAIT_S)  # as on a busy machine
    noted.append(number)

signal.signal(signal.SIGALRM, note)
until(lambda: bool(noted), meanwhile=lambda: signal.setitimer(signal.ITIMER_REAL, MAX_WAIT_S / 2))
print("noticed")
"""


@pytest.mark.thorough
@pytest.mark.skipif(sys.platform == "win32", reason="on Windows, no signal interrupts a wait")
def test_a_signal_is_noticed_if_its_handler_outlasts_the_pause(tmp_path):
    """Otherwise, the job of ``lock`` or ``run --restart`` would never get that SIGTERM."""
    done = run(tmp_path, (sys.executable, "-c", HANDLES_SIGNAL_LATE))
    assert (done.stdout, done.stderr) == ("noticed\n", "")
