"""Bugs in membership changes."""

from __future__ import annotations

from attrs import evolve

from minicloud.peer.interface import PeerAddress
from minicloud.peer.links import PeerLinks
from minicloud.raft import membership, replication
from minicloud.raft.entries import EntryKind
from minicloud.raft.log import RaftLog
from minicloud.raft.progress import Acknowledged
from minicloud.raft.state import State
from tests.sim.planted.patcher import Patcher, bug


@bug("A leader changes the configuration while the last change is not committed.")
def two_changes_at_once(patcher: Patcher) -> None:
    patcher.set(membership, "change_is_pending", lambda raft: raft.commit_index < raft.leading.term_start_index)


@bug("A new leader changes the configuration before an entry of its term is committed.")
def change_before_the_first_commit(patcher: Patcher) -> None:
    patcher.set(membership, "change_is_pending", lambda raft: raft.configuration_index > raft.commit_index)


@bug("A configuration stays in force after its entry was truncated.")
def truncation_keeps_the_configuration(patcher: Patcher) -> None:
    original = RaftLog.truncate_from

    def truncate_from(log, index):
        configurations = list(log._configurations)
        original(log, index)
        log._configurations = configurations

    patcher.set(RaftLog, "truncate_from", truncate_from)


@bug("After a restart, an older configuration in the log replaces that of the snapshot.")
def old_configuration_returns(patcher: Patcher) -> None:
    original = RaftLog.__init__

    def init(log, snapshot, entries):
        original(log, snapshot, entries)
        kept = [(entry.index, entry.configuration) for entry in entries if entry.configuration is not None]
        log._configurations = [log._configurations[0], *kept]

    patcher.set(RaftLog, "__init__", init)


@bug("Learners count towards the majority for commits.")
def learners_commit(patcher: Patcher) -> None:
    def commit(raft):
        values = [progress.match_index for progress in raft.progress.values()]
        if raft.configuration.get(raft.node_id) is not None:
            values.append(raft.log.stable_index)
        index = sorted(values, reverse=True)[raft.configuration.quorum - 1]
        if index > raft.commit_index and raft.log.term_at(index) == raft.current_term:
            raft.commit_index = index

    patcher.set(replication, "commit", commit)


@bug("A learner becomes a voter as soon as it responds.")
def learner_promoted_at_once(patcher: Patcher) -> None:
    patcher.set(membership, "_is_still_caught_up", lambda raft, progress: True)


@bug("A learner that once caught up becomes a voter, however far it has fallen behind since.")
def learner_stays_caught_up(patcher: Patcher) -> None:
    patcher.set(membership, "_is_still_caught_up", lambda raft, progress: progress.caught_up)


@bug("A leader counts its own log although it is no longer a voter.")
def removed_leader_counts_itself(patcher: Patcher) -> None:
    def commit(raft):
        voters = [voter for voter in raft.configuration.voters if voter != raft.node_id]
        values = sorted([raft.log.stable_index, *(raft.progress[voter].match_index for voter in voters)], reverse=True)
        index = values[raft.configuration.quorum - 1]
        if index > raft.commit_index and raft.log.term_at(index) == raft.current_term:
            raft.commit_index = index

    patcher.set(replication, "commit", commit)


@bug("A node that has lost its data votes under its old identity.")
def wiped_node_votes(patcher: Patcher) -> None:
    original = PeerLinks.set_peers

    def set_peers(self, peers, *others):
        without_instances = {node_id: PeerAddress(address.raft_addr, "") for node_id, address in peers.items()}
        original(self, without_instances, *others)

    patcher.set(PeerLinks, "set_peers", set_peers)


@bug("A second process with a member's data folder gets its links.")
def clone_is_accepted(patcher: Patcher) -> None:
    patcher.set(PeerLinks, "_links_duplicated_by", lambda links, remote: [])
    old_copy_is_accepted.plant(patcher)


@bug("A node takes part although its log lacks what it has acknowledged.")
def old_copy_is_accepted(patcher: Patcher) -> None:
    patcher.set(Acknowledged, "is_missing_from", lambda seen, current_term, last_index: False)


@bug("Nodes of another cluster can join with their data.")
def other_cluster_joins(patcher: Patcher) -> None:
    original = PeerLinks.__init__

    def init(self, reactor, local, *args, **kw):
        original(self, reactor, evolve(local, cluster_id=lambda: local.cluster_id() and "c" * 32), *args, **kw)

    patcher.set(PeerLinks, "__init__", init)
    wiped_node_votes.plant(patcher)


@bug("One change removes two members.")
def two_removals_in_one_change(patcher: Patcher) -> None:
    original = State.append

    def append(raft, kind, configuration=None):
        voters = configuration.voters if configuration is not None else ()
        if kind is EntryKind.CONFIGURATION and len(voters) > 2 and len(voters) < len(raft.configuration.voters):
            other = next(voter for voter in voters if voter != raft.node_id)
            configuration = configuration.without(other)
        return original(raft, kind, configuration)

    patcher.set(State, "append", append)
