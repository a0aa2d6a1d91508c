"""Follows the changes of keys as server-sent events (the HTML standard, section 9.2), and resumes on another node."""

from __future__ import annotations

from collections.abc import AsyncGenerator, Iterator, Mapping
from contextlib import aclosing
from typing import Any, Self, cast

from attrs import define, field

from minicloud.client import responses
from minicloud.client.errors import ClientClosed, ClientError, FailedAttempt, Unavailable
from minicloud.client.requests import MAX_RESPONSE_BYTES, ClientRequest, query
from minicloud.client.results import WatchEvent
from minicloud.client.routing import FIRST_PAUSE_S, LONGEST_PAUSE_S, Router
from minicloud.client.transport import BodyStream, Interruptible, NodeResponse, Transport


@define
class EventParser:
    """Splits a stream into events."""

    last_id: str = ""
    """The last id received. A node can also send an id without an event, to advance the resume position."""
    _rest: bytes = b""
    _fields: dict[str, str] = field(factory=dict)
    _data: list[str] = field(factory=list)

    @property
    def waiting_bytes(self) -> int:
        """Length of the incomplete last line."""
        return len(self._rest)

    def feed(self, piece: bytes) -> Iterator[tuple[str, str]]:
        """Add a piece of the stream. Yield the name and the data of each event that is now complete."""
        *lines, self._rest = (self._rest + piece).split(b"\n")
        for line in lines:
            if line:
                self._add(line.decode("utf-8", "replace"))
                continue
            # Record the id only when the event is complete: if the stream ends within an event, the next stream must repeat that event.
            self.last_id = self._fields.get("id", self.last_id)
            if self._data:
                yield self._fields.get("event", ""), "\n".join(self._data)
            self._fields, self._data = {}, []

    def _add(self, line: str) -> None:
        name, _, text = line.partition(":")
        text = text.removeprefix(" ")
        if name == "data":
            self._data.append(text)
        else:
            self._fields[name] = text


@define
class _KnownKeys:
    """The keys that a watch with ``initial`` has reported. If the node lists the keys again, the watch reports only the differences."""

    _revisions: dict[str, int] = field(factory=dict)
    """Revisions by key."""
    _missing: dict[str, int] = field(factory=dict)
    """The known keys that have not appeared in the new listing yet."""

    def begin(self) -> None:
        """Start comparing a new listing with the known keys."""
        self._missing = dict(self._revisions)

    def is_new(self, event: WatchEvent) -> bool:
        """Record a listed key, and return whether it is new or its revision has changed."""
        self._missing.pop(event.key, None)
        is_new = self._revisions.get(event.key) != event.revision
        self.record(event)
        return is_new

    def record(self, event: WatchEvent) -> None:
        """Record a change."""
        if event.kind == "put":
            self._revisions[event.key] = event.revision
        else:
            self._revisions.pop(event.key, None)

    def deleted(self, revision: int) -> Iterator[WatchEvent]:
        """Yield a ``delete`` event for each known key that the new listing lacks."""
        for key, previous in self._missing.items():
            document = {"key": key, "revision": revision, "previous_revision": previous}
            del self._revisions[key]
            yield WatchEvent("delete", key, None, revision, previous, document=document)
        self._missing = {}


