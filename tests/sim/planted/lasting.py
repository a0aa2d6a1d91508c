"""Bugs that heal with the fault that shows them. Only seeds with a lasting fault catch these."""

from __future__ import annotations

import functools

from minicloud.client.renewals import Renewed
from minicloud.client.streams import mirror_feed
from minicloud.client.streams.connector import Connector
from minicloud.common.durations import DEFAULT_TIMEOUT_S
from minicloud.node import contact
from minicloud.raft import election
from tests.sim.planted import patcher as patchers
from tests.sim.planted.patcher import Patcher

bug = functools.partial(patchers.bug, needs_programs=True, needs_lasting_fault=True)


@bug("A node campaigns only after all voters have answered its pre-vote.", needs_kind="lose_minority")
def election_waits_for_all_voters(patcher: Patcher) -> None:
    count = election._count_pre_vote

    def count_when_complete(raft, voter, granted):
        raft.votes.setdefault(voter, granted)
        if len(raft.votes) == len(raft.configuration.voters):
            count(raft, voter, granted)

    patcher.set(election, "_count_pre_vote", count_when_complete)


@bug("A node lets its clients go only after a minute without a leader.", needs_kind="cut_minority")
def lost_leader_is_noticed_late(patcher: Patcher) -> None:
    patcher.set(contact, "MIN_LOST_AFTER_S", 60.0)


@bug("A mirror or a watch reconnects to the server that has just ended its stream.", needs_kind="cut_minority")
def mirror_returns_to_a_cut_off_node(patcher: Patcher) -> None:
    patcher.set(Connector, "demote", lambda connector, server: None)


@bug("A renewal's timeout ignores the TTL, so a block goes on after its lock has expired.", needs_kind="cut_site")
def holder_is_told_too_late(patcher: Patcher) -> None:
    send = Renewed._send_renewal
    patcher.set(Renewed, "_send_renewal", lambda held, keys: send(held, keys.with_timeout(DEFAULT_TIMEOUT_S)))


@bug("A mirror counts as current for a minute after its node's last heartbeat.", needs_kind="freeze_minority")
def mirror_is_stale_too_late(patcher: Patcher) -> None:
    patcher.set(mirror_feed, "STALE_AFTER_S", 60.0)
