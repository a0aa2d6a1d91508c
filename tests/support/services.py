"""``cloudctl run --restart`` with the recording program, as a test sees it."""

from __future__ import annotations

import json
import subprocess
import sys
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path

from attrs import frozen

from tests.support import recording_program
from tests.support.cluster import wait_for
from tests.support.processes import CLOUDCTL, START_LIMIT_S, Fork, begin


@frozen
class Service:
    """A running ``cloudctl``, in a folder of its own."""

    folder: Path
    process: Fork | subprocess.Popen

    def _records(self) -> list[dict]:
        file = self.folder / recording_program.EVENTS
        text = file.read_text(encoding="ascii") if file.exists() else ""
        return [json.loads(line) for line in text.split("\n")[:-1]]

    def events(self) -> list[str]:
        return [record["event"] for record in self._records()]

    def starts(self) -> list[dict[str, str]]:
        """Return the settings of each process of the program so far."""
        return [record["settings"] for record in self._records() if record["event"] == "started"]

    def first_pid(self) -> int:
        return self._records()[0]["pid"]

    def last_pid(self) -> int:
        return self._records()[-1]["pid"]

    def messages(self) -> str:
        return (self.folder / "messages").read_text(encoding="utf-8")

    def wait_for_start(self, **settings: str) -> None:
        """Wait until the newest process has just these settings."""
        wait_for(lambda: self.starts()[-1:] == [settings], f"a start with {settings}", START_LIMIT_S)

    def wait_for_event(self, event: str) -> None:
        wait_for(lambda: event in self.events(), event, START_LIMIT_S)

    def wait_for_message(self, text: str) -> None:
        wait_for(lambda: text in self.messages(), text, START_LIMIT_S)

    def quit(self, status: int) -> int:
        """Let the program end by itself, and return the status of cloudctl."""
        (self.folder / "quitting").write_text(str(status), encoding="ascii")
        (self.folder / "quitting").rename(self.folder / "quit")
        return self.process.wait(START_LIMIT_S)


@contextmanager
def service_in(
    folder: Path, *arguments: str, ends_after_s: float = 0.0, parent: Sequence[str] = (), **variables: str
) -> Iterator[Service]:
    """Start ``cloudctl run --restart``. ``ends_after_s``: how long the program needs after SIGTERM.

    ``parent``: a command that gets the program as its arguments, and starts it.
    """
    folder.mkdir(exist_ok=True)
    messages = folder / "messages"
    messages.touch()
    options = ("--restart", "--name-prefix", recording_program.NAME_PREFIX)
    program = (*parent, sys.executable, "-I", "-S", recording_program.__file__, str(ends_after_s))
    process = begin([*CLOUDCTL, "run", *arguments, *options, "--", *program], folder, messages, messages, **variables)
    try:
        yield Service(folder, process)
    finally:
        process.kill()
        process.wait()
