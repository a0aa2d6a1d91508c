"""Bugs in linearizable reads."""

from __future__ import annotations

import itertools

from minicloud.node.reads import Reads as NodeReads
from minicloud.raft import reads
from minicloud.raft.ready import ReadState
from minicloud.raft.role import Role
from minicloud.raft.state import PendingRead, ReadRounds, State
from tests.sim.planted.patcher import Patcher, bug


@bug("A leader serves reads without confirming that it still leads.")
def reads_without_a_round(patcher: Patcher) -> None:
    original = reads.begin_round

    def begin_round(raft):
        original(raft)
        for read in raft.leading.reads:
            if read.round:
                reads._respond(raft, read)
        raft.leading.reads = [read for read in raft.leading.reads if not read.round]

    patcher.set(reads, "begin_round", begin_round)


@bug("A leader serves reads before an entry of its term is committed.")
def reads_before_the_first_commit(patcher: Patcher) -> None:
    def has_work(raft):
        waiting = bool(raft.leading.reads) and raft.leading.reads[-1].round == 0
        return waiting and raft.reads.confirmed_round == raft.reads.round

    patcher.set(reads, "has_work", has_work)


@bug("A follower serves reads with its own commit index.")
def follower_asks_nobody(patcher: Patcher) -> None:
    original = reads.ask

    def ask(raft, request_id):
        if raft.role is Role.LEADER or raft.leader_id is None:
            return original(raft, request_id)
        raft.reads.done.append(ReadState(request_id, raft.commit_index))
        return True

    patcher.set(reads, "ask", ask)


@bug("A read does not wait until the node has applied the read index.")
def reads_before_it_is_applied(patcher: Patcher) -> None:
    original = NodeReads.complete_up_to
    patcher.set(NodeReads, "complete_up_to", lambda self, applied_index: original(self, 1 << 60))


@bug("An aborted read is served.")
def aborted_reads_are_served(patcher: Patcher) -> None:
    patcher.set(NodeReads, "aborted", lambda self, request_id: self.confirmed(request_id, 0))


@bug("A rejected read request counts as a read index.")
def rejection_counts_as_read_index(patcher: Patcher) -> None:
    def on_reply(raft, sender, message):
        if raft.reads.asked.pop(message.request_id, None) is not None:
            raft.reads.done.append(ReadState(message.request_id, message.read_index))

    patcher.react(reads.on_reply, on_reply)


@bug("A former leader serves read requests with its own commit index.")
def former_leader_serves_reads(patcher: Patcher) -> None:
    def refuse(raft, sender, message):
        reads._respond(raft, PendingRead(sender, message.request_id, 0, raft.commit_index))

    patcher.react(reads.reject, refuse)


@bug("A leader needs no other node to confirm its reads, and continues to lead without a majority.")
def leads_without_a_majority(patcher: Patcher) -> None:
    patcher.set(State, "is_active", lambda raft, node_id: True)
    original = reads.begin_round

    def begin_round(raft):
        original(raft)
        for progress in raft.progress.values():
            progress.round_acked = max(progress.round_acked, raft.reads.round)
        reads.confirm(raft)

    patcher.set(reads, "begin_round", begin_round)


@bug("The read index is one too low.")
def read_index_one_too_low(patcher: Patcher) -> None:
    original = ReadRounds.take_results

    def take_results(state):
        done, aborted = original(state)
        return tuple(ReadState(each.request_id, each.read_index - 1) for each in done), aborted

    patcher.set(ReadRounds, "take_results", take_results)


@bug("A repeated read request keeps its id, so a response from before a pause also counts for later reads.")
def reads_stay_valid_across_a_pause(patcher: Patcher) -> None:
    """As in etcd until March 2026 (https://github.com/etcd-io/etcd/pull/21399)."""
    original = NodeReads.aborted

    def aborted(self, request_id):
        if request_id in self._requests:
            self._ids = itertools.chain([request_id], self._ids)
        original(self, request_id)

    patcher.set(NodeReads, "aborted", aborted)


@bug("A leader that is deposed while it confirms reads serves them with the recorded index.")
def read_index_wins_against_a_change_of_leader(patcher: Patcher) -> None:
    """As in etcd until March 2026 (https://github.com/etcd-io/etcd/pull/21375)."""
    original = reads.abort_all

    def abort_all(raft):
        if raft.lead is not None:
            for read in raft.lead.reads:
                if read.round:
                    reads._respond(raft, read)
            raft.lead.reads = [read for read in raft.lead.reads if not read.round]
        original(raft)

    patcher.set(reads, "abort_all", abort_all)


def _confirm_if(patcher: Patcher, is_majority) -> None:
    def confirms_itself(raft, sender):
        return raft.commit_index >= raft.leading.term_start_index and is_majority(
            raft.configuration, raft.node_id, sender
        )

    patcher.set(reads, "confirms_itself", confirms_itself)


@bug("A learner's request confirms its read, like a voter's.")
def learner_confirms_its_read(patcher: Patcher) -> None:
    _confirm_if(patcher, lambda members, leader, sender: members.is_voter(leader) and members.quorum <= 2)


@bug("A follower's request confirms its read, however many voters there are.")
def any_two_voters_confirm_a_read(patcher: Patcher) -> None:
    _confirm_if(patcher, lambda members, leader, sender: members.is_voter(leader) and members.is_voter(sender))


@bug("A leader that is removing itself counts itself when a follower asks for a read.")
def removed_leader_confirms_a_read(patcher: Patcher) -> None:
    _confirm_if(patcher, lambda members, leader, sender: members.is_voter(sender) and members.quorum <= 2)


@bug("A follower's request confirms its read before an entry of the leader's term is committed.")
def follower_reads_before_the_first_commit(patcher: Patcher) -> None:
    patcher.set(reads, "confirms_itself", lambda raft, sender: raft.configuration.has_quorum((raft.node_id, sender)))


@bug("A follower's new read shares a request that is already under way.")
def read_joins_an_earlier_request(patcher: Patcher) -> None:
    original = NodeReads.request_confirmation

    def request_confirmation(self):
        if self._requests and self._raft.lead is None:
            next(iter(self._requests.values())).reads.update(self._new)
            self._new = {}
        original(self)

    patcher.set(NodeReads, "request_confirmation", request_confirmation)
