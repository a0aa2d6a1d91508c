"""What :mod:`minicloud.service` can do with a node: build it, observe it, and end it."""

from __future__ import annotations

import secrets
import time
from collections.abc import Callable

from twisted.internet.defer import Deferred
from twisted.internet.interfaces import IReactorTime

from minicloud.node.conditions import Conditions
from minicloud.node.control import NodeControl
from minicloud.node.diagnostics.stalls import TimeMeters
from minicloud.node.driver import Callbacks, Driver
from minicloud.node.instruments import NodeInstruments
from minicloud.node.link_events import LinkEvents
from minicloud.node.node import Node
from minicloud.node.parts import NodeParts
from minicloud.node.settings import NodeSettings
from minicloud.node.status import NodeStatus, with_diagnostics
from minicloud.node.upkeep import Upkeep
from minicloud.peer.interface import PeerEvents
from minicloud.raft.settings import RandomSource
from minicloud.storage.storage import Storage


class NodeRunner:
    """Builds a node, and has its interfaces for the other packages.

    ``node`` is for the routes, ``control`` for clustering, and ``link_events`` for the peer links.
    """

    def __init__(
        self,
        *,
        settings: NodeSettings,
        storage: Storage,
        reactor: IReactorTime,
        random: RandomSource,
        on_failed: Callable[[Exception], None],
        instruments: NodeInstruments | None = None,
        wall_s: Callable[[], float] = time.time,
        new_secret: Callable[[], str] = lambda: secrets.token_hex(16),
        meters: TimeMeters | None = None,
    ) -> None:
        """Load the state on disk. Raises StorageError if the newest snapshot cannot be used.

        The clock of ``reactor`` must never go back. ``wall_s`` returns the Unix time for the
        history; no timer depends on it, so it may jump. ``on_failed`` is called once if the disk
        fails (with a StorageError) or the node has a bug. The process must then end. ``new_secret``
        returns 32 hexadecimal digits that nobody can guess. ``meters`` tell where the time of a
        stall went.
        """

        def new_driver(callbacks: Callbacks, store_limits: dict[str, int]) -> Driver:
            return Driver(
                settings=settings,
                storage=storage,
                reactor=reactor,
                random=random,
                on_failed=on_failed,
                instruments=instruments or NodeInstruments(),
                store_limits=store_limits,
                wall_s=wall_s,
                callbacks=callbacks,
                meters=meters or TimeMeters(),
            )

        self._parts = NodeParts(settings.node_id, new_driver, reactor, wall_s, new_secret)
        self.node = Node(self._parts)
        self._upkeep = Upkeep(self._parts, self.node)
        self.control = NodeControl(self._parts, self.node, self._upkeep)
        self.link_events: PeerEvents = LinkEvents(self._parts)
        self.control.load()

    def respond_together(self, together: Callable[[Callable[[], None]], object]) -> None:
        """Whenever the driver has results for waiting clients, it calls ``together(respond)``.

        That function must call ``respond`` before it returns.
        """
        self._parts.callbacks.respond_together = together

    def record_start(self, begun_s: float) -> None:
        """The startup counts as a pause of this process.

        Requests may have waited in their sockets while the data was loaded.
        """
        self._parts.pauses.record(begun_s)

    def hand_over(self, successor: str | None = None) -> Deferred[None]:
        """Call this before :meth:`stop`; see ``Upkeep.hand_over``."""
        return self._upkeep.hand_over(successor)

    def stop(self) -> None:
        """The data folder stays open."""
        self._parts.stop()

    @property
    def conditions(self) -> Conditions:
        return self._parts.driver.conditions

    def diagnosed_status(self) -> NodeStatus:
        """Include the records of ``node.diagnostics``. ``Node.status`` runs too often for that."""
        return with_diagnostics(self._parts.driver, self.node.status())

    def stalled_s(self, since_s: float) -> float:
        return self._parts.driver.stalls.total_since(since_s)
