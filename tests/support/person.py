"""A person at a real terminal, who waits for an output before typing."""

from __future__ import annotations

import os
import select
from collections.abc import Sequence
from contextlib import suppress
from glob import glob
from pathlib import Path

from tests.support.cluster import wait_for
from tests.support.processes import PYTHON_M_CLOUDCTL, START_LIMIT_S, environment

TAB, CTRL_C, CTRL_D, CTRL_U, UP = b"\t", b"\x03", b"\x04", b"\x15", b"\x1b[A"

HANDLES_CTRL_C = """
import sys, time
print('got', input('name? '))
try:
    print('waits')
    for _ in range(12_000):
        time.sleep(0.05)
except KeyboardInterrupt:
    sys.exit(9)
"""
"""A program that asks for a name, and then waits for Ctrl+C.

It waits in short steps. If a signal arrives just before a call that blocks, Python handles it only after that call.
"""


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

    def interrupt_question(self, question: bytes) -> None:
        """Type Ctrl+C once the program reads the answer. Python's ``input`` misses it between printing and reading."""
        self.wait_for(question, then=b"")
        wait_for(self._are_all_asleep, "the program reads the answer")
        os.write(self._terminal, CTRL_C)

    def _are_all_asleep(self) -> bool:
        """Return whether every thread at this terminal waits for something. Only Linux can tell."""
        for thread in glob("/proc/[0-9]*/task/*/stat"):
            with suppress(OSError):  # It has ended meanwhile.
                state, _parent, _group, session, *_ = Path(thread).read_bytes().rpartition(b")")[2].split()
                if int(session) == self._process and state != b"S":
                    return False
        return True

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
