"""The routes that change a token: an edit of its rights, and a rotation of its secret.

Each computes its command from the token in the leader's store. The leader appends the command only
if the token is still the same by then. Otherwise, the route begins again.
"""

from __future__ import annotations

from contextlib import suppress
from math import ceil
from typing import Annotated, Any

import msgspec
from attrs import asdict

from minicloud.common.durations import parse_seconds, parse_ttl_ms
from minicloud.http.messages import Response, json_response
from minicloud.http.problems import Code
from minicloud.kv.commands import Command, EditToken, RotateToken
from minicloud.kv.outcomes import TokenDone
from minicloud.kv.store import token_timer
from minicloud.kv.tokens import MAX_EARLIER_SECRETS, Token
from minicloud.node.errors import CheckFailed, NodeError
from minicloud.node.writes.preconditions import LeaderPrecondition
from minicloud.web.bodies.body_fields import text_of
from minicloud.web.bodies.json_bodies import decode_json
from minicloud.web.middleware.idempotency import IDEMPOTENCY_KEY, RememberedSteps
from minicloud.web.options import TTL
from minicloud.web.reading import confirmed
from minicloud.web.request import KvRequest
from minicloud.web.routes.tokens import (
    GrantOptions,
    Lifetime,
    NewTokenDocument,
    Prefixes,
    TokenDocument,
    TokenOptions,
    document_of,
    issue_secret,
    lifetime_ms,
    name_in_path,
    not_found,
    token_route,
    with_secret,
)
from minicloud.web.shown_keys import no_values
from minicloud.web.site import Site
from minicloud.web.tokens.grants import check_new_prefixes, check_prefixes, edited_grant
from minicloud.web.writing.attributions import NOTE
from minicloud.web.writing.proposing import catch_up_as_leader, commit, on_leader

# How long the response to an edit may wait for the followers. It normally waits one round trip.
_SETTLE_TIMEOUT_S = 0.5


class EditBody(msgspec.Struct, forbid_unknown_fields=True):
    """Body of PATCH /tokens/{name}. The rights that it does not name stay as they are."""

    add_prefixes: Prefixes = ()
    """Prefixes that the token may now read and write."""
    add_read_prefixes: Prefixes = ()
    """Prefixes that the token may now read."""
    remove_prefixes: Prefixes = ()
    """Prefixes of either kind that the token loses. They go before the others are added."""
    read_only: bool | None = None
    """With true, the token stops writing. With false, it writes again what true has stopped."""


class RotationBody(msgspec.Struct, forbid_unknown_fields=True):
    """Body of POST /tokens/{name}."""

    grace: Annotated[msgspec.Raw, msgspec.Meta(extra_json_schema={"anyOf": [TTL.schema, {"enum": ["0"]}]})]
    """How long the earlier secrets work at most. With ``0``, they end at once."""
    ttl: Lifetime = msgspec.field(default_factory=msgspec.Raw)
    """A duration, or ``never``. By default, the token's whole ttl begins again."""


@token_route(
    "PATCH",
    "/tokens/{name}",
    options=GrantOptions,
    headers=(IDEMPOTENCY_KEY, NOTE),
    body=EditBody,
    returns=TokenDocument,
    otherwise=(Code.TOKEN_NOT_FOUND, Code.OPEN_READS, Code.NOT_CAUGHT_UP, Code.READ_TIMEOUT),
    shows=no_values,
)
@on_leader
async def edit_token(site: Site, request: KvRequest[GrantOptions]) -> Response:
    """Change the rights of a token. Each node ends the open requests that lose their right."""
    body = decode_json(request, EditBody)
    _check_edit(site, request, body)
    steps = RememberedSteps(request, b"edit " + request.rest)
    while True:
        token = await _current(site, request)
        if steps.final_outcome(site.node.store) is not None:  # This is a retry.
            break
        grant = edited_grant(
            token,
            added=body.add_prefixes,
            added_to_read=body.add_read_prefixes,
            removed=body.remove_prefixes,
            read_only=body.read_only,
        )
        command = EditToken(token.name, **asdict(grant, recurse=False))
        if await _change(site, request, token, steps.wrap_final(command)):
            token = site.node.store.tokens.get(token.name) or token
            break
    document = document_of(site, token)
    # Let the followers learn of a new right before the client does, or they would refuse its use.
    with suppress(NodeError):
        await confirmed(site.node, _SETTLE_TIMEOUT_S)
    return json_response(document)


