"""Ctrl+C cancels the work that a command waits for, at whatever moment it comes."""

from types import SimpleNamespace

import pytest
from twisted.internet.defer import Deferred

from minicloud.cli import reactor_thread as waiting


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
