"""Runs ``twistd`` with a node that stalls once, if a file ``stall-PID`` says how.

The node spins, sleeps or stops until the test deletes that file. Or it reports a queue until then.
"""

import os
import signal
import time
from contextlib import suppress
from pathlib import Path

from twisted.scripts.twistd import run

from minicloud.http.turns import TurnBudget
from minicloud.storage.fs import real_files
from minicloud.storage.storage import Storage

ORDER = Path(f"stall-{os.getpid()}")
real_sync = real_files._sync_descriptor
real_append = Storage.append


def order():
    with suppress(FileNotFoundError):
        return ORDER.read_text(encoding="ascii")


def sync(descriptor):
    if order() == "stop in a sync":
        os.kill(os.getpid(), signal.SIGSTOP)
    while order() == "sleep in a sync":
        time.sleep(0.05)
    real_sync(descriptor)


def append(*arguments):
    if order() == "spin":
        began_s, used_s = time.monotonic(), time.thread_time()
        while order():
            sum(range(100_000))
        share = (time.thread_time() - used_s) / (time.monotonic() - began_s)
        Path("processor-share").write_text(str(share), encoding="ascii")
    return real_append(*arguments)


def take_longest_wait_s(_turns):
    return 0.02 if order() == "queue" else 0.0


if __name__ == "__main__":
    real_files._sync_descriptor = sync
    Storage.append = append
    TurnBudget.take_longest_wait_s = take_longest_wait_s
    run()
