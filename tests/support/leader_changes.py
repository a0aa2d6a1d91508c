"""Made-up entries for ``leader_changes`` in a node's status."""

import msgspec

from minicloud.common.status import LeaderChangeDocument


def record(saw, term=1, seconds_ago=250.0, **fields):
    """Return what a node saw when node1 lost the leadership to node2."""
    usual = {
        "old_leader": "node1",
        "old_term": term,
        "new_leader": "node2",
        "new_term": term + 1,
        "seconds_ago": seconds_ago,
        "contact_seconds_ago": seconds_ago + 1,
        "silent_ms": 700,
        "saw": saw,
        "lost_voters": {},
        "stall_ms": 0,
        "stall_kind": None,
        "was_absent": False,
    }
    return msgspec.to_builtins(LeaderChangeDocument(**usual | fields))


def stalled(kind, **fields):
    """Return the record of a node that has stalled for 3 s."""
    return record("newer_term", stall_ms=3000, stall_kind=kind, **fields)
