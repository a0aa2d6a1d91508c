"""The process of a node: moving to the background, and signals.

If ``twistd`` is run without ``-n``, the node starts in the foreground, and moves to the background
once it is running.

We do the daemonizing ourselves. twistd would daemonize before it starts the node, so errors at
startup would not reach the terminal.

The first SIGINT or SIGTERM stops a node gracefully, and a second signal ends it at once. SIGHUP and
SIGUSR1 make the node reopen its log file. After SIGHUP, it also looks for changes in its config.
"""

from __future__ import annotations

import os
import signal
import sys
from collections.abc import Callable
from functools import partial
from types import FrameType
from typing import Any

from twisted.internet.interfaces import IReactorDaemonize
from twisted.logger import Logger
from twisted.python.logfile import LogFile

PRIVATE_UMASK = 0o077  # The umask that twistd sets for processes in the background.

_STARTED = b"0"


_ENDING_SIGNALS = tuple(
    getattr(signal, name) for name in ("SIGINT", "SIGTERM", "SIGBREAK") if hasattr(signal, name)
)  # SIGBREAK is Ctrl+Break, on Windows only

# The signals that tools like logrotate send to make us reopen the log file.
_REOPENING_SIGNALS = tuple(getattr(signal, name) for name in ("SIGHUP", "SIGUSR1") if hasattr(signal, name))

SIGNAL_EXIT_BASE = 128  # By shell convention, a process killed by signal N has exit status 128 + N.

_log = Logger(namespace="minicloud.service.process")  # Users' log filters know this name.


def start_in_background(parent: Any, reactor: Any) -> None:
    """Fork, and continue in the child process.

    Set the option ``nodaemon`` in ``parent``, so that twistd does not fork again. The original
    process waits until the child's reactor runs, and then exits with status 0. If the child exits
    earlier, it exits with the child's status.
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


def reopen_on_signals(reactor: Any, file: LogFile | None, on_hangup: Callable[[], object]) -> None:
    """Let SIGHUP and SIGUSR1 reopen the log file, if any.

    Without a handler, they would end the process. ``on_hangup`` is called afterwards, so that its
    lines reach the new file.
    """

    def reopen() -> None:
        if file is None:
            return
        try:
            # Check first that the path can be opened. If it cannot, we keep logging to the old
            # file.
            LogFile.fromFullPath(file.path).close()
        except OSError as error:
            _log.error("cannot reopen the log file {path}: {reason}", path=file.path, reason=error.strerror)
        else:
            file.reopen()

    def received(number: int, frame: FrameType | None) -> None:
        reactor.callFromThread(reopen)
        if signal.Signals(number).name == "SIGHUP":
            reactor.callFromThread(on_hangup)

    for number in _REOPENING_SIGNALS:
        signal.signal(number, received)


class EndingSignals:
    """Replaces the reactor's own handlers, so that a graceful stop ends with status 0.

    With those, the signal would kill the process after the shutdown. ``stop`` is called once, in
    the reactor thread. ``exit_at_once`` ends the process with the given status.
    """

    def __init__(
        self, reactor: Any, stop: Callable[[], object], exit_at_once: Callable[[int], object] = os._exit
    ) -> None:
        self._reactor = reactor
        self._stop = stop
        self._exit_at_once = exit_at_once
        self._is_stopping = False

    def install(self) -> None:
        """Call this in the main thread after the reactor has started.

        Otherwise, the reactor would overwrite the handlers.
        """
        for number in _ENDING_SIGNALS:
            signal.signal(number, self.received)

    def received(self, number: int, frame: FrameType | None) -> None:
        # A handler may interrupt any code, so the graceful shutdown is scheduled on the reactor.
        if self._is_stopping:
            self._exit_at_once(SIGNAL_EXIT_BASE + number)
            return
        self._is_stopping = True
        self._reactor.callFromThread(self._begin, signal.Signals(number).name)

    def _begin(self, name: str) -> None:
        _log.info("stopping on {signal}; a second signal ends the process at once", signal=name)
        self._stop()
