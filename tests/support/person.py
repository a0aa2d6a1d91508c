"""A person at a real terminal, who waits for an output before typing."""

from __future__ import annotations

import os
import select
from collections.abc import Sequence
from contextlib import suppress

from tests.support.processes import PYTHON_M_CLOUDCTL, START_LIMIT_S, environment

TAB, CTRL_C, CTRL_D, CTRL_U, UP = b"\t", b"\x03", b"\x04", b"\x15", b"\x1b[A"


class Person:
    """Runs ``cloudctl``, or another program, with these arguments."""

    def __init__(self, *arguments: str, program: Sequence[str] = PYTHON_M_CLOUDCTL, **variables: str) -> None:
        import pty  # Windows has none.

        self._process, self._terminal = pty.fork()
        if self._process == 0:
            os.execvpe(program[0], [*program, *arguments], environment(TERM="dumb", **variables))
        self._seen = b""

    def wait_for(self, *expected: bytes, then: bytes) -> None:
        """Wait for one output after the other, then type something."""
        for text in expected:
            while text not in self._seen:
                assert select.select([self._terminal], [], [], START_LIMIT_S)[0], (text, self._seen)
                self._seen += os.read(self._terminal, 1000)
            self._seen = self._seen.partition(text)[2]
        os.write(self._terminal, then)

    def status(self) -> int:
        """Wait until the command and all other programs at the terminal have ended, and return the command's exit status."""
        with suppress(OSError):  # On Linux, reading then fails.
            while True:
                assert select.select([self._terminal], [], [], START_LIMIT_S)[0], self._seen
                if not os.read(self._terminal, 1000):
                    break
        status = os.waitstatus_to_exitcode(os.waitpid(self._process, 0)[1])
        os.close(self._terminal)
        return status
