"""What observes a node: the callbacks for its metrics, and the audit log."""

from __future__ import annotations

from collections.abc import Callable

from attrs import define

from minicloud.audit.log import AuditLog


def _ignore(*values: float) -> None: ...


@define
class NodeInstruments:
    """One callback for each event. They run on the reactor, so they must be quick."""

    election_started: Callable[[], None] = _ignore  # This node voted for itself in a new term.
    leader_changed: Callable[[], None] = _ignore  # This node learned of a new leader.
    committed: Callable[[int], None] = _ignore  # This many entries of any kind were committed.
    applied: Callable[[int], None] = _ignore  # This many commands were applied to the store.
    proposal_failed: Callable[[], None] = _ignore  # A queued proposal was rejected, was lost, or has timed out.
    # Time from a proposal to its outcome. Proposals that are appended and applied together count as
    # one measurement.
    commit_seconds: Callable[[float], None] = _ignore
    # A snapshot was saved. The arguments are its size in bytes and the seconds spent.
    snapshot_taken: Callable[[int, float], None] = _ignore
    fsync: Callable[[float], None] = _ignore  # Syncing the log to disk took this many seconds.
    file_damaged: Callable[[], None] = _ignore  # The snapshot or a segment of the log was found to be damaged.
    audit: AuditLog | None = None  # Gets a line for each applied change.


@define
class Operations:
    """What this node has served since its start. Only the leader counts a forwarded operation."""

    puts: int = 0  # Applied puts and adds, including those in transactions and imports.
    gets: int = 0  # Reads of a key, including misses and reads in transactions.
    deletes: int = 0  # Applied deletes, including those in transactions. A prefix delete counts each key.
