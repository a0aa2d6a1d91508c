"""The heartbeats of all ``/watch`` streams. One timer serves them all, and those that are up to date share the same bytes."""

from __future__ import annotations

from functools import partial
from typing import Any

from minicloud.http.output import Stream
from minicloud.kv.watch_buffer import Position
from minicloud.node.node import Node
from minicloud.node.watches import Watch
from minicloud.web.limits import HEARTBEAT_S, HEARTBEATS_AT_ONCE, MANY_WATCHERS, SLOW_HEARTBEAT_S


def event_id(position: Position) -> bytes:
    """Return the event id for a position.

    ``17`` means after all changes of revision 17. ``17.2`` means after its second change; more may follow.
    """
    return b"%d" % position.revision if position.ends_revision else b"%d.%d" % position


def id_block(position: Position) -> bytes:
    """Return an event that has an ``id`` but no data. A client does not report such an event, but can resume from its id."""
    return b"id: %b\n\n" % event_id(position)


class Heartbeats:
    """See the module."""

    def __init__(self, node: Node, reactor: Any) -> None:
        self._node = node
        self._reactor = reactor
        self._watches: dict[Stream, Watch] = {}
        self._timer: Any = None

    def add(self, stream: Stream, watch: Watch) -> None:
        """Send heartbeats to a stream, until ``remove``."""
        self._watches[stream] = watch
        self._timer = self._timer or self._reactor.callLater(HEARTBEAT_S, self._beat)

    def remove(self, stream: Stream) -> None:
        """Undo ``add``."""
        del self._watches[stream]
        if not self._watches:
            self._timer.cancel()
            self._timer = None

    def _beat(self) -> None:
        """Skip the heartbeats if this node has no leader or rejects requests, so that the clients switch to another node."""
        serves = self._node.leader is not None and not self._node.status().refusal
        is_slow = serves and len(self._watches) > MANY_WATCHERS
        self._timer = self._reactor.callLater(SLOW_HEARTBEAT_S if is_slow else HEARTBEAT_S, self._beat)
        if serves:
            self._send(list(self._watches))

    def _send(self, streams: list[Stream]) -> None:
        current = b": heartbeat\n" + id_block(Position(self._node.store.revision))
        for stream in streams[-HEARTBEATS_AT_ONCE:]:
            if (watch := self._watches.get(stream)) is not None and stream.has_room:
                stream.write(b": heartbeat\n" + id_block(watch.position) if watch.has_more else current)
        del streams[-HEARTBEATS_AT_ONCE:]
        if streams:
            streams[0].turns.do_next_turn(partial(self._send, streams))
