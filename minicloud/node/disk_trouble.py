"""Decides how the node reacts to a disk problem: it pauses, halts or exits.

In each case, the node acknowledges no more writes while the problem lasts. A *drain* is one run of
the driver's loop that saves, sends and applies entries, see :mod:`minicloud.node.driver`.

=============================  ==================  ===============================================
trouble                        the node            why
=============================  ==================  ===============================================
the disk is full               pauses and retries  nothing was changed, and the problem may end
the files are unreachable, or  pauses and retries  the same
cannot be written
a file is gone or replaced,    halts for good      a restart would lack data, so the node's memory
or somebody has added one                          may be the last copy of that data
a write or a sync has failed   exits               nobody knows what is on the disk
=============================  ==================  ===============================================
"""

from __future__ import annotations

from collections.abc import Callable
from contextlib import suppress
from functools import partial
from typing import Protocol

from twisted.internet.interfaces import IDelayedCall, IReactorTime
from twisted.logger import Logger

from minicloud.node.conditions import Conditions, NodeCondition
from minicloud.node.slices import Guard
from minicloud.raft.core import Raft
from minicloud.storage.errors import DiskUnavailable, FolderUnreachable, StorageError
from minicloud.storage.storage import Storage

DISK_RETRY_S = 1.0  # How often a paused node tries its disk again.

# The conditions of a paused node. At most one of them holds.
_PAUSES = (NodeCondition.DISK_FULL, NodeCondition.FOLDER_UNREACHABLE)

_log = Logger()


class DiskUser(Protocol):
    is_running: bool
    raft: Raft
    storage: Storage
    conditions: Conditions

    def pause(self, *, is_folder_unreachable: bool) -> None:
        """Stop saving, sending and applying entries, and step down if this node leads."""

    def halt_for_lost_data(self, problem: str) -> None:
        """Stop using the disk for good."""

    def wake(self) -> None:
        """Schedule a drain."""


class DiskTrouble:
    def __init__(self, driver: DiskUser, reactor: IReactorTime, guard: Guard, drain: Callable[[], None]) -> None:
        """``drain`` repeats the work that failed, and calls :meth:`pause` if it fails again."""
        self._driver = driver
        self._conditions = driver.conditions
        self._reactor = reactor
        self._guard = guard
        self._drain = drain
        self._retry: IDelayedCall | None = None  # The next attempt to use the disk; None unless the node is paused.

    # Pausing and retrying

    def pause(self, error: DiskUnavailable) -> None:
        is_unreachable = isinstance(error, FolderUnreachable)
        if is_unreachable:
            problem = (
                f"This node cannot reach its data directory ({error}). It has paused, and will continue when it can."
            )
            self._report(NodeCondition.FOLDER_UNREACHABLE, problem)
        else:
            problem = f"The disk of this node is full ({error}). The node will continue when there is space."
            self._report(NodeCondition.DISK_FULL, problem)
        self._driver.pause(is_folder_unreachable=is_unreachable)
        self._retry = self._reactor.callLater(DISK_RETRY_S, self._try_again)

    def _report(self, condition: NodeCondition, problem: str) -> None:
        """Make ``condition`` the only reason for the pause, and log it if it is new."""
        if not self._conditions.problem(condition):
            for each in _PAUSES:
                self._conditions.set(each, problem if each is condition else "")
            _log.error("{problem}", problem=problem)

    def _try_again(self) -> None:
        """Check the files, and then repeat the drain. Either step may pause the node again."""
        self._retry = None
        self.check_folder()
        if self._retry is None:
            self._drain()
        if self._retry is None and self._driver.is_running and not self._conditions.unusable_folder_reason:
            self._resume()

    def _resume(self) -> None:
        if self._conditions.problem(NodeCondition.DISK_FULL):
            _log.info("there is space on the disk again")
        else:
            _log.info("the data directory can be reached again")
        for condition in _PAUSES:
            self._conditions.set(condition, "")
        self._driver.wake()

    def stop(self) -> None:
        if self._retry is not None and self._retry.active():
            self._retry.cancel()
        self._retry = None

    # Halting

    def check_folder(self) -> None:
        """Halt the node if a file is lost. Pause it if the files cannot be checked."""
        try:
            self._halt_if_data_is_lost()
        except FolderUnreachable as error:
            if self._retry is None and not self._conditions.unusable_folder_reason:
                self._guard(partial(self.pause, error))

    def halt_if_caused_by_lost_data(self, error: Exception) -> bool:
        """Return whether a lost file explains ``error``.

        If so, the node halts, and the process must not exit, because its memory may be the last
        copy of the data.
        """
        if not (self._driver.is_running and isinstance(error, StorageError)):
            return False
        with suppress(FolderUnreachable):
            self._halt_if_data_is_lost()
        return bool(self._conditions.problem(NodeCondition.DATA_LOST))

    def _halt_if_data_is_lost(self) -> None:
        """Halt the node if a file is gone, replaced or foreign. Raises FolderUnreachable."""
        if not self._driver.is_running or self._conditions.problem(NodeCondition.DATA_LOST):
            return
        raft = self._driver.raft
        if path := self._driver.storage.detect_lost_file(is_only_voter=raft.configuration.voters == (raft.node_id,)):
            problem = (
                f"The data of this node is lost: {path} was deleted, cut short or moved, "
                "or another program has written it. "
                "This node serves only reads with ?stale. If a majority has lost its data, "
                "first save the keys from memory: cloudctl backup --stale FILE. "
                "Do not just restart this node: cloudctl status says what to do."
            )
            _log.error("{problem}", problem=problem)
            self._driver.halt_for_lost_data(problem)
