"""Sends a write with its fence. ``fences`` chooses the fence of a write that was given none."""

from __future__ import annotations

import json
from collections.abc import Callable, Iterable, Mapping
from typing import Any

from attrs import frozen

from minicloud.client import responses
from minicloud.client.arguments import Fence, fence_text
from minicloud.client.errors import ClientError
from minicloud.client.fences import DefaultFence, is_refused_for, lock_name
from minicloud.client.requests import ClientRequest
from minicloud.client.session import Session
from minicloud.client.transports.interface import NodeResponse


class KeyIsOwnLock(ClientError, ValueError):
    def __str__(self) -> str:
        key = self.args[0]
        return (
            f"The key {key!r} is the lock that this program holds, so the release would delete the value. "
            f"The lock needs another name, such as {'locks/' + key!r}."
        )


async def spare_own_locks(
    session: Session, keys: Iterable[str], fence: Fence | None, *, may_renew: bool = False
) -> None:
    """Raise KeyIsOwnLock if a write stores a key that is a lock which the writer holds.

    ``may_renew`` means that the write is a PUT with a ttl, which renews a lock that was taken over
    HTTP.
    """
    text = None if fence is None or (may_renew and isinstance(fence, str)) else fence_text(fence)
    if text or session.fences.may_hold_locks:  # The keys of an import are parsed only on demand.
        for key in keys:
            if (text and key == lock_name(text)) or await session.fences.holds(key, session.timeout_s):
                raise KeyIsOwnLock(key)


async def send_fenced(
    session: Session, request: ClientRequest, fence: Fence | None, wait_s: float = 0.0
) -> NodeResponse:
    """Without ``fence``, the write has the default fence.

    If the orderly release of the default lock overtakes the write, it is sent again without that
    lock's fence. That cannot write twice, because a fence that was refused never holds again.
    """
    if fence is not None or request.only_reads:
        return await session.send(_with_fence(request, None if fence is None else fence_text(fence)), wait_s)
    default = await session.fences.choose(session.timeout_s)
    if default is None:
        return await session.send(request, wait_s)
    fenced = _with_fence(request, default.text)
    response = await session.call(fenced, wait_s)
    if response.status < 400:
        return response
    refusal = responses.problem(response)
    if refusal.code == "fence_lost" and await _was_released(session, default):
        return _after_progress(refusal.document, await send_fenced(session, request, None, wait_s))
    session.report_loss(fenced, response)
    if is_refused_for(default.text, refusal):
        return _Amended.of(response, {**refusal.document, "detail": f"{refusal.detail} {default.advice}"})
    return response


def _with_fence(request: ClientRequest, fence: str | None) -> ClientRequest:
    return request if fence is None else request.with_parameter("fence", fence)


async def _was_released(session: Session, default: DefaultFence) -> bool:
    scope = default.scope
    if scope is None:
        return False
    # Only the response to the release tells whether the lock was lost before it.
    await session.transport.wait(scope.ended, lambda: scope.state != "releasing", session.timeout_s)
    return scope.state == "released"


def _after_progress(progress: Mapping[str, Any], response: NodeResponse) -> NodeResponse:
    """Add to a response what the first try of a write in several steps has done."""
    if not progress.get("revisions"):
        return response
    document = dict(responses.problem(response).document if response.status >= 400 else responses.json_object(response))
    document["revisions"] = [*progress["revisions"], *document.get("revisions", ())]
    if "deleted" in progress:  # A delete or an undo goes on, whereas an import begins again.
        for name in ("written", "deleted"):
            document[name] = progress.get(name, 0) + document.get(name, 0)
    return _Amended.of(response, document)


@frozen
class _Amended:
    server: str
    status: int
    header: Callable[[str], str]
    body: bytes

    @classmethod
    def of(cls, response: NodeResponse, document: Mapping[str, Any]) -> _Amended:
        return cls(response.server, response.status, response.header, json.dumps(document).encode())
