"""``GET /locks``: lists who holds each lock, and who waits for it.

A client identifies its attempt to acquire a lock with a random string, its *ticket*. The response
shows no tickets, because anybody who knows the holder's ticket could release the lock.
"""

from __future__ import annotations

from functools import partial
from heapq import nsmallest
from itertools import islice

import msgspec
from attrs import frozen

from minicloud.common.durations import format_ttl
from minicloud.common.limits import MAX_HOLDER_BYTES, MAX_PAGE_ITEMS
from minicloud.http.messages import Result, json_line
from minicloud.kv.owners import Owners
from minicloud.kv.ranges import KeyRange
from minicloud.kv.records import extras_of, fence_of
from minicloud.kv.tokens import Token
from minicloud.node.node import Node
from minicloud.web.limits import DEFAULT_PAGE_ITEMS
from minicloud.web.options import PART_OF_KEY, ReadOptions, integer, option
from minicloud.web.reading import lazy_json, read
from minicloud.web.request import KvRequest, OneKey
from minicloud.web.rights import check_read
from minicloud.web.routing import Access, route
from minicloud.web.shown_keys import found_keys
from minicloud.web.site import Site

MAX_SHOWN_WAITERS = 20  # How many waiters of each lock are shown, so that a page stays small.


class WaiterDocument(msgspec.Struct):
    """A client that waits in the queue of a lock."""

    owner: str | None
    """The name of the client's token. Null for the administrator, or without a token."""


class ListedLockDocument(msgspec.Struct):
    """A lock that is held, or that has waiters."""

    key: str
    """The lock's name."""
    waiter_count: int
    """How many clients wait for the lock."""
    waiters: list[WaiterDocument]
    """The first 20 clients in the queue, in order."""
    holder: str | None = None
    """The first 256 bytes of the key's value, as UTF-8. Null if the lock is free."""
    fence: str | None = None
    """The holder's fence. Null if the lock is free."""
    expires_in: str | None = None
    """The time that is left, such as ``29.987s``. Null if the lock is free, or never expires."""
    lease: int | None = None
    """The id of the Consul session that holds the lock, if one does."""
    owner: str | None = None
    """The token that created that session."""
    survives_prefix_delete: bool = False
    """Whether ``DELETE /kv?prefix=`` leaves the key alone."""


class LocksDocument(msgspec.Struct):
    """A page of locks, in the order of their keys."""

    locks: list[ListedLockDocument]
    """The locks on this page."""
    revision: int
    """The store's revision when it was read."""
    next_cursor: str | None
    """Send it as ``cursor`` to get the next page. Null on the last page."""


@frozen
class ListLocksOptions(ReadOptions):
    prefix: str = option(PART_OF_KEY, "Only locks whose keys begin with this.", "")
    limit: int = option(integer(1, MAX_PAGE_ITEMS), "Locks per page.", DEFAULT_PAGE_ITEMS)
    cursor: str = option(PART_OF_KEY, "The `next_cursor` of the previous page.", "")


def _reads_prefix(token: Token, request: KvRequest[ListLocksOptions]) -> None:
    check_read(token, request.options.prefix, is_prefix=True)


@route(
    "GET",
    "/locks",
    Access.READER,
    options=ListLocksOptions,
    returns=LocksDocument,
    rights=_reads_prefix,
    shows=found_keys,
)
def list_locks(site: Site, request: KvRequest[ListLocksOptions]) -> Result:
    """List the locks that were taken through /locks or with a session, and their waiters."""
    build = partial(_page, site.node, request)
    return read(site.node, request, request.options, partial(lazy_json, build))


def _page(node: Node, request: KvRequest[ListLocksOptions]) -> bytes:
    options = request.options
    queues = node.store.queues
    wanted = options.limit + 1
    held = [key for key, _ in islice(queues.held.items(KeyRange(options.prefix, after=options.cursor)), wanted)]
    awaited = [key for key in queues.locks if key.startswith(options.prefix) and key > options.cursor]
    keys = nsmallest(wanted, {*held, *awaited})
    owners = Owners(node.store)
    shown = [_document(node, owners, key) for key in keys[: options.limit]]
    request.found_keys = [OneKey(lock.key) for lock in shown if lock.holder is not None]
    document = LocksDocument(shown, node.store.revision, shown[-1].key if len(keys) == wanted else None)
    return json_line(document)


def _document(node: Node, owners: Owners, key: str) -> ListedLockDocument:
    store = node.store
    waiters = store.queues.waiters(key)
    record = store.get(key)
    first = [WaiterDocument(owners.name_of(each.owner)) for each in islice(waiters, MAX_SHOWN_WAITERS)]
    shown = ListedLockDocument(key, len(waiters), first)
    if record is not None:
        shown.holder = record.value[:MAX_HOLDER_BYTES].decode("utf-8", "replace")
        shown.fence = None if (number := fence_of(record)) is None else f"{key}:{number}"
        shown.survives_prefix_delete = bool(extras_of(record).ticket)
        left_s = node.expires_in(key, record)
        lease = store.leases.get(extras_of(record).lease)
        if lease is not None:
            left_s = node.ends_in(lease) if left_s is None else left_s
            shown.lease = lease.id
            shown.owner = owners.name_of(lease.owner)
        shown.expires_in = None if left_s is None else format_ttl(left_s)
    return shown
