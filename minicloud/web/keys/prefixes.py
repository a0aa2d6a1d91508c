"""``DELETE /kv?prefix=``: deletes all keys with a prefix. Each command deletes a limited number of keys, so several may be needed."""

from __future__ import annotations

import itertools
from functools import partial

import msgspec
from attrs import frozen
from twisted.internet.defer import Deferred

from minicloud.http.messages import Response, Result, json_response
from minicloud.kv.commands import DeletePrefix, DeletePrefixDone, Outcome
from minicloud.node.errors import NodeError
from minicloud.web.keys.proposing import IDEMPOTENCY_KEY, WriteOptions, begin_write, only_once, propose
from minicloud.web.options import KEY, PART_OF_KEY, OptionKind, option
from minicloud.web.problems import rejected, with_progress
from minicloud.web.request import KEYS_TEMPLATE, KvRequest
from minicloud.web.routes import Access, route
from minicloud.web.services import Services


class DeletePrefixDocument(msgspec.Struct):
    """Body of the response to DELETE /kv."""

    deleted: int
    revision: int


_FIRST_CHARACTERS = OptionKind(
    "the first characters of the keys to delete", lambda text: PART_OF_KEY.parse(text) or None, KEY.schema
)


@frozen
class DeletePrefixOptions(WriteOptions):
    """The options of DELETE /kv."""

    prefix: str = option(_FIRST_CHARACTERS, "All keys with this prefix are deleted.")


@route(
    "DELETE",
    KEYS_TEMPLATE,
    Access.WRITER,
    options=DeletePrefixOptions,
    headers=(IDEMPOTENCY_KEY,),
    returns=DeletePrefixDocument,
    begin=begin_write,
)
def delete_keys(site: Services, request: KvRequest) -> Result:
    """Delete all keys with a prefix."""
    options: DeletePrefixOptions = request.options
    command = DeletePrefix(options.prefix, options.fence)
    return propose(site, request, command, partial(_continue, request, site.now() + options.timeout_s))


def _continue(
    request: KvRequest, until_s: float, site: Services, command: DeletePrefix, outcome: Outcome
) -> Deferred[Response]:
    return Deferred.fromCoroutine(_delete_rest(request, until_s, site, command, outcome))


async def _delete_rest(
    request: KvRequest, until_s: float, site: Services, command: DeletePrefix, outcome: Outcome
) -> Response:
    """Repeat the command until no key is left. ``outcome`` is the first proposal's result."""
    deleted = 0
    for number in itertools.count(1):
        if not isinstance(outcome, DeletePrefixDone):
            raise with_progress(rejected(outcome), deleted=deleted)
        deleted += outcome.deleted
        if not outcome.more:
            site.operations.deletes += deleted
            return json_response(DeletePrefixDocument(deleted, outcome.revision))
        try:
            outcome = await site.node.propose(only_once(request, command, number), max(0.0, until_s - site.now()))
        except NodeError as error:
            raise with_progress(error, deleted=deleted) from None
    raise AssertionError("the loop has no end")
