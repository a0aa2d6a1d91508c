"""Each node uses the configurations in its log, and a committed configuration is the same on all nodes (thesis, section 4.1)."""

from __future__ import annotations

import itertools
from typing import TYPE_CHECKING

from minicloud.raft.configuration import Configuration
from minicloud.raft.log import RaftLog
from tests.sim.violation import Violation

if TYPE_CHECKING:
    from tests.sim.process import Process


class ConfigurationSafety:
    """Compares the configurations that a node uses with those in its log, and with the committed ones."""

    def __init__(self) -> None:
        self._committed: dict[int, Configuration] = {}
        """By the index of its entry."""

    def after(self, process: Process) -> None:
        raft = process.raft
        log = process.raft.log
        key = (log.configuration_index, raft.commit_index, log.base_index, log.last_index)
        if process.seen.get("configuration safety") == key:
            return
        process.seen["configuration safety"] = key
        for (old, _), (new, _) in itertools.pairwise(log._configurations):
            if old >= new:
                raise Violation("configuration safety", f"{process.name}: the configuration of {new} follows {old}")
        for index, configuration in log._configurations:
            if index > log.last_index or (index > log.base_index and not _are_equal(_at(log, index), configuration)):
                raise Violation(
                    "configuration safety", f"{process.name}: entry {index} does not have {configuration.voters}"
                )
        self._check_committed(process)

    def _check_committed(self, process: Process) -> None:
        raft = process.raft
        index, configuration = raft.committed_configuration
        if index > raft.commit_index:
            return
        # Neither a configuration nor the committed one at an index ever changes, so they are compared once.
        if index and process.seen.get("committed configuration") != (index, configuration):
            process.seen["committed configuration"] = (index, configuration)
            if self._committed.setdefault(index, configuration) != configuration:
                detail = f"{process.name}: another node has committed another configuration at {index}"
                raise Violation("configuration safety", detail)
        newest = max([known for known in self._committed if known <= raft.commit_index], default=0)
        if newest != index:
            raise Violation(
                "configuration safety", f"{process.name} uses the configuration at {index}, but {newest} is committed"
            )


def _at(log: RaftLog, index: int) -> Configuration | None:
    return log.between(index, index)[0].configuration


def _are_equal(one: Configuration | None, other: Configuration) -> bool:
    return one is other or one == other  # usually the same object, and comparing them is slow
