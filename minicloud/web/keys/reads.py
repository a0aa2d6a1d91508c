"""GET and HEAD of a key: a linearizable read on any node, a stale read, or a read at a minimum revision."""

from __future__ import annotations

from functools import partial

from attrs import frozen

from minicloud.durations import format_ttl
from minicloud.http.messages import REVALIDATE, LazyResponse, Problem, Response, Result, json_line
from minicloud.web.keys.conditions import CONDITIONS, mismatched, not_modified
from minicloud.web.keys.consistency import ReadOptions, read
from minicloud.web.keys.items import VALUE_TYPE, KeyDocument, item
from minicloud.web.keys.watching import read_change
from minicloud.web.options import REVISION, TIMEOUT, one_of, option
from minicloud.web.problems import bad_parameter, condition_failed
from minicloud.web.request import KEY_TEMPLATE, KvRequest
from minicloud.web.routes import Access, route
from minicloud.web.services import Services

_SANDBOX = b"Content-Security-Policy: sandbox\r\n"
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
            raise bad_parameter("after needs wait, such as wait=30s")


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
    otherwise=("304", "404 key_not_found"),
)
def get_key(site: Services, request: KvRequest) -> Result:
    """Read a key."""
    options: GetOptions = request.options
    respond = partial(_respond, site, request, options)
    if options.wait_s:
        request.route = _WAITING
        return read_change(site, request, options, options.wait_s, options.after, respond)
    return read(site.node, request, options, respond)


def _respond(site: Services, request: KvRequest, options: GetOptions, header_lines: bytes) -> Response:
    record, headers = site.node.store.get(request.key), request.headers
    site.operations.gets += 1
    if record is None:
        if mismatched(headers, None):
            raise condition_failed(None)
        is_unsure = options.stale and site.node.last_contact_ms is None
        detail = _NOT_HERE_YET if is_unsure else "There is no such key."
        raise Problem(404, "key_not_found", "Key not found", detail, retryable=is_unsure, header_lines=header_lines)
    revision = record.revision
    lines, identity = b'ETag: "%d"\r\n%b%b' % (revision, REVALIDATE, header_lines), site.identity_lines(revision)
    if record.ttl_ms:
        lines += b"Minicloud-Expires-In: %b\r\n" % format_ttl(site.node.expires_in(request.key, record) or 0.0).encode(
            "ascii"
        )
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
    return Response(200, record.value, VALUE_TYPE, lines + _SANDBOX, identity)
