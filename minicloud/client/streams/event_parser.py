"""Parses server-sent events (HTML standard, section 9.2), and the comments between them."""

from __future__ import annotations

from typing import NamedTuple

from attrs import define, field


class ServerEvent(NamedTuple):
    name: str
    data: str
    id: str  # The most recent id in the stream, which may belong to an earlier event.


@define
class EventParser:
    # A client sends this id when it reconnects, to resume from there. A node may also send an id
    # without an event, just to advance that position.
    last_id: str = ""
    # The comments that were completed by the last call of ``feed``. For example, the line ``:
    # compacted: why`` appears as ``{"compacted": "why"}``.
    comments: dict[str, str] = field(factory=dict)
    # Whether any line so far had the syntax of server-sent events. If not, the response is probably
    # not an event stream at all.
    has_fields: bool = False
    _rest: bytes = b""  # The incomplete last line.
    # The parts of the event that is still incomplete:
    _name: str = ""
    _id: str | None = None
    _data: list[str] = field(factory=list)
    _comment_lines: list[str] = field(factory=list)

    @property
    def waiting_bytes(self) -> int:
        return len(self._rest)

    def feed(self, piece: bytes) -> list[ServerEvent]:
        self.comments = {}
        complete, newline, self._rest = (self._rest + piece).rpartition(b"\n")
        events: list[ServerEvent] = []
        if newline:
            for line in complete.decode("utf-8", "replace").split("\n"):
                if line:
                    self._add(line)
                else:
                    self._end_event(events)
        return events

    def _add(self, line: str) -> None:
        name, _, text = line.partition(":")
        text = text.removeprefix(" ")
        if name == "data":
            self._data.append(text)
        elif name == "event":
            self._name = text
        elif name == "id":
            self._id = text
        elif name == "":
            self._comment_lines.append(text)
        elif name != "retry":
            return
        self.has_fields = True

    def _end_event(self, events: list[ServerEvent]) -> None:
        # Record the id only now: if the stream ends within an event, the next stream must repeat
        # that event.
        if self._id is not None:
            self.last_id = self._id
            self._id = None
        if self._data:
            events.append(ServerEvent(self._name, "\n".join(self._data), self.last_id))
            self._data = []
        self._name = ""
        if self._comment_lines:
            for comment in self._comment_lines:
                name, _, text = comment.partition(": ")
                self.comments[name] = text
            self._comment_lines = []
