"""One connection of a watch, and how current its stream of events is."""

from __future__ import annotations

from math import inf

from attrs import define

from minicloud.client.requests import STREAM_READ_TIMEOUT_S
from minicloud.client.streams.event_parser import EventParser
from minicloud.client.transports.interface import BodyStream

# An upper bound for the speed of our clock, relative to a node's. Real clocks differ by less than
# 0.1 %.
CLOCK_RATE = 1.01


@define(eq=False)
class WatchConnection:
    stream: BodyStream
    parser: EventParser
    number: int  # Counts the watch's connections, from 1.
    first_id: str  # The event id after which this stream has resumed. Empty if it did not resume.
    sent_at: float  # When the stream's request was sent.
    follows_since: float  # When the stream began to deliver changes. Infinity while it is still listing keys.
    current_at: float = -inf  # The events so far contain every write that was acknowledged before this time.
    why_abandoned: str = ""  # Why this client has abandoned the stream. Empty if it has not.
    is_replaced: bool = False  # Whether ``replace_connection`` has ended the stream, although nothing is wrong with it.
    # The last timestamp that a heartbeat had, in seconds since the node received the request.
    _heartbeat_s: float = 0.0
    _heartbeat_at: float | None = None  # When the node sent that heartbeat, converted to this machine's clock.

    @property
    def is_ended_by_client(self) -> bool:
        return self.is_replaced or bool(self.why_abandoned)

    @property
    def is_confirmed(self) -> bool:
        return self.current_at > -inf

    def is_behind(self, now: float, longest_s: float) -> bool:
        """Return whether the stream has not been current for more than ``longest_s`` seconds."""
        behind_s = now - max(self.current_at, self.follows_since)
        # Do not give up on a connection during its first event. On a slow link, a large value might
        # otherwise never arrive.
        is_in_first_event = self.parser.waiting_bytes and self.parser.last_id == self.first_id
        return behind_s > longest_s and not is_in_first_event

    def why_ended(self, silent_s: float) -> str:
        """``silent_s`` is the time since data last arrived."""
        errors = [text for name, text in self.parser.comments.items() if text and name != "current"]
        if self.why_abandoned or errors:
            return self.why_abandoned or errors[-1]
        if silent_s >= STREAM_READ_TIMEOUT_S:
            return f"nothing has arrived for {STREAM_READ_TIMEOUT_S:g} s"
        return "the connection has ended"

    def end_listing(self, now: float) -> None:
        """Advance ``current_at`` after the event ``synced``."""
        # A listing is a linearizable read, so it contains every write that was acknowledged before
        # the request was sent. A resumed stream has no such guarantee until its first heartbeat.
        self.follows_since = now
        self.current_at = self.sent_at

    def take_heartbeat(self, now: float) -> None:
        """If the heartbeat has the time at which the node sent it, use that.

        It replaces the arrival time, so that a delayed heartbeat does not make the stream seem more
        current than it is.
        """
        node_ms = self.parser.comments.get("current", "")
        if not (node_ms.isascii() and node_ms.isdigit()):
            self.current_at = now
            return
        heartbeat_s = float(node_ms) / 1000
        previous_at = self.sent_at if self._heartbeat_at is None else self._heartbeat_at
        self._heartbeat_at = min(now, previous_at + (heartbeat_s - self._heartbeat_s) * CLOCK_RATE)
        self._heartbeat_s = heartbeat_s
        self.current_at = self._heartbeat_at
