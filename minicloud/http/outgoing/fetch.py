"""Fetches a document from another node. No token is sent, because these routes need none."""

from __future__ import annotations

from collections.abc import Iterable
from typing import TypeVar, cast

import msgspec

from minicloud.http.outgoing.sender import ClientResponse, RequestFailed, Sender

MAX_DOCUMENT_BYTES = 512 * 1024  # The largest real document is ``/events``, which has about 130 kB when it is full.

_Document = TypeVar("_Document")


class WrongResponse(RequestFailed):
    def __init__(self, reason: str, response: ClientResponse) -> None:
        super().__init__(reason)
        self.response = response


class WrongNode(WrongResponse):
    """A different node than the expected one has responded at the address."""


async def fetch_document(
    sender: Sender,
    url: str,
    kind: type[_Document],
    timeout_s: float,
    node_id: str = "",
    headers: Iterable[tuple[str, str]] = (),
) -> _Document:
    """Return the JSON document at ``url``, or the body as it is if ``kind`` is ``bytes``.

    If ``node_id`` is given, the response must come from that member, and must have a
    Content-Length. Without ``node_id``, the URL may lead to a proxy, so a response without a
    Content-Length is accepted. Raises RequestFailed.
    """
    response = await sender.fetch(
        "GET", url, headers, timeout_s=timeout_s, max_bytes=MAX_DOCUMENT_BYTES, needs_length=bool(node_id)
    )
    if node_id and response.header("Minicloud-Node") not in ("", node_id):
        raise WrongNode("another node answers there", response)
    if response.status != 200:
        raise WrongResponse(f"status {response.status}", response)
    try:
        return cast(_Document, response.body) if kind is bytes else msgspec.json.decode(response.body, type=kind)
    except (ValueError, RecursionError):
        raise WrongResponse("it does not respond like a minicloud node", response) from None
