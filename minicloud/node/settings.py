"""The settings of a node, and its timing constants."""

from __future__ import annotations

from attrs import field, frozen

from minicloud.node.memory import MemoryBudget
from minicloud.raft.settings import RaftSettings

TICK_MS = 10
"""Length of a tick. It is also the shortest heartbeat interval. A hundred ticks a second cost almost nothing."""

TICK_S = TICK_MS / 1000

NO_LEADER_TIMEOUT_S = 1.0
"""How long a request waits while no leader is known. An election is usually much faster, so a longer wait suggests a lost quorum."""


@frozen
class NodeSettings:
    """The settings that matter to a node. :mod:`minicloud.config` supplies the defaults and validates the values."""

    node_id: str
    election_timeout_ms: tuple[int, int]
    """Range from which each election timeout is drawn."""
    heartbeat_ms: int
    """Interval between a leader's heartbeats."""
    snapshot_entries: int | None
    """Number of applied entries after which a snapshot is due; None for no such limit. Either way, a snapshot is also due when the
    log is large, see ``snapshots.LOG_SHARE``."""
    snapshot_trailing_entries: int
    """Compaction keeps this many old entries in the log, for followers that lag a little."""
    memory: MemoryBudget = field(factory=MemoryBudget)
    """By default, the store has no limit."""

    def raft_settings(self) -> RaftSettings:
        """Return the Raft settings, with milliseconds converted to ticks."""
        low, high = (max(1, milliseconds // TICK_MS) for milliseconds in self.election_timeout_ms)
        return RaftSettings(election_timeout_ticks=(low, high), heartbeat_ticks=max(1, self.heartbeat_ms // TICK_MS))
