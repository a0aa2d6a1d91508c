"""A leader steps down when no majority responds (thesis, section 6.2). A new leader may wait first.

On a link that loses packets, TCP often stalls for longer than an election timeout. A message counts
only if it arrives in the term in which it was sent. If each stall ended the term, a large message
would never count. So a leader that has committed nothing yet *waits* for a silent voter to which
data is still on its way. That is safe, because each read and each write still needs a majority.

A waiting leader sends neither heartbeats nor new entries, so that a majority which it cannot hear
can elect another leader. The replies to its earlier heartbeats tell it when the stall is over.
"""

from __future__ import annotations

from minicloud.raft import reads, terms
from minicloud.raft.state import Leadership, State

PATIENT_TIMEOUTS = 10  # How long a new leader waits for a silent voter, in multiples of the shortest election timeout.


def tick(raft: State, lead: Leadership) -> bool:
    """Return whether a majority responds. If none does, wait or step down."""
    responsive = [node_id for node_id in lead.progress if _is_responsive(raft, node_id)]
    if raft.configuration.has_quorum([raft.node_id, *responsive]):
        lead.is_waiting = False
        return True
    if _may_wait(raft, lead):
        lead.is_waiting = True
        for node_id in responsive:
            lead.progress[node_id].excused_until_tick = raft.tick_count + raft.settings.election_timeout_ticks[0]
    else:
        terms.become_follower(raft, raft.current_term, None)
    return False


def invite(raft: State, node_id: str) -> None:
    """A waiting leader sends a heartbeat to a silent member that now asks for a pre-vote.

    The member may have missed the earlier heartbeats, and its reply may complete a majority.
    """
    lead = raft.lead
    if lead is not None and lead.is_waiting and node_id in lead.progress and not _is_responsive(raft, node_id):
        reads.send_heartbeat(raft, node_id)


def _is_responsive(raft: State, node_id: str) -> bool:
    return raft.is_active(node_id) or raft.tick_count < raft.progress[node_id].excused_until_tick


def _may_wait(raft: State, lead: Leadership) -> bool:
    """Return whether this leader is new, and the voters that receive data would give a majority."""
    if raft.commit_index >= lead.term_start_index:
        return False
    since_tick = raft.tick_count - PATIENT_TIMEOUTS * raft.settings.election_timeout_ticks[0]
    expected = [
        node_id
        for node_id, progress in lead.progress.items()
        if progress.last_contact_tick > since_tick
        if progress.is_receiving(raft.tick_count) or _is_responsive(raft, node_id)
    ]
    return raft.configuration.has_quorum([raft.node_id, *expected])
