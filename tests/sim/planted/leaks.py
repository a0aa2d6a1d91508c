"""Leaks. They are harmless at first, but each fault adds to them."""

from __future__ import annotations

from minicloud.node.errors import ProposalUnresolved
from minicloud.node.reads import Reads
from minicloud.node.snapshots.snapshot_transfer import SnapshotSender
from minicloud.node.writes.proposals import Proposals
from minicloud.storage.new_snapshots import UnfinishedFile
from tests.sim.planted.patcher import Patcher, bug


@bug("A proposal still counts as pending after its timeout.")
def late_proposals_stay_pending(patcher: Patcher) -> None:
    original = Proposals._fail

    def refuse(self, proposals, error):
        pending = self.pending
        original(self, proposals, error)
        if isinstance(error, ProposalUnresolved):
            self.pending = pending

    patcher.set(Proposals, "_fail", refuse)


@bug("A read is remembered after its timeout, until its index is applied.")
def late_reads_are_remembered(patcher: Patcher) -> None:
    patcher.set(Reads, "_forget", lambda reads, read: None)


@bug("A snapshot stays open after it was sent.")
def sent_snapshots_stay_open(patcher: Patcher) -> None:
    patcher.set(SnapshotSender, "_drop", lambda sender, peer: sender._transfers.pop(peer, None))


@bug("An abandoned snapshot stays on the disk.")
def unfinished_snapshots_stay(patcher: Patcher) -> None:
    patcher.set(UnfinishedFile, "discard", UnfinishedFile.close)
