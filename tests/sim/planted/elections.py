"""Bugs in elections, terms and timers."""

from __future__ import annotations

from minicloud.node.driver import Driver
from minicloud.raft import election, terms
from minicloud.raft.configuration import Configuration
from minicloud.raft.entries import HardState
from minicloud.raft.log import RaftLog
from minicloud.raft.messages import VoteReply
from minicloud.raft.role import Role
from minicloud.storage.storage import Storage
from tests.sim.planted.patcher import Patcher, bug, send_before_disk


@bug("A voter accepts candidates whose log lacks entries that its own has.")
def votes_for_any_log(patcher: Patcher) -> None:
    patcher.set(RaftLog, "is_up_to_date", lambda log, last_index, last_term: True)


@bug("A voter accepts every candidate, even if it has voted in that term.")
def votes_twice(patcher: Patcher) -> None:
    original = election.on_vote_request

    def on_vote_request(raft, sender, message):
        raft.voted_for = ""
        original(raft, sender, message)

    patcher.react(original, on_vote_request)


@bug("The term is saved, but not the vote.")
def vote_not_saved(patcher: Patcher) -> None:
    original = Storage.save_hard_state
    patcher.set(Storage, "save_hard_state", lambda storage, state: original(storage, HardState(state.current_term, "")))


@bug("Neither term nor vote is saved.")
def hard_state_not_saved(patcher: Patcher) -> None:
    patcher.set(Driver, "_save_hard_state", lambda driver, ready: None)


@bug("The term is only saved together with a vote.")
def term_saved_only_with_a_vote(patcher: Patcher) -> None:
    original = Storage.save_hard_state
    patcher.set(
        Storage, "save_hard_state", lambda storage, state: original(storage, state) if state.voted_for else None
    )


@bug("Votes are sent before they are saved.")
def vote_reply_before_disk(patcher: Patcher) -> None:
    send_before_disk(patcher, VoteReply)


@bug("A candidate does not save the vote for itself.")
def forgets_own_vote(patcher: Patcher) -> None:
    original = election.begin_election

    def begin_election(raft, transferred=False):
        original(raft, transferred)
        raft.voted_for = ""

    patcher.set(election, "begin_election", begin_election)


@bug("Pre-votes count as votes.")
def pre_votes_counted_as_votes(patcher: Patcher) -> None:
    original = election.begin_election

    def begin_election(raft, transferred=False):
        votes = {voter: granted for voter, granted in raft.votes.items() if voter != raft.node_id}
        original(raft, transferred)
        raft.votes.update(votes)

    patcher.set(election, "begin_election", begin_election)


@bug("Rejected votes count, too.")
def refusals_counted_as_votes(patcher: Patcher) -> None:
    patcher.set(election, "_in_favour", lambda raft: list(raft.votes))


@bug("A leader needs one vote less than a majority.")
def minority_elects(patcher: Patcher) -> None:
    patcher.set(
        Configuration,
        "has_quorum",
        lambda self, node_ids: sum(map(frozenset(node_ids).__contains__, self.voters)) >= self.quorum - 1,
    )


@bug("A new leader appends no entry of its term, and assumes that it knows the commit index.")
def no_entry_at_the_start_of_a_term(patcher: Patcher) -> None:
    original = election._become_leader

    def become_leader(raft):
        append = raft.append
        raft.append = lambda kind: 0
        original(raft)
        raft.append = append

    patcher.set(election, "_become_leader", become_leader)


@bug("Messages of newer terms are ignored.")
def newer_terms_ignored(patcher: Patcher) -> None:
    original = terms.accept_term

    def accept_term(raft, sender, message):
        return message.term <= raft.current_term and original(raft, sender, message)

    patcher.set(terms, "accept_term", accept_term)


@bug("A leader continues when it hears of a newer term.")
def leads_on_in_a_newer_term(patcher: Patcher) -> None:
    original = terms.become_follower

    def become_follower(raft, term, leader_id):
        if raft.role is Role.LEADER and term > raft.current_term and leader_id is None:
            raft.current_term = term
            raft.voted_for = ""
        else:
            original(raft, term, leader_id)

    patcher.set(terms, "become_follower", become_follower)


@bug("Election timeouts have no effect.")
def no_elections(patcher: Patcher) -> None:
    patcher.set(election, "tick", lambda raft: None)
