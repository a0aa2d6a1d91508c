"""``twistd`` without ``-n``: the node starts in the foreground, and moves to the background once it runs.

twistd itself would daemonize first, so errors at startup would not reach the terminal.
"""

from __future__ import annotations

import os
import sys
from functools import partial
from typing import Any

from twisted.internet.interfaces import IReactorDaemonize

PRIVATE_UMASK = 0o077
"""The umask that twistd sets for processes in the background."""

_STARTED = b"0"


def start_in_background(parent: Any, reactor: Any) -> None:
    """Fork, and continue in the child process. Set twistd's ``nodaemon`` option, so that twistd does not fork again.

    The original process waits until the child's reactor runs, and then exits with status 0. If the child exits earlier, the original
    process exits with the child's status.

    ``parent`` holds twistd's command-line options.
    """
    if sys.platform == "win32":  # pragma: no cover (twistd stays in the foreground there)
        return
    needs_hooks = IReactorDaemonize.providedBy(reactor)  # kqueue does not survive a fork
    if needs_hooks:
        reactor.beforeDaemonize()
    reading, writing = os.pipe()
    child = os.fork()
    if child:
        os.close(writing)
        started = os.read(reading, len(_STARTED))
        os._exit(0 if started else os.waitstatus_to_exitcode(os.waitpid(child, 0)[1]) & 0xFF)
    os.close(reading)
    if needs_hooks:
        reactor.afterDaemonize()
    parent["nodaemon"] = True
    if parent["umask"] is None:
        parent["umask"] = PRIVATE_UMASK
    reactor.callWhenRunning(partial(_detach, writing))


def _detach(writing: int) -> None:
    """Detach from the terminal, and let the waiting process exit."""
    if sys.platform == "win32":  # pragma: no cover
        return
    os.setsid()
    null = os.open(os.devnull, os.O_RDWR)
    for stream in range(3):
        os.dup2(null, stream)
    os.close(null)
    os.write(writing, _STARTED)
    os.close(writing)
