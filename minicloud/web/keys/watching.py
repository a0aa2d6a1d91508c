"""``GET /watch``, which streams changes of keys as server-sent events, and long polls (``GET /kv/{key}?wait=30s``).

Event ids are the same on all nodes, so a client can resume on any node. There is no buffer per client. A slow client catches up from
the node's history of changes, and is disconnected if the history no longer reaches back far enough.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from functools import partial
from typing import TypeVar

from attrs import frozen
from twisted.internet.defer import Deferred

from minicloud.http.messages import REVALIDATE, Headers, Response, Result, overloaded
from minicloud.http.output import Stream
from minicloud.http.pieces import PieceSender
from minicloud.kv.commands import Record
from minicloud.kv.history import Position, WatchedKeys
from minicloud.kv.ordered import MAX_BLOCK_KEYS
from minicloud.kv.ranges import KeyRange
from minicloud.kv.views import FrozenView
from minicloud.node.errors import HistoryCompacted, NodeError, NodeStopping
from minicloud.web.event_stream import EVENTS_TYPE, RETRY_LINE, encode_event, event_stream
from minicloud.web.keys.change_events import ID_PATTERN, encode_changes, encode_current, event_id, position_of
from minicloud.web.keys.conditions import is_outdated, mismatched
from minicloud.web.keys.consistency import ReadOptions, read
from minicloud.web.limits import HEARTBEAT_S, MAX_EXPORTS, MAX_POLL_PARTS, MAX_WATCHER_SHARE
from minicloud.web.node_interface import NodeInterface, StoreInterface
from minicloud.web.options import FLAG, KEY, PART_OF_KEY, OptionKind, convert, matching, option
from minicloud.web.problems import bad_parameter, explain
from minicloud.web.request import KvRequest
from minicloud.web.routes import Access, Header, route
from minicloud.web.services import Services

T = TypeVar("T")


# Streams


_POSITION = OptionKind(
    "a revision or the id of an event, such as 17 or 17.2",
    position_of,
    matching(ID_PATTERN, examples=["17", "17.2"]),
)


@frozen
class WatchOptions(ReadOptions):
    """The options of a watch."""

    prefix: str | None = option(PART_OF_KEY, "Only keys with this prefix.", None)
    key: str | None = option(KEY, "Only this key.", None)
    position: Position | None = option(_POSITION, "Begin after this revision or event.", None, name="from")
    initial: bool = option(FLAG, "First send the current keys, then a `synced` event.", False)

    def __attrs_post_init__(self) -> None:
        super().__attrs_post_init__()
        if self.key is not None and self.prefix is not None:
            raise bad_parameter("key and prefix cannot be combined")
        if self.position is not None and self.initial:
            raise bad_parameter("from and initial cannot be combined")

    @property
    def keys(self) -> WatchedKeys:
        """The keys to watch."""
        return WatchedKeys(self.key or self.prefix or "", is_prefix=self.key is None)


@route(
    "GET",
    "/watch",
    Access.READER,
    options=WatchOptions,
    headers=(
        Header(
            "Last-Event-ID", "Like `from`. If both are given, this header is used.", ID_PATTERN, ("400 bad_parameter",)
        ),
    ),
    returns=EVENTS_TYPE,
    otherwise=("410 compacted",),
)
def watch_keys(site: Services, request: KvRequest) -> Result:
    """Stream the changes of a key, or of all keys with a prefix."""
    if site.is_stopping:
        raise NodeStopping  # a new stream would delay the shutdown
    options: WatchOptions = request.options
    position = _last_event(request.headers) or options.position
    if position is not None:
        options_after = _options_after(site.node, options, position.revision)
        return read(site.node, request, options_after, partial(_resume, site, options.keys, position))
    return read(site.node, request, options, partial(_begin, site, options.keys, options.initial))


def _options_after(node: NodeInterface, options: ReadOptions, revision: int) -> ReadOptions:
    """Return the read options for a client that resumes after ``revision``.

    If this node has applied ``revision``, it need not ask the leader. Otherwise, use a linearizable read, which makes the node catch up.
    If the node is still behind after that, this cluster has never reached ``revision``: the client got it from another cluster.
    """
    if revision <= node.store.revision:
        return options.at_least(revision)
    return ReadOptions(timeout_s=options.timeout_s)


def _last_event(headers: Headers) -> Position | None:
    """Return the position in ``Last-Event-ID``, or None.

    The header overrides ``?from=``: a browser reconnects with its original URL, so that parameter is outdated.
    """
    text = headers.get(b"last-event-id", b"").decode("latin-1")
    return convert("Last-Event-ID", _POSITION, text) if text else None


def _resume(site: Services, keys: WatchedKeys, position: Position, header_lines: bytes) -> Response:
    history = site.node.history
    if position.revision > site.node.store.revision or not history.covers(position):
        raise HistoryCompacted(history.start.revision)
    _check_room(site)
    return event_stream(partial(_send_changes, site, keys, position), header_lines)


def _begin(site: Services, keys: WatchedKeys, initial: bool, header_lines: bytes) -> Response:
    _check_room(site)
    if not initial:
        return event_stream(partial(_send_changes, site, keys, None), header_lines)
    if site.exports >= MAX_EXPORTS and _few_records(site.node.store, keys) is None:
        raise overloaded(f"{MAX_EXPORTS} clients are reading many keys from this node; try again, or ask another node.")
    return event_stream(partial(_send_current, site, keys), header_lines)


def _check_room(site: Services) -> None:
    limit = int(site.settings.max_connections * MAX_WATCHER_SHARE)
    if site.watch_streams >= limit:
        raise overloaded(f"{limit} clients watch keys on this node; ask another node.")


def _id_block(position: Position) -> bytes:
    """Return an event that has an ``id`` but no data. A client does not report such an event, but can resume from its id."""
    return b"id: %b\n\n" % event_id(position)


def _send_changes(site: Services, keys: WatchedKeys, after: Position | None, stream: Stream) -> None:
    """Send the changes that follow the position ``after``. If it is None, send only future changes."""
    stream.write(RETRY_LINE + _id_block(after or Position(site.node.store.revision)))
    _ChangeSender(site, keys, after, stream)


class _ChangeSender:
    """Sends the changes of some keys to one client."""

    def __init__(self, site: Services, keys: WatchedKeys, after: Position | None, stream: Stream) -> None:
        self._site = site
        self._stream = stream
        self._is_over = False
        self._is_scheduled = False
        """Whether ``_send`` is scheduled for a later reactor turn."""
        self._watch = site.node.watch(keys, self._continue, after)
        self._watch.on_snapshot = partial(stream.turns.run, self._send_position)
        site.watch_streams += 1
        stream.on_room = self._continue
        stream.on_end = self._end
        self._heartbeat = site.reactor.callLater(HEARTBEAT_S, self._beat)
        self._continue()

    def _continue(self) -> None:
        if not self._is_scheduled:
            self._stream.turns.run(self._send)

    def _send(self) -> None:
        """Send the next changes if the stream has room. Send only one batch per reactor turn, so that other clients are not starved."""
        self._is_scheduled = False
        stream, watch = self._stream, self._watch
        if self._is_over or not (watch.has_more and stream.has_room):
            return
        try:
            changes = watch.take()
        except NodeError as error:
            self._disconnect(error)
            return
        stream.write(encode_changes(self._site, changes))
        if watch.has_more:
            self._is_scheduled = True
            stream.turns.do_next_turn(self._take_turn)

    def _take_turn(self) -> None:
        self._stream.turns.do_costly(self._send)

    def _disconnect(self, error: NodeError) -> None:
        problem = explain(error)
        assert problem is not None, "every NodeError has a problem"
        self._stream.write(f": {problem.code}: {problem.detail}\n\n".encode())
        self._stream.end()

    def _beat(self) -> None:
        self._heartbeat = self._site.reactor.callLater(HEARTBEAT_S, self._beat)
        # Thousands of heartbeats may be due at once. ``turns`` spreads them over several reactor turns.
        self._stream.turns.run(self._send_heartbeat)

    def _send_heartbeat(self) -> None:
        """Send a heartbeat. Skip it if this node has no leader or rejects requests, so that the client switches to another node."""
        node = self._site.node
        if not self._is_over and self._stream.has_room and node.leader is not None and not node.status().problem:
            self._stream.write(b": heartbeat\n" + _id_block(self._watch.position))

    def _send_position(self) -> None:
        if not self._is_over and self._stream.has_room:
            self._stream.write(_id_block(self._watch.position))

    def _end(self) -> None:
        self._is_over = True
        self._site.watch_streams -= 1
        self._watch.stop()
        self._heartbeat.cancel()


# The current keys


def _few_records(store: StoreInterface, keys: WatchedKeys) -> dict[str, Record] | None:
    """Return the records of the watched keys, or None if there are too many to copy at once."""
    if not keys.is_prefix:
        record = store.get(keys.name)
        return {} if record is None else {keys.name: record}
    prefix = KeyRange(keys.name)
    return dict(store.items(prefix)) if store.count(prefix) <= MAX_BLOCK_KEYS else None


def _send_current(site: Services, keys: WatchedKeys, stream: Stream) -> None:
    """Send the watched keys as they are now, then a ``synced`` event, then all later changes."""
    stream.write(RETRY_LINE + b"\n")
    current = _CurrentKeys(site, keys)

    def follow() -> None:
        revision = current.revision
        stream.write(encode_event(b"synced", {"revision": revision}, b"%d" % revision))
        _ChangeSender(site, keys, Position(revision), stream)

    PieceSender(current, stream, then=follow)


class _CurrentKeys:
    """Events with the current keys, all at one revision (implements Pieces)."""

    def __init__(self, site: Services, keys: WatchedKeys) -> None:
        store = site.node.store
        self.revision = store.revision
        self._site = site
        self._prefix = keys.name
        records = _few_records(store, keys)
        self._is_export = records is None
        """Whether this stream counts against MAX_EXPORTS. Streams with few keys do not."""
        self._view = (
            store.freeze_range(KeyRange(keys.name))
            if records is None
            else FrozenView(self.revision, len(records), 0, [records])
        )
        site.exports += self._is_export
        site.watch_streams += 1

    def next_piece(self) -> bytes | None:
        """Return events for the next few hundred keys."""
        records = self._view.next_records()
        if not records:
            return None
        wanted = {key: record for key, record in records.items() if key.startswith(self._prefix)}
        return encode_current(self._site.node, wanted)

    def free_in_steps(self) -> Iterator[None]:
        """Free the rest of the view."""
        self._site.exports -= self._is_export
        self._site.watch_streams -= 1
        return self._view.free_in_steps()


# Long polls


def read_change(
    site: Services,
    request: KvRequest,
    options: ReadOptions,
    wait_s: float,
    after: int | None,
    respond: Callable[[bytes], Response],
) -> Result:
    """Wait up to ``wait_s`` for the key to change, then respond. Return a 304 if it does not change.

    ``after`` is a revision: if the key has changed since then, respond at once. If ``after`` is None, wait for the next change,
    unless ``If-None-Match`` shows that the client has missed one.
    """
    # By default, the read is linearizable: a node that is already partitioned fails instead of returning a wrong 304.
    # With ``stale`` or ``min_revision``, this node may be behind the client's revision. If so, it must catch up first.
    if after is not None and (options.stale or options.min_revision is not None):
        options = _options_after(site.node, options, after)
    return read(site.node, request, options, partial(_wait_for_change, site, request, wait_s, after, respond))


def _wait_for_change(
    site: Services,
    request: KvRequest,
    wait_s: float,
    after: int | None,
    respond: Callable[[bytes], Response],
    header_lines: bytes,
) -> Result:
    if site.is_stopping:
        raise NodeStopping
    key, headers = request.key, request.headers
    record = site.node.store.get(key)
    revision = None if record is None else record.revision
    if is_outdated(headers, revision) if after is None else _may_have_changed(site.node, key, after):
        return respond(header_lines)
    # A 304 tells a cache that its copy is current (RFC 9110, section 15.4.5). So the request's conditions have the last word.
    may_be_304 = not (mismatched(headers, revision) or is_outdated(headers, revision))
    unchanged = Response(304, header_lines=REVALIDATE + (b"" if revision is None else b'ETag: "%d"\r\n' % revision))
    changed: Deferred[bool] = Deferred()
    watch = site.node.watch(WatchedKeys(key, is_prefix=False), partial(changed.callback, True))
    site.polls[changed] = None

    def end(result: T) -> T:
        watch.stop()
        del site.polls[changed]
        return result

    # On timeout, check the watch once more: the notification of a change may still be pending.
    changed.addTimeout(wait_s, site.reactor, lambda *_: watch.has_more)
    changed.addBoth(end)
    return changed.addCallback(lambda is_new: unchanged if may_be_304 and not is_new else respond(b""))


def _may_have_changed(node: NodeInterface, key: str, after: int) -> bool:
    """Return whether a key has changed after the revision ``after``. If in doubt, return True.

    If the key does not exist, search the history: the key may have been deleted since that revision.
    Return True if ``after`` is ahead of this node: such a revision comes from another cluster (see ``_options_after``).
    """
    if after > node.store.revision:
        return True
    record = node.store.get(key)
    if record is not None:
        return record.revision > after
    position: Position | None = Position(after)
    for _ in range(MAX_POLL_PARTS):
        if position is None:
            return False
        if not node.history.covers(position):
            return True
        changes, position = node.history.after(position, WatchedKeys(key, is_prefix=False))
        if changes:
            return True
    return True