class ResumingWatch:
    """One watch, which may need several connections.

    ``watched``: the query parameter ``key`` or ``prefix``. ``initial`` and ``after`` are as in :meth:`KeyMethods.watch`.
    """

    def __init__(
        self,
        router: Router,
        transport: Transport,
        timeout_s: float,
        watched: Mapping[str, str],
        initial: bool,
        after: int | str | None,
    ) -> None:
        if initial and after is not None:
            raise ValueError("give either initial or after, not both")
        if watched.get("key") == "":
            raise ValueError("a key must not be empty; to watch all keys, give no key")
        if after == "":
            raise ValueError("'after' must not be empty; to begin again, use initial=True")
        self._router = router
        self._transport = transport
        self._timeout_s = timeout_s
        self._watched = watched
        self._known = _KnownKeys() if initial else None
        self._is_listing = initial
        """Whether the node is still listing the current keys. The ``synced`` event ends the listing."""
        self._was_synced = False
        self._last_id = "" if after is None else str(after)
        self._pause_s = FIRST_PAUSE_S
        self._was_connected = False
        self._is_closed = False
        self._stream: BodyStream | None = None

    def close(self) -> None:
        """Make :meth:`events` end. Any thread may call this."""
        self._is_closed = True
        if isinstance(stream := self._stream, Interruptible):
            stream.interrupt()

    async def events(self) -> AsyncGenerator[WatchEvent | None, None]:
        """Yield None when the watch has begun, and then the changes. Whenever a connection ends, continue on a new one."""
        is_announced = False
        try:
            while not self._is_closed:
                async with aclosing(self._read(await self._connect())) as events:
                    async for event in events:
                        if not is_announced:
                            is_announced = True
                            yield None
                        if self._is_closed:
                            return
                        if event is not None:
                            yield event
        except ClientError as error:
            if not (self._is_closed or (is_announced and isinstance(error, ClientClosed))):
                raise

    async def _read(self, stream: BodyStream) -> AsyncGenerator[WatchEvent | None, None]:
        """Yield the events of one connection, and None after each piece once the watch could resume on another connection."""
        self._stream = stream
        parser = EventParser("" if self._is_listing else self._last_id)
        try:
            while not self._is_closed and (piece := await stream.read()):
                for name, data in parser.feed(piece):
                    for event in self._shown(responses.watch_event(stream, name, data, parser.last_id)):
                        yield event
                if parser.waiting_bytes > MAX_RESPONSE_BYTES:
                    raise responses.invalid(stream, "has an event that is too long")
                self._last_id = parser.last_id
                self._pause_s = FIRST_PAUSE_S
                if self._last_id or self._is_listing:
                    yield None
        finally:
            self._stream = None
            await stream.close()
        if not self._is_closed:
            self._router.demote(stream.server)
            await self._pause()

    def _shown(self, event: WatchEvent | None) -> Iterator[WatchEvent]:
        """Turn a received event into zero or more events for the caller. ``event`` is None if its kind is unknown."""
        if event is None:
            return
        if self._known is None:
            yield event
        elif not self._is_listing:
            self._known.record(event)
            yield event
        elif event.kind != "synced":
            if self._known.is_new(event):
                yield event
        else:
            yield from self._known.deleted(event.revision)
            self._is_listing = False
            if not self._was_synced:
                self._was_synced = True
                yield event

    async def _connect(self) -> BodyStream:
        """Return a stream from any server. When reconnecting, retry until a server responds."""
        response = await self._request_stream()
        if response.status == 410:
            response = await self._ask_other_servers(response)
        if response.status == 410 and self._known is not None:
            self._is_listing = True
            response = await self._request_stream()
        responses.succeed_or_raise(response)
        if not isinstance(response, BodyStream):
            raise responses.invalid(response, "is not a stream of events")
        self._was_connected = True
        if self._known is not None and self._is_listing:
            self._known.begin()
        return response

    async def _request_stream(self) -> NodeResponse:
        while True:
            try:
                return await self._router.call(self._request(), self._timeout_s)
            except Unavailable:
                if not self._was_connected or self._is_closed:
                    raise
            await self._pause()

    async def _ask_other_servers(self, compacted: NodeResponse) -> NodeResponse:
        """After a 410, return a stream from another server that still has the changes. If there is none, return the 410.

        Nodes keep different amounts of history: a restarted node has only the changes since its last snapshot.
        """
        for server in self._router.configured:
            if server != compacted.server:
                outcome = await self._router.send_once(server, self._request(), self._timeout_s)
                if not isinstance(outcome, FailedAttempt) and outcome.status == 200:
                    return outcome
        return compacted

    def _request(self) -> ClientRequest:
        headers = [("Accept", "text/event-stream")]
        if self._last_id and not self._is_listing:
            headers.append(("Last-Event-ID", self._last_id))
        target = "/watch" + query(self._watched, ["initial"] if self._is_listing else [])
        return ClientRequest("GET", target, tuple(headers), streams=True)

    async def _pause(self) -> None:
        await self._transport.pause(self._pause_s)
        self._pause_s = min(2 * self._pause_s, LONGEST_PAUSE_S)


class AsyncWatch(AsyncGenerator[WatchEvent, None]):
    """The events of a watch, for ``async for``. ``async with`` begins the watch, and ends it after the block."""

    def __init__(self, watch: ResumingWatch) -> None:
        self._watch = watch
        self._events = watch.events()
        self._has_begun = False

    async def begin(self) -> None:
        """Return once a node watches the keys, so that no later change is missed. Beginning again does nothing."""
        if not self._has_begun:
            self._has_begun = True
            await anext(self._events, None)

    def close(self) -> None:
        """End the iteration, also for another task or thread that waits for an event."""
        self._watch.close()

    async def __aenter__(self) -> Self:
        await self.begin()
        return self

    async def __aexit__(self, *reason: object) -> None:
        await self.aclose()

    async def asend(self, value: None) -> WatchEvent:
        """Return the next event."""
        await self.begin()
        return cast(WatchEvent, await anext(self._events))

    async def athrow(self, *error: Any) -> WatchEvent:
        """End the watch with an error."""
        return cast(WatchEvent, await self._events.athrow(*error))

    async def aclose(self) -> None:
        """End the watch, and close its connection."""
        self.close()
        if not cast(Any, self._events).ag_running:  # Otherwise, the task that waits closes it.
            await self._events.aclose()
