"""Round-trip times to peers."""

from __future__ import annotations

from collections.abc import Callable

from minicloud.raft.messages import Heartbeat, HeartbeatReply, Message


class RoundTrips:
    """Measures the time from a heartbeat to its response."""

    def __init__(self, now: Callable[[], float]) -> None:
        self._now = now
        self._sent_s: dict[str, tuple[int, float]] = {}
        """For each peer, the oldest heartbeat without a response: its ``round`` number, and when it was sent."""
        self.seconds: dict[str, float] = {}
        """The newest round-trip time to each peer."""

    def sent(self, peer: str, message: Message) -> None:
        """Record a sent message."""
        if isinstance(message, Heartbeat):
            self._sent_s.setdefault(peer, (message.round, self._now()))

    def received(self, peer: str, message: Message) -> None:
        """Record a received message."""
        if not isinstance(message, HeartbeatReply):
            return
        sent = self._sent_s.get(peer)
        if sent is not None and message.round >= sent[0]:
            del self._sent_s[peer]
            self.seconds[peer] = self._now() - sent[1]

    def forget(self, peer: str) -> None:
        """Forget a peer whose link has closed."""
        self._sent_s.pop(peer, None)
        self.seconds.pop(peer, None)
