"""The public interface of a node, for the HTTP routes, the metrics and the service. It also handles events from peer links."""

from __future__ import annotations

import math
import secrets
from collections.abc import Callable
from functools import partial
from typing import cast

from twisted.internet.defer import Deferred, fail, succeed
from twisted.internet.interfaces import IDelayedCall, IReactorTime
from twisted.logger import Logger
from twisted.python.failure import Failure

from minicloud.kv.commands import Command, Keyed, Outcome, Record
from minicloud.kv.history import History, Position, WatchedKeys
from minicloud.kv.store import Store
from minicloud.node.driver import Driver
from minicloud.node.errors import NodeError, OutcomesFull, Suspended, fire
from minicloud.node.expiry import Expiry
from minicloud.node.instruments import NodeInstruments
from minicloud.node.membership import Membership
from minicloud.node.observations import members_of, status_of
from minicloud.node.presence import NodePresence
from minicloud.node.proposals import OnOutcome
from minicloud.node.reads import OnReadable, Read
from minicloud.node.restoring import UnfinishedRestore
from minicloud.node.settings import TICK_S, NodeSettings
from minicloud.node.status import JoinRequest, MemberStatus, NodeStatus
from minicloud.node.watches import Watch
from minicloud.peer.interface import Network
from minicloud.raft.configuration import Member
from minicloud.raft.entries import EntryKind
from minicloud.raft.messages import InstallSnapshotReply, Message
from minicloud.raft.role import Role
from minicloud.raft.settings import RandomSource
from minicloud.storage.errors import DiskFull, StorageError
from minicloud.storage.identity import Identity, is_recovered_from
from minicloud.storage.storage import Storage

HANDOVER_TIMEOUT_S = 2.0
"""How long a stopping leader tries to transfer its leadership. After that, it is faster to stop and let the others hold an election."""

LONG_PAUSE_S = 5.0
"""After a process pause longer than this, the node briefly rejects requests with an ``Idempotency-Key``.

A process pauses when its machine is suspended, for example. A write may then wait in a socket while its client retries through
another node. If the cluster forgets the ``Idempotency-Key`` before the pause ends, the waiting write is applied too.

The cluster remembers the key for 60 s, and clients stop retrying after 50 s. LONG_PAUSE_S must be less than the 10 s in between."""

SHORT_PAUSE_S = 1.5
"""After a process pause longer than this, the node briefly rejects new imports, restores and membership changes.

These requests have no ``Idempotency-Key``. If the client has retried through another node meanwhile, the delayed original would run
too, and could undo newer changes. Clients may retry after 2 s without a response, so this limit must be below 2 s."""

AFTER_PAUSE_S = 2.0
"""How long requests are rejected after a pause of this process. That is enough to read all requests that waited in the sockets."""