def _check_edit(site: Site, request: KvRequest[GrantOptions], body: EditBody) -> None:
    if body == EditBody():
        raise Code.BAD_BODY("expected a prefix to add or to remove, or read_only")
    check_prefixes("add_prefixes", body.add_prefixes)
    check_prefixes("add_read_prefixes", body.add_read_prefixes)
    added = body.add_prefixes + body.add_read_prefixes
    check_new_prefixes(added, raw_prefix=request.options.raw_prefix, auth_reads=site.settings.auth_reads)


@token_route(
    "POST",
    "/tokens/{name}",
    options=TokenOptions,
    headers=(NOTE,),
    body=RotationBody,
    returns=NewTokenDocument,
    otherwise=(Code.TOKEN_NOT_FOUND, Code.TOO_MANY, Code.NOT_CAUGHT_UP, Code.READ_TIMEOUT),
    shows=no_values,
)
@on_leader
async def rotate_token(site: Site, request: KvRequest[TokenOptions]) -> Response:
    """Give a token a new secret. Only this response has it."""
    body = decode_json(request, RotationBody)
    grace_ms = _grace_ms(text_of("grace", body.grace) or "")
    asked_ttl_ms = lifetime_ms(body.ttl)
    while True:
        token = await _current(site, request)
        if token.issuer:
            raise Code.BAD_BODY(f"JWTs prove the token {token.name!r}, so it has no secret to rotate.")
        ttl_ms = token.lifetime_ms if asked_ttl_ms is None else asked_ttl_ms
        now_s = await site.clocks.start_of_deadline_s() if grace_ms or ttl_ms else site.node.wall_s()
        secret, digest = issue_secret(site, now_s, ttl_ms)
        granted_ms = _granted_grace_ms(site, token, min(grace_ms, ttl_ms or grace_ms))
        deadline_ms = ceil(now_s * 1000) + granted_ms
        if await _change(site, request, token, RotateToken(token.name, digest, ttl_ms, granted_ms, deadline_ms)):
            break
    return with_secret(site, site.node.store.tokens.get(token.name) or token, secret)


def _grace_ms(text: str) -> int:
    grace_ms = 0 if parse_seconds(text) == 0 else parse_ttl_ms(text)
    if grace_ms is None:
        raise Code.BAD_BODY(f"grace: expected 0, or a duration such as 30s or 24h, not {text!r}")
    return grace_ms


def _granted_grace_ms(site: Site, token: Token, asked_ms: int) -> int:
    """Return a grace that does not prolong the token's present secret."""
    if asked_ms and len(site.access_control.deadlines.graces_left(token)) >= MAX_EARLIER_SECRETS:
        raise Code.TOO_MANY(
            f"The token {token.name!r} has {MAX_EARLIER_SECRETS} earlier secrets that still work, so nothing was "
            "changed. Wait until one ends, or end them all with a grace period of 0.",
            limit=MAX_EARLIER_SECRETS,
        )
    left_s = site.node.ends_in(token)
    return asked_ms if left_s is None else min(asked_ms, int(left_s * 1000))


async def _current(site: Site, request: KvRequest[Any]) -> Token:
    """Return the token in the path, as the leader has it. Raises NotLeader on another node."""
    name = name_in_path(request)
    await catch_up_as_leader(site, request.options.timeout_s)
    token = site.node.store.tokens.get(name)
    if token is None:
        raise not_found()
    return token


async def _change(site: Site, request: KvRequest[Any], token: Token, command: Command) -> bool:
    """Carry out a command. Return False, and do nothing, if the token has changed meanwhile."""
    node = site.node

    def check() -> CheckFailed | None:
        return None if node.store.tokens.get(token.name) is token else CheckFailed(token.name, None)

    names = (token_timer(token.name),)  # No key has this name.
    node.check_age()
    try:
        outcome = await commit(site, request, command, TokenDone, LeaderPrecondition(check, names, names))
    except CheckFailed:
        return False
    return outcome.changed
