"""Limits how many long-running requests of each kind a node serves at a time."""

from __future__ import annotations

from collections.abc import Callable, Hashable
from typing import Any

from minicloud.http.limits import LASTING_SHARE, SHARE_OF_ONE_ADDRESS
from minicloud.http.slots import QueuedSlots, Slots
from minicloud.web.limits import (
    EXPORT_PATIENCE_S,
    MAX_EXPORTS,
    MAX_IMPORTS,
    MAX_LARGE_APPLIES,
    MAX_LARGE_FORGETS,
    MAX_STREAMS,
    MAX_WAITER_SHARE,
    MAX_WATCHER_SHARE,
)


class RequestSlots:
    """``connections`` is the node's connection limit. ``owner`` returns whose request it is."""

    def __init__(self, connections: int, owner: Callable[[Any], Hashable], reactor: Any) -> None:
        here = "on this node; try again, or ask another node."
        of_one_address = connections * SHARE_OF_ONE_ADDRESS * LASTING_SHARE
        lasting = Slots(of_one_address, f"streams and waits from your address are open {here}", owner, per_address=True)
        self.lasting = lasting
        """The limit on all streams and waits of one client address together."""
        self.exports = QueuedSlots(MAX_EXPORTS, f"clients read many keys {here}", owner, reactor, EXPORT_PATIENCE_S)
        self.imports = Slots(MAX_IMPORTS, f"imports are in progress {here}", owner)
        self.large_applies = Slots(MAX_LARGE_APPLIES, "large applies or copies are in progress; try again.", owner)
        self.large_forgets = Slots(MAX_LARGE_FORGETS, "requests forget many keys at the moment; try again.", owner)
        self.watch_streams = Slots(connections * MAX_WATCHER_SHARE, f"clients watch keys {here}", owner, lasting)
        self.lock_waits = Slots(connections * MAX_WAITER_SHARE, f"requests wait for locks {here}", owner, lasting)
        self.event_streams = Slots(
            MAX_STREAMS, "event streams are open; close a page, or use format=json.", owner, lasting
        )
