"""Linearizable reads without writing to the log: ReadIndex (thesis, section 6.4).

The leader records its commit index, and confirms with one round of heartbeats that it still leads. Any store that has
applied that index may then serve the read. All waiting reads share the next round.
"""

from __future__ import annotations

from minicloud.raft.messages import Heartbeat, ReadIndexReply, ReadIndexRequest
from minicloud.raft.ready import ReadState
from minicloud.raft.state import PendingRead, State


def ask(raft: State, request_id: int) -> bool:
    """Request the index for a read on this node; return False if no leader is known."""
    if raft.lead is not None:
        raft.lead.reads.append(PendingRead(raft.node_id, request_id))
        return True
    if raft.leader_id is None:
        return False
    raft.reads.asked[request_id] = raft.tick_count
    raft.send(raft.leader_id, ReadIndexRequest(raft.current_term, request_id))
    return True


def on_request(raft: State, sender: str, message: ReadIndexRequest) -> None:
    """On the leader: queue a follower's read."""
    raft.leading.reads.append(PendingRead(sender, message.request_id))


def reject(raft: State, sender: str, message: ReadIndexRequest) -> None:
    """Reject a follower's read, because this server is not the leader."""
    raft.send(sender, ReadIndexReply(raft.current_term, message.request_id, read_index=0))


def on_reply(raft: State, sender: str, message: ReadIndexReply) -> None:
    """On a follower: process the leader's response, if the read still waits for it."""
    if raft.reads.asked.pop(message.request_id, None) is None:
        return
    if message.read_index:
        raft.reads.done.append(ReadState(message.request_id, message.read_index))
    else:
        raft.reads.aborted.append(message.request_id)


def has_work(raft: State) -> bool:
    """Return whether reads are waiting and a new round can begin.

    Only one round runs at a time. A new leader must first commit its no-op. Until then, its commit index may be out of date
    (thesis, section 6.4, step 1).
    """
    lead = raft.leading
    waiting = bool(lead.reads) and lead.reads[-1].round == 0
    return waiting and raft.reads.confirmed_round == raft.reads.round and raft.commit_index >= lead.term_start_index


def begin_round(raft: State) -> None:
    """Begin a round for all waiting reads, if one can begin."""
    if not has_work(raft):
        return
    raft.reads.round += 1
    for read in raft.leading.reads:
        if read.round == 0:
            read.round, read.read_index = raft.reads.round, raft.commit_index
    for voter in raft.configuration.voters:
        if voter != raft.node_id:
            send_heartbeat(raft, voter)
    confirm(raft)  # a sole voter needs no responses


def send_heartbeat(raft: State, node_id: str) -> None:
    """Send a heartbeat with the newest round. Its commit index covers only entries that the follower is known to hold."""
    progress = raft.progress[node_id]
    commit_index = 0 if progress.may_lack_entries else min(raft.commit_index, progress.match_index)
    progress.commit_sent = max(progress.commit_sent, commit_index)
    raft.send(node_id, Heartbeat(raft.current_term, commit_index, raft.reads.round))


def confirm(raft: State) -> None:
    """Complete the reads of each round that a majority has echoed."""
    state = raft.reads
    echoed = raft.configuration.quorum_value(
        lambda voter: state.round if voter == raft.node_id else raft.progress[voter].round_acked
    )
    if echoed <= state.confirmed_round:
        return
    state.confirmed_round = echoed
    lead = raft.leading
    for read in lead.reads:
        if 0 < read.round <= echoed:
            _respond(raft, read)
    lead.reads = [read for read in lead.reads if read.round == 0 or read.round > echoed]


def tick(raft: State) -> None:
    """Abort reads whose response is overdue, because a message may have been lost. The driver retries them."""
    limit = raft.settings.election_timeout_ticks[0]
    overdue = [request_id for request_id, since in raft.reads.asked.items() if raft.tick_count - since >= limit]
    for request_id in overdue:
        del raft.reads.asked[request_id]
    raft.reads.aborted.extend(overdue)


def abort_all(raft: State) -> None:
    """Abort all reads under way, because the leader may have changed."""
    state = raft.reads
    state.aborted.extend(state.asked)
    state.asked = {}
    if raft.lead is not None:
        state.aborted.extend(read.request_id for read in raft.lead.reads if read.requester == raft.node_id)
        raft.lead.reads = []
    state.confirmed_round = state.round


def _respond(raft: State, read: PendingRead) -> None:
    if read.requester == raft.node_id:
        raft.reads.done.append(ReadState(read.request_id, read.read_index))
    else:
        raft.send(read.requester, ReadIndexReply(raft.current_term, read.request_id, read.read_index))
