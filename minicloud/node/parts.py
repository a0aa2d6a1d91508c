"""The state that the interfaces of a node share. Only this package uses it."""

from __future__ import annotations

from collections.abc import Callable
from typing import Protocol

from twisted.internet.interfaces import IReactorTime

from minicloud.kv.commands import Command
from minicloud.kv.history.versions import Attribution
from minicloud.node.admission import Lobby, Pauses
from minicloud.node.driver import Callbacks, Driver
from minicloud.node.errors import NodeStopping, OnOutcome, Propose
from minicloud.node.housekeeping.expiry import Expiry
from minicloud.node.housekeeping.stalled_restores import StalledRestore
from minicloud.node.leader_waits import LeaderWaits
from minicloud.node.lock_waiters import LockWaiters
from minicloud.node.members.membership import Membership
from minicloud.node.quotas.fair_share import FairShare
from minicloud.node.recency import Recency
from minicloud.node.status import Formation
from minicloud.raft.errors import Contradicted


class IdentityHooks(Protocol):
    """The calls from a node to :mod:`minicloud.clustering`, which creates or joins its cluster."""

    def formation(self) -> Formation: ...

    def dismiss(self, cluster_id: str) -> None: ...

    def contradicted(self, error: Contradicted) -> None:
        """Keep this data folder out of the cluster."""


class NodeParts:
    """The driver and its helpers, which each :meth:`load` replaces, and what outlasts a load."""

    driver: Driver
    membership: Membership
    recency: Recency
    expiry: Expiry
    shares: FairShare
    waiters: LockWaiters
    leader_waits: LeaderWaits
    unfinished_restore: StalledRestore

    def __init__(
        self,
        node_id: str,
        new_driver: Callable[[Callbacks, dict[str, int]], Driver],
        reactor: IReactorTime,
        wall_s: Callable[[], float],
        new_secret: Callable[[], str],
    ) -> None:
        """``new_driver`` gets ``callbacks`` and ``store_limits``, and loads the state on disk."""
        self.node_id = node_id
        self._new_driver = new_driver
        self.reactor = reactor
        self.wall_s = wall_s
        self.new_secret = new_secret
        # The largest store that each node last reported it can hold, in bytes; 0 for no limit.
        self.store_limits: dict[str, int] = {}
        self.callbacks = Callbacks()
        self.on_leader_lost: list[Callable[[], object]] = []
        self.pauses = Pauses(reactor.seconds)
        self.lobby = Lobby(reactor)
        self.identity: IdentityHooks | None = None
        self.addresses: tuple[str, str] | None = None  # See ``NodeControl.announce``.

    def load(self, propose: Propose, submit: Callable[[Command, float, OnOutcome, Attribution], None]) -> None:
        """The helpers send their own commands through ``propose`` and ``submit`` of the Node.

        The node must not be running. Raises StorageError.
        """
        now = self.reactor.seconds
        self.driver = driver = self._new_driver(self.callbacks, self.store_limits)
        self.membership = Membership(self.node_id, driver, self.reactor, lambda: self.addresses)
        self.recency = Recency(driver, now)
        self.expiry = Expiry(driver.raft, driver.contact, propose, now)
        self.shares = FairShare(lambda: driver.store, driver.store_limits)
        self.waiters = LockWaiters(driver, submit, self.reactor)
        self.leader_waits = LeaderWaits(driver.contact, now)
        self.unfinished_restore = StalledRestore(driver.raft, propose, now)
        self.callbacks.on_tokens_removed()  # the new store may lack any token

    def stop(self) -> None:
        self.driver.ticker.stop()
        self.driver.stop()
        self.waiters.fail_all(NodeStopping())
        self.leader_waits.fail_all(NodeStopping())

    def notice_pause(self) -> None:
        """Record a pause of this process if the next tick is long overdue."""
        if self.driver.is_running:  # there are no ticks before the start
            self.pauses.record(self.driver.ticker.due_s)
