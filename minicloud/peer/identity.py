"""The identities of the two sides of a link."""

from __future__ import annotations

from collections.abc import Callable

from attrs import frozen

from minicloud.wire.handshake import FIRST_FORMAT, FORMAT


@frozen
class LocalPeer:
    """This node, as it identifies itself in a handshake."""

    node_id: str
    instance_id: str
    """Identifies the node's data folder."""
    cluster_id: Callable[[], str]
    """Returns the cluster that this node belongs to; empty until it belongs to one."""
    configuration_index: Callable[[], int]
    """Returns the log index of the newest configuration in this node's log, committed or not; 0 if none."""
    format: int = FORMAT
    """The newest format that this node understands. A format is a version number for entries and messages."""
    cluster_format: Callable[[], int] = lambda: FIRST_FORMAT
    """Returns the format that the cluster uses. A peer with a lower ``format`` is rejected."""
    max_store_bytes: int = 0
    """The largest store that this node can hold, in bytes; 0 if it knows no limit."""


@frozen
class RemotePeer:
    """The other side, as it identified itself. Trusted only after the handshake is complete."""

    node_id: str
    instance_id: str
    cluster_id: str
    """Empty if it does not belong to a cluster yet."""
    configuration_index: int = 0
    """Log index of the newest configuration in the peer's log. Only diallers send it."""
    format: int = FIRST_FORMAT
    """The newest format of entries and messages that it understands."""
    expected_instance_id: str = ""
    """The instance id that a dialler expects of us; empty if it does not know."""
    max_store_bytes: int = 0
    """The largest store that it can hold, in bytes; 0 if it reports no limit."""