class Node:
    """One node (implements PeerEvents). Cancelling a returned Deferred never cancels a proposal.

    Any request can fail with NodeStarting, Suspended or NodeStopping. When the node stops, proposals already in the log fail with
    ProposalUnresolved.
    """

    _log = Logger()

    def __init__(
        self,
        *,
        settings: NodeSettings,
        storage: Storage,
        reactor: IReactorTime,
        random: RandomSource,
        on_failed: Callable[[Exception], None],
        instruments: NodeInstruments | None = None,
        process_id: str = "",
    ) -> None:
        """Load the state on disk.

        Args:
            settings: the node's settings.
            storage: the open data folder.
            reactor: provides time and timers; its clock must never go back.
            random: draws election timeouts.
            on_failed: called once if the disk fails (with a StorageError) or the node has a bug. The process must then end.
            instruments: callbacks for the metrics.
            process_id: tells this process from others with the same data folder; random by default.

        Raises:
            StorageError: the newest snapshot cannot be used.
        """
        self.node_id = settings.node_id
        self._reactor, self._on_failed = reactor, on_failed
        self._store_limits: dict[str, int] = {}
        """The largest store that each node can hold, in bytes, as it last reported; 0 for no limit."""
        self._load = partial(
            Driver, settings, storage, reactor, random, on_failed, instruments or NodeInstruments(), self._store_limits
        )
        self._tick_call: IDelayedCall | None = None
        self._tick_due_s = 0.0
        self._paused_until_s = -math.inf
        """When the last long pause of this process ended."""
        self._short_paused_until_s = -math.inf
        """When the last pause longer than SHORT_PAUSE_S ended."""
        self.is_founding = False
        """See NodeStatus.is_founding."""
        self.on_claimed: Callable[[str, str], object] = lambda node_id, cluster_id: None
        """Called when this node may be in the wrong cluster, see :meth:`claimed` and :meth:`in_other_cluster`. Its arguments are the
        peer's node id and cluster id."""
        self.unreachable_leader: tuple[Member, str] | None = None
        """A leader that this node's writes cannot reach, and the explanation for the operator."""
        self.presence = NodePresence(process_id or secrets.token_hex(16))
        self.load()

    # Starting and stopping

    def load(self) -> None:
        """Load this node's state from disk. The node must not be running. Raises StorageError."""
        self._driver = self._load()
        self._membership = Membership(self.node_id, self._driver, self._reactor)
        self.presence.load(self._driver, self._membership)
        self._expiry = Expiry(self._driver.raft, self.propose, self._reactor.seconds)
        self._unfinished_restore = UnfinishedRestore(self._driver.raft, self.propose, self._reactor.seconds)

    def stop(self) -> None:
        """Stop the node, but keep its data folder open: :meth:`load` and :meth:`start` may follow."""
        if self._tick_call is not None and self._tick_call.active():
            self._tick_call.cancel()
        self._tick_call = None
        self._driver.stop()

    def start_over(self, new: Identity) -> str:
        """Move the data of this running node aside, and go on with an empty folder; return the path of the old data."""
        links, storage = self._driver.network, self._driver.storage
        assert links is not None, "started"
        self.stop()
        kept = storage.start_over(new)
        self.load()
        self.start(links)
        return kept

    def fail(self, failure: Failure) -> None:
        """Stop for good, and end the process because of that error."""
        self.stop()
        self._on_failed(cast(Exception, failure.value))

    def suspend(self, problem: str) -> None:
        """Reject writes, linearizable reads and membership changes from now on; stale reads still work.

        ``problem`` tells the operator the reason and the remedy.
        """
        self._driver.suspension = problem
        self._driver.proposals.stop(partial(Suspended, problem))
        self._driver.reads.stop(partial(Suspended, problem))

    def resume(self) -> None:
        """Undo :meth:`suspend`."""
        self._driver.suspension = ""

    def start(self, links: Network) -> None:
        """Take part in the cluster over ``links``."""
        self._driver.start(links)
        self._schedule_tick(self._reactor.seconds() + TICK_S)

    def hand_over(self) -> Deferred[None]:
        """If this node leads, transfer leadership to another voter. Call this before stopping the node.

        The Deferred never fails: if the transfer fails, an election follows.
        """

        def failed(failure: Failure) -> None:
            failure.trap(NodeError)
            self._log.info("leadership was not transferred: {error}", error=failure.getErrorMessage())

        leads = self._driver.is_running and self._driver.raft.role is Role.LEADER
        if not leads or len(self._driver.raft.log.configuration.voters) <= 1:
            return succeed(None)
        return self._membership.transfer(None, HANDOVER_TIMEOUT_S).addErrback(failed)

    def _schedule_tick(self, due_s: float) -> None:
        self._tick_due_s = due_s
        self._tick_call = self._reactor.callLater(max(0.0, due_s - self._reactor.seconds()), self._tick)

    def _tick(self) -> None:
        """Handle a tick. If the reactor was busy, tell consensus how many ticks were missed."""
        driver = self._driver
        if not driver.is_running:
            self._tick_call = None
            return
        self._notice_pause()
        missed = int((self._reactor.seconds() - self._tick_due_s) / TICK_S)
        self._schedule_tick(self._tick_due_s + (1 + missed) * TICK_S)
        driver.reads.sweep()
        driver.proposals.sweep()
        if driver.disk_problem or driver.exclusion:
            return
        driver.gate.tell(driver.raft.tick, missed)
        driver.contact.update()
        self._membership.identify()
        self._membership.record_moves()
        self._membership.promote()
        self._membership.raise_format()
        self._expiry.tick(driver.store)
        self._unfinished_restore.tick(driver.store)
        has_reads = driver.reads.tick()
        has_chunks = driver.sender.tick()
        has_waste = driver.receiver.is_abandoned  # only a drain discards an abandoned snapshot
        if has_reads or has_chunks or has_waste or driver.raft.has_ready() or driver.proposals.has_work:
            driver.wake()

    def record_start(self, begun_s: float) -> None:
        """Treat the startup, which began at ``begun_s``, as a pause: requests may have waited while the data was loaded."""
        self._record_pause(begun_s)

    def _notice_pause(self) -> float:
        """Record a pause of this process if the next tick is long overdue. Return the current time."""
        if not self._driver.is_running:  # there are no ticks before the start
            return self._reactor.seconds()
        return self._record_pause(self._tick_due_s)

    def _record_pause(self, begun_s: float) -> float:
        now = self._reactor.seconds()
        if now - begun_s > SHORT_PAUSE_S:
            self._short_paused_until_s = now
        if now - begun_s > LONG_PAUSE_S:
            self._paused_until_s = now
        return now

    # Requests of clients

    @property
    def is_running(self) -> bool:
        """Whether this node was started and has neither stopped nor failed."""
        return self._driver.is_running

    @property
    def has_stored(self) -> bool:
        """Whether this node may hold keys: it has a snapshot, or its log contains a command."""
        raft = self._driver.raft
        entries = raft.log.between(raft.log.base_index + 1, raft.log.last_index)
        return raft.snapshot is not None or any(entry.kind is EntryKind.COMMAND for entry in entries)

    @property
    def may_be_member(self) -> bool:
        """Whether the last committed configuration, or a later one, lists this node with its current instance id or with none yet."""
        raft = self._driver.raft
        return any(
            configuration.names_instance(self.node_id, raft.instance_id)
            for configuration in raft.log.configurations_from(raft.commit_index)
        )

    @property
    def store(self) -> Store:
        """The replicated store, as far as this node has applied the log. Read only. A received snapshot replaces this object."""
        return self._driver.store

    def expires_in(self, key: str, record: Record) -> float | None:
        """Return a key's remaining ttl in seconds, as this node measures it. Return None if the key is permanent."""
        return self._expiry.left_s(key, record)

    @property
    def leader(self) -> Member | None:
        """The leader, if this node knows it."""
        return self._driver.leader()

    @property
    def last_contact_ms(self) -> int | None:
        """Time since the last contact with the leader, in milliseconds. See LeaderContact.age_ms."""
        return self._driver.contact.age_ms

    def propose(self, command: Command, timeout_s: float) -> Deferred[Outcome]:
        """Replicate and apply a command; fires with its outcome.

        After ProposalUnresolved, the outcome is unknown. After ProposalLost, the command will never be applied. Any other NodeError
        means that nothing was proposed.
        """
        proposed: Deferred[Outcome] = Deferred()
        self.submit(command, timeout_s, partial(fire, proposed))
        return proposed

    def submit(self, command: Command, timeout_s: float, on_outcome: OnOutcome) -> None:
        """Like :meth:`propose`, but call ``on_outcome`` instead of firing a Deferred. The callback may run before this returns."""
        driver = self._driver
        rejection = driver.rejection()
        if rejection is None and type(command) is Keyed:
            if self._was_paused():
                rejection = _too_old()
            elif driver.quota.has_no_outcome_for(command, driver.proposals.pending):
                rejection = OutcomesFull()
        if rejection is None:
            driver.proposals.propose(command, timeout_s, on_outcome)
            driver.wake()
        else:
            on_outcome(rejection)

    def check_age(self, has_begun: bool = False) -> None:
        """Raise Suspended if this process was just paused, because the request may be too old. See SHORT_PAUSE_S.

        Set ``has_begun`` for a request that is already in progress. Then only pauses longer than LONG_PAUSE_S count. A slow disk
        often pauses the process briefly, and that must not abort every import.
        """
        if self._notice_pause() < (self._paused_until_s if has_begun else self._short_paused_until_s) + AFTER_PAUSE_S:
            raise _too_old()

    def _was_paused(self) -> bool:
        """Return whether a long pause of this process has ended just now."""
        return self._notice_pause() < self._paused_until_s + AFTER_PAUSE_S

    def begin_read(self, timeout_s: float, on_readable: OnReadable) -> Read:
        """Call ``on_readable`` when the store is current enough for a linearizable read. The callback must read the store at once.

        If the read fails, ``on_readable`` gets ReadTimeout, NotLeader (no leader is known), Suspended or NodeStopping. The callback may run
        before this method returns.
        """
        driver = self._driver
        read = driver.reads.add(timeout_s, on_readable)
        if rejection := driver.rejection():
            read.fail(rejection)
        else:
            driver.wake()
        return read

    def wait_applied(self, revision: int, timeout_s: float) -> Deferred[None]:
        """Fire once this node has applied ``revision``. Fails with ReadTimeout or NodeStopping."""
        if rejection := self._driver.rejection():
            return fail(rejection)
        store = self.store
        return self._driver.reads.wait_applied(
            revision - store.revision_offset, store.applied_index, timeout_s, revision
        )

    @property
    def history(self) -> History:
        """The newest changes of the store. A received snapshot replaces this object."""
        return self._driver.watches.history

    @property
    def watchers(self) -> int:
        """The number of watches."""
        return len(self._driver.watches)

    def watch(self, keys: WatchedKeys, on_changes: Callable[[], object], after: Position | None = None) -> Watch:
        """Watch some keys.

        Args:
            keys: the keys.
            on_changes: called when Watch.take has changes to return or an error to raise. It need not call Watch.take at once.
            after: the position after which to begin. This node must have reached it (see :meth:`wait_applied`).
                If None, the watch begins at the current position.
        """
        return self._driver.watches.add(keys, after, on_changes)

    @property
    def cluster_format(self) -> int:
        """The version of the wire format that the cluster uses. Every member must understand it."""
        return self._driver.raft.configuration.format

    def status(self) -> NodeStatus:
        """Return the status of this node."""
        return status_of(self._driver, self.node_id, self.is_founding, self.unreachable_leader)

    def members(self) -> list[MemberStatus]:
        """Return what this node knows about each member."""
        return members_of(self._driver, self.node_id)

    def join(self, request: JoinRequest, timeout_s: float) -> Deferred[None]:
        """Add a node as a learner; fires once that is committed.

        If the node is a member already, its address is updated. A member with a new data folder has forgotten its log and its votes,
        so it becomes a learner again.

        Fails with NotLeader, ChangeInProgress, ChangeRejected, QuorumAtRisk, ProposalUnresolved, ProposalLost or NodeStopping.
        """
        return self._membership.join(request, timeout_s)

    def remove(self, node_id: str, force: bool, timeout_s: float) -> Deferred[None]:
        """Remove a member; fires once that is committed. ``force`` allows it even if no healthy majority remains.

        Fails with UnknownMember, and with the errors of :meth:`join`.
        """
        return self._membership.remove(node_id, force, timeout_s)

    def transfer(self, node_id: str | None, timeout_s: float) -> Deferred[None]:
        """Transfer leadership to ``node_id``, or to the most up-to-date voter if None; fires once the target leads.

        Fails with NotLeader, UnknownMember, TransferFailed or NodeStopping.
        """
        return self._membership.transfer(node_id, timeout_s)

    # Events of the links (PeerEvents)

    def message_received(self, sender: str, message: Message) -> None:
        """See PeerEvents."""
        driver = self._driver
        if not driver.is_running or driver.disk_problem or driver.exclusion:
            return
        driver.take_message(sender, message)
        if isinstance(message, InstallSnapshotReply):
            driver.sender.replied(sender, message)
            driver.wake()

    def link_up(self, node_id: str, instance_id: str, peer_format: int) -> None:
        """See PeerEvents."""
        has_new_data = self._membership.record_instance(node_id, instance_id, peer_format)
        if self._driver.is_running:
            self._driver.gate.tell(self._driver.raft.link_up, node_id, has_new_data)
            self._driver.wake()

    def store_limit_reported(self, node_id: str, max_store_bytes: int) -> None:
        """See PeerEvents."""
        self._store_limits[node_id] = max_store_bytes

    def still_arriving(self, node_id: str) -> None:
        """See PeerEvents."""
        if self._driver.is_running:
            self._driver.gate.tell(self._driver.raft.still_arriving, node_id)
            self._driver.sender.still_arriving(node_id)

    def link_lost(self, node_id: str) -> None:
        """See PeerEvents."""
        if self._driver.is_running:
            self._driver.round_trips.forget(node_id)
            self._driver.sender.link_lost(node_id)
            self._driver.gate.tell(self._driver.raft.link_lost, node_id)
            self._driver.wake()

    def removal_claimed(self, node_id: str, configuration_index: int) -> None:
        """See PeerEvents."""
        raft = self._driver.raft
        if self._driver.is_running and self._driver.gate.tell(raft.removal_claimed, configuration_index):
            own = raft.log.configuration.get(self.node_id)
            self._log.warn(
                "node {peer} says that this node was removed from the cluster. To add it again: cloudctl join {node} {address}",
                peer=node_id,
                node=self.node_id,
                address="RAFT_ADDR" if own is None else f"{own.raft_addr} --http-addr {own.http_addr}",
            )

    def cluster_offered(self, cluster_id: str) -> bool:
        """See PeerEvents. This node joins the first cluster that dials it."""
        if not self._driver.is_running:
            return False
        try:
            self._driver.storage.set_cluster(cluster_id)
        except DiskFull as error:
            self._log.error("this node cannot join a cluster: {error}", error=error)
            return False
        except StorageError as error:
            self._driver.failed(error)
            return False
        self._log.info("this node has joined cluster {cluster_id}", cluster_id=cluster_id)
        return True

    def claimed(self, node_id: str, cluster_id: str) -> None:
        """See PeerEvents."""
        self.on_claimed(node_id, cluster_id)

    def in_other_cluster(self, node_id: str, cluster_id: str) -> None:
        """See PeerEvents. If the peer's cluster was recovered from ours (``cloudctl recover``), ours is obsolete."""
        if is_recovered_from(cluster_id, self._driver.storage.identity.cluster_id):
            self.on_claimed(node_id, cluster_id)

    def wrong_instance(self, node_id: str, instance_id: str) -> None:
        """See PeerEvents."""
        self._membership.record_wrong_instance(node_id, instance_id)


def _too_old() -> Suspended:
    return Suspended("This process was paused or has just started, and the request may be too old. Send it again.")
