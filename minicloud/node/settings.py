"""The settings of a node, and its fixed times."""

from __future__ import annotations

from attrs import frozen

from minicloud.raft.settings import RaftSettings

TICK_MS = 10
"""Length of a tick. It is also the shortest heartbeat interval. A hundred ticks a second cost almost nothing."""

TICK_S = TICK_MS / 1000

NO_LEADER_TIMEOUT_S = 1.0
"""How long a request waits while no leader is known. Usually, there is a new leader within a few hundredths of a second. If a
majority is missing, requests fail after this time."""


@frozen
class NodeSettings:
    """The settings that matter to a node. :mod:`minicloud.config` has their defaults, and has checked them."""

    node_id: str
    election_timeout_ms: tuple[int, int]
    """Range from which each election timeout is drawn."""
    heartbeat_ms: int
    """Interval between a leader's heartbeats."""
    snapshot_entries: int | None
    """A snapshot is due after this many applied entries, or sooner if the log is large (see ``snapshots.LOG_SHARE``). If None, only
    the size of the log counts."""
    snapshot_trailing_entries: int
    """Entries that stay in the log although a snapshot covers them, for followers that lag a little."""

    def raft_settings(self) -> RaftSettings:
        """Return the settings of consensus, with these times in ticks."""
        low, high = (max(1, milliseconds // TICK_MS) for milliseconds in self.election_timeout_ms)
        return RaftSettings(election_timeout_ticks=(low, high), heartbeat_ticks=max(1, self.heartbeat_ms // TICK_MS))
