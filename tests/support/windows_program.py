"""Runs ``twistd`` or ``cloudctl`` on Windows, so that a test can signal it: ``python -P windows_program.py twistd -n minicloud``.

Windows cannot send a signal to a single process. So the test sets a named event, and the process raises the signal itself.
"""

import ctypes
import os
import signal
import sys
import threading

KILL = signal.SIGABRT
"""Ends the process at once, between any two Python instructions of its main thread."""

_FOREVER = ctypes.c_ulong(0xFFFFFFFF)


def event(process_id: int, number: int) -> ctypes.c_void_p:
    """Return the event that stands for a signal to a process."""
    create = ctypes.WinDLL("kernel32").CreateEventW
    create.restype = ctypes.c_void_p
    return ctypes.c_void_p(create(None, False, False, f"minicloud-test-{process_id}-{number:d}"))


def _relay(number: int) -> None:
    awaited = event(os.getpid(), number)
    while ctypes.windll.kernel32.WaitForSingleObject(awaited, _FOREVER) == 0:
        signal.raise_signal(number)


def send(process_id: int, number: int) -> None:
    """Make a process that runs this file raise a signal."""
    sent = event(process_id, number)
    assert ctypes.windll.kernel32.SetEvent(sent)
    ctypes.windll.kernel32.CloseHandle(sent)


if __name__ == "__main__":
    signal.signal(KILL, lambda *_: ctypes.windll.kernel32.TerminateProcess(ctypes.c_void_p(-1), 1))
    for relayed in (signal.SIGINT, signal.SIGTERM, KILL):
        threading.Thread(target=_relay, args=(relayed,), daemon=True).start()
    del sys.argv[0]
    if sys.argv[0] == "twistd":
        from twisted.scripts.twistd import run as main
    else:
        from minicloud.cli.main import main
    sys.exit(main())
