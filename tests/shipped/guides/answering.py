"""Runs a command of a guide on its own terminal, and answers its question.

Usage: ``python answering.py ANSWER COMMANDS``. The tests' shell cannot do that, because its stdin
is a pipe.
"""

import os
import shlex
import sys

QUESTION_ENDS = (b"[y/N]: ", b"(not shown): ")


def answering(answer: str, commands: str) -> str:
    """Return a line for bash that runs commands, and types ``answer`` at each question."""
    one_line = " && ".join(commands.strip().splitlines())
    return shlex.join([sys.executable, __file__, answer, one_line]) + " < /dev/null"


def main(answer: str, commands: str) -> int:
    import pty  # Windows has none.

    screen = bytearray()

    def read(terminal: int) -> bytes:
        printed = os.read(terminal, 65536)
        screen.extend(printed)
        if printed and screen.endswith(QUESTION_ENDS):
            os.write(terminal, f"{answer}\n".encode())
        return printed

    return os.waitstatus_to_exitcode(pty.spawn(["bash", "-c", commands], read))


if __name__ == "__main__":
    sys.exit(main(*sys.argv[1:]))
