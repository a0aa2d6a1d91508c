"""Decides when a client must make a refusal final, and builds the request that does it.

A leader refuses some writes before it proposes anything, such as a move whose target exists. The
store then does not remember the Idempotency-Key. If an earlier attempt is still on its way, and
somebody deletes the target, that attempt would succeed after we have reported the refusal.

So the client makes the refusal final: it sends an empty transaction with the same Idempotency-Key.
Whichever of the two reaches the store first uses the key up, and the store rejects the other. The
leader cannot do this by itself: it cannot tell that a request is a retry, so every refusal would
cost a revision.

Proxies written in Go, such as Caddy and Traefik, repeat a write by themselves if it has an
Idempotency-Key and no body. The client then does not know that there was an earlier attempt. So
the writes that are often refused, such as a move, always have a body. Any other refusal of a write
without a body is always made final.

A lock has no Idempotency-Key, and withdraws its ticket instead; see ``minicloud.client.locks``.
"""

from __future__ import annotations

from attrs import evolve

from minicloud.client.errors import FailedAttempt, ProblemDetails
from minicloud.client.requests import JSON_HEADERS, ClientRequest, write_request


def may_be_forgotten(request: ClientRequest, refusal: ProblemDetails) -> bool:
    """Return whether a refusal's reason can go away, and the store may not remember the refusal."""
    if not request.has_idempotency_key:
        return False
    if refusal.code in ("too_many", "conflict"):  # On other routes, the store itself refuses.
        return request.target.startswith(("/apply", "/copy", "/undo", "/leases"))
    return refusal.code in ("key_not_found", "not_kept", "store_full")


def can_make_final(request: ClientRequest) -> bool:
    """Return whether the empty transaction proves that the request writes nothing."""
    # It blocks only one step of a request.
    return not (request.overwrites or request.has_steps)


def unseen_attempt(request: ClientRequest, server: str) -> FailedAttempt | None:
    """Return the earlier attempt that a proxy may have made, if we can and must block it."""
    if request.body or not can_make_final(request):
        return None
    return FailedAttempt(server, "a proxy may have sent this request twice", uncertain=True)


def finalizing_request(refused: ClientRequest) -> ClientRequest:
    # The empty transaction needs the refused write's token, to which the Idempotency-Key belongs.
    empty = write_request("POST", "/txn", JSON_HEADERS, b"{}")
    return evolve(empty, idempotency_key=refused.idempotency_key, token=refused.token)
