"""PUT, POST and DELETE of a key: the leader proposes them, a follower redirects or forwards them."""

from __future__ import annotations

import msgspec
from attrs import frozen

from minicloud.http.messages import JSON_TYPE, Response, Result
from minicloud.kv.commands import Add, AddDone, Delete, DeleteDone, Outcome, Put, PutDone
from minicloud.web.keys.conditions import CONDITIONS, write_precondition
from minicloud.web.keys.items import VALUE_TYPE
from minicloud.web.keys.proposing import IDEMPOTENCY_KEY, WriteOptions, begin_write, propose
from minicloud.web.options import TTL, integer, option
from minicloud.web.problems import rejected
from minicloud.web.request import KEY_TEMPLATE, KvRequest
from minicloud.web.routes import Access, route
from minicloud.web.services import Services


class PutDocument(msgspec.Struct):
    """Body of the response to a PUT."""

    key: str
    revision: int
    created: bool


class DeleteDocument(msgspec.Struct):
    """Body of the response to a DELETE."""

    key: str
    revision: int
    deleted: bool


class AddDocument(msgspec.Struct):
    """Body of the response to a POST with ``add``."""

    key: str
    value: int
    revision: int


_encode = msgspec.json.Encoder().encode


@frozen
class PutOptions(WriteOptions):
    """The options of a PUT."""

    ttl_ms: int = option(TTL, "The key expires after this time.", 0, name="ttl")


@route(
    "PUT",
    KEY_TEMPLATE,
    Access.WRITER,
    options=PutOptions,
    headers=(*CONDITIONS, IDEMPOTENCY_KEY),
    body=VALUE_TYPE,
    returns=PutDocument,
    otherwise=("413 value_too_large", "507 store_full"),
    begin=begin_write,
)
def put_key(site: Services, request: KvRequest) -> Result:
    """Store the body under the key."""
    options: PutOptions = request.options
    precondition = write_precondition(request.headers)
    command = Put(request.key, request.body, precondition, options.ttl_ms, options.fence)
    return propose(site, request, command, _respond)


@route(
    "DELETE",
    KEY_TEMPLATE,
    Access.WRITER,
    options=WriteOptions,
    headers=(*CONDITIONS, IDEMPOTENCY_KEY),
    returns=DeleteDocument,
    begin=begin_write,
)
def delete_key(site: Services, request: KvRequest) -> Result:
    """Delete the key."""
    command = Delete(request.key, write_precondition(request.headers), request.options.fence)
    return propose(site, request, command, _respond)


@frozen
class AddOptions(WriteOptions):
    """The options of a POST to a key."""

    by: int = option(
        integer(-(2**63), 2**63 - 1),
        "The number to add.",
        name="add",
        if_missing="POST adds to a counter, as in ?add=1. To store a value, use PUT (curl -X PUT).",
    )
    ttl_ms: int = option(TTL, "If the key is new, it expires after this time.", 0, name="ttl")


@route(
    "POST",
    KEY_TEMPLATE,
    Access.WRITER,
    options=AddOptions,
    headers=(IDEMPOTENCY_KEY,),
    returns=AddDocument,
    otherwise=("409 not_a_number", "507 store_full"),
    begin=begin_write,
)
def add_to_key(site: Services, request: KvRequest) -> Result:
    """Add to the key's integer value."""
    options: AddOptions = request.options
    command = Add(request.key, options.by, options.ttl_ms, options.fence)
    return propose(site, request, command, _respond)


def _respond(site: Services, command: Put | Delete | Add, outcome: Outcome) -> Response:
    if isinstance(outcome, PutDone):  # the common case
        site.operations.puts += 1
        revision = outcome.revision
        body = _encode(PutDocument(command.key, revision, outcome.created)) + b"\n"
        return Response(200, body, JSON_TYPE, b'ETag: "%d"\r\n' % revision, site.identity_lines(revision))
    if isinstance(outcome, AddDone):
        site.operations.puts += 1
        lines = b'ETag: "%d"\r\n' % outcome.revision
    elif isinstance(outcome, DeleteDone):
        site.operations.deletes += 1
        lines = b""
    else:
        raise rejected(outcome)
    body = _encode(document(command.key, outcome)) + b"\n"
    return Response(200, body, JSON_TYPE, lines, site.identity_lines(outcome.revision))


def document(key: str, outcome: PutDone | DeleteDone | AddDone) -> PutDocument | DeleteDocument | AddDocument:
    """Return the response body for a write of a key."""
    if isinstance(outcome, PutDone):
        return PutDocument(key, outcome.revision, outcome.created)
    if isinstance(outcome, DeleteDone):
        return DeleteDocument(key, outcome.revision, outcome.deleted)
    return AddDocument(key, outcome.value, outcome.revision)
