"""A program for ``cloudctl run``, which records what it gets.

It appends a line of JSON to a file for each event. It ends with the status in the file ``quit``,
or ``argv[1]`` seconds after SIGTERM with the status 42. If it has the setting ``EXIT``, or finds
the file ``broken``, it ends at once.
"""

import json
import os
import signal
import sys
import time

EVENTS = "events.ndjson"
NAME_PREFIX = "APP_"
STATUS_AFTER_SIGTERM = 42
STATUS_OF_FAILED_START = 9

LIMIT_S = 600
"""After this time, it ends even if its test was killed."""


def record(event: str) -> None:
    settings = {name[len(NAME_PREFIX) :]: value for name, value in os.environ.items() if name.startswith(NAME_PREFIX)}
    with open(EVENTS, "a", encoding="ascii") as file:
        file.write(json.dumps({"event": event, "pid": os.getpid(), "settings": settings}) + "\n")


def end(*_reason: object) -> None:
    signal.signal(signal.SIGTERM, signal.SIG_IGN)
    record("stopping")
    time.sleep(float(sys.argv[1]))
    record("stopped")
    sys.exit(STATUS_AFTER_SIGTERM)


def main() -> None:
    signal.signal(signal.SIGTERM, end)
    for name in ("SIGHUP", "SIGUSR1", "SIGINT"):
        if hasattr(signal, name):
            signal.signal(getattr(signal, name), lambda number, _frame: record(signal.Signals(number).name))
    record("started")
    if f"{NAME_PREFIX}EXIT" in os.environ or os.path.exists("broken"):
        sys.exit(STATUS_OF_FAILED_START)
    deadline = time.monotonic() + LIMIT_S
    while not os.path.exists("quit") and time.monotonic() < deadline:
        time.sleep(0.05)
    with open("quit", encoding="ascii") as file:
        sys.exit(int(file.read()))


if __name__ == "__main__":
    main()
