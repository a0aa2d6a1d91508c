"""GET and HEAD of a key: a linearizable read on any node, a stale read, or a read at a minimum revision.

Also long polls (``GET /kv/{key}?wait=30s``).
"""

from __future__ import annotations

from collections.abc import Callable
from functools import partial
from typing import ClassVar, TypeVar

from attrs import frozen
from twisted.internet.defer import Deferred
from twisted.python.failure import Failure

from minicloud.durations import format_ttl
from minicloud.http.messages import REVALIDATE, LazyResponse, Request, Response, Result, json_line
from minicloud.http.problems import Code
from minicloud.kv.records import ExtraRecord
from minicloud.kv.watch_buffer import Position, WatchedKeys
from minicloud.node.errors import NodeStopping
from minicloud.node.node import Node
from minicloud.web.headers import CONDITIONS, is_outdated, mismatched, not_modified
from minicloud.web.limits import MAX_POLL_PARTS
from minicloud.web.options import (
    FLAG,
    REVISION,
    TIMEOUT,
    ClusterOptions,
    one_of,
    option,
)
from minicloud.web.problems import CLUSTER_PROBLEMS, condition_failed
from minicloud.web.request import KEY_TEMPLATE, KvRequest
from minicloud.web.rights import reads_key
from minicloud.web.routes.items import VALUE_TYPE, KeyDocument, item
from minicloud.web.routing import Access, route
from minicloud.web.site import Site

# Read consistency, for single keys and listings.


@frozen
class ReadOptions(ClusterOptions):
    """The options of all reads: how new the state must be. By default, a read is linearizable."""

    problems: ClassVar = (*CLUSTER_PROBLEMS, Code.READ_TIMEOUT)

    stale: bool = option(FLAG, "Read this node's local state, which may be outdated.", False)
    consistency: bool | None = option(
        one_of(linearizable=False, stale=True),
        "`linearizable` is the default. `consistency=stale` is the same as `?stale`.",
        None,
    )
    min_revision: int | None = option(
        REVISION, "Wait until this node has this revision, without asking the leader.", None
    )

    def __attrs_post_init__(self) -> None:
        if self.stale and self.consistency is False:
            raise Code.BAD_PARAMETER("stale and consistency=linearizable cannot be combined")
        if self.min_revision is not None and (self.stale or self.consistency is not None):
            raise Code.BAD_PARAMETER("min_revision cannot be combined with stale or consistency")
        if self.consistency:
            object.__setattr__(self, "stale", True)  # the instance is already frozen

    def at_least(self, revision: int) -> ReadOptions:
        """Return options that wait until this node has applied ``revision``, without asking the leader."""
        return ReadOptions(min_revision=max(revision, self.min_revision or 0), timeout_s=self.timeout_s)


def read(node: Node, request: Request, options: ReadOptions, respond: Callable[[bytes], Result]) -> Result:
    """Respond from the node's store as soon as it is consistent enough.

    ``respond(header_lines)`` builds the response. It may read the store at once or later.
    For a stale read, ``header_lines`` contains ``Minicloud-Last-Contact-Ms``, if that time is known. Otherwise it is empty.

    Fails with the errors of the node's ``begin_read`` and ``wait_applied``.
    """
    if options.stale:
        return respond(_age_lines(node))
    if options.min_revision is not None:
        return node.wait_applied(options.min_revision, options.timeout_s).addCallback(lambda _: respond(b""))
    return node.begin_read(options.timeout_s, partial(request.resume, _finish, respond))


def _finish(respond: Callable[[bytes], Result], error: Exception | None) -> Result:
    return respond(b"") if error is None else Failure(error)


def _age_lines(node: Node) -> bytes:
    last_contact_ms = node.last_contact_ms
    return b"" if last_contact_ms is None else b"Minicloud-Last-Contact-Ms: %d\r\n" % last_contact_ms


def options_after(node: Node, options: ReadOptions, revision: int) -> ReadOptions:
    """Return the read options for a client that resumes after ``revision``.

    If this node has applied ``revision``, it need not ask the leader. Otherwise, use a linearizable read, which makes the node catch up.
    If the node is still behind after that, this cluster has never reached ``revision``: the client got it from another cluster.
    """
    if revision <= node.store.revision:
        return options.at_least(revision)
    return ReadOptions(timeout_s=options.timeout_s)


# The route


SANDBOX = b"Content-Security-Policy: sandbox\r\n"
"""Stops a browser from running scripts in a value. Values are untrusted."""

_WAITING = KEY_TEMPLATE + "?wait"
"""A separate metrics label for reads that wait for a change, so that they do not skew the read latency."""


@frozen
class GetOptions(ReadOptions):
    """The options of a read of one key."""

    as_json: bool = option(one_of(raw=False, json=True), "`json`: the value with its revisions.", False, name="format")
    wait_s: float = option(TIMEOUT, "Wait until the key changes, at most for this time.", 0.0, name="wait")
    after: int | None = option(
        REVISION, "With `wait`: wait for a change after this revision. By default, for the next change.", None
    )

    def __attrs_post_init__(self) -> None:
        super().__attrs_post_init__()
        if self.after is not None and not self.wait_s:
            raise Code.BAD_PARAMETER("after needs wait, such as wait=30s")


_NOT_HERE_YET = "The key was not found, but it may exist: this node has not heard from a leader since it started."
"""The 404 message of a stale read after a restart. Until a leader makes contact, the node cannot tell which log entries are committed.
So the key may be in an entry that the node has not applied yet."""


@route(
    "GET",
    KEY_TEMPLATE,
    Access.READER,
    options=GetOptions,
    headers=CONDITIONS,
    returns=(VALUE_TYPE, KeyDocument),
    otherwise=(304, Code.KEY_NOT_FOUND),
    rights=reads_key,
)
def get_key(site: Site, request: KvRequest[GetOptions]) -> Result:
    """Read a key."""
    options = request.options
    respond = partial(_respond, site, request, options)
    if options.wait_s:
        request.route = _WAITING
        return read_change(site, request, options, options.wait_s, options.after, respond)
    return read(site.node, request, options, respond)


def _respond(site: Site, request: KvRequest, options: GetOptions, header_lines: bytes) -> Response:
    record, headers = site.node.store.get(request.key), request.headers
    site.operations.gets += 1
    if record is None:
        if mismatched(headers, None):
            raise condition_failed(None)
        if options.stale and site.node.last_contact_ms is None:
            raise Code.KEY_NOT_FOUND(_NOT_HERE_YET, header_lines).amended(retryable=True)
        raise Code.KEY_NOT_FOUND("There is no such key.", header_lines)
    revision = record.revision
    lines, identity = b'ETag: "%d"\r\n%b%b' % (revision, REVALIDATE, header_lines), site.identity_lines(revision)
    if (record.ttl_ms or type(record) is ExtraRecord) and (
        left_s := site.node.expires_in(request.key, record)
    ) is not None:
        lines += b"Minicloud-Expires-In: %b\r\n" % format_ttl(left_s).encode("ascii")
    if mismatched(headers, revision):
        raise condition_failed(revision)
    if not_modified(headers, revision):
        return Response(304, header_lines=lines, identity_lines=identity)
    if options.as_json:
        return LazyResponse(
            200,
            header_lines=lines,
            identity_lines=identity,
            build=lambda: json_line(item(site.node, request.key, record)),
        )
    return Response(200, record.value, VALUE_TYPE, lines + SANDBOX, identity)


T = TypeVar("T")


# Long polls


def read_change(
    site: Site,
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
        options = options_after(site.node, options, after)
    return read(site.node, request, options, partial(_wait_for_change, site, request, wait_s, after, respond))


def _wait_for_change(
    site: Site,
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


def _may_have_changed(node: Node, key: str, after: int) -> bool:
    """Return whether a key has changed after the revision ``after``. If in doubt, return True.

    If the key does not exist, search the history: the key may have been deleted since that revision.
    Return True if ``after`` is ahead of this node: such a revision comes from another cluster (see ``options_after``).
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
        if not node.watch_buffer.covers(position):
            return True
        changes, position = node.watch_buffer.after(position, WatchedKeys(key, is_prefix=False))
        if changes:
            return True
    return True
