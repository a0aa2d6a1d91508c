"""A program that sends several writes at once to one node, as a load balancer does. A follower forwards them in a batch.

Each write is sent once, and has no Idempotency-Key. So a write that a follower repeats takes effect twice.
"""

from __future__ import annotations

import json
from collections.abc import Coroutine
from functools import partial
from http import HTTPStatus

from attrs import frozen
from twisted.internet.defer import Deferred, DeferredList

from minicloud.client import ErrorResponse, OutcomeUnknown, ProblemDetails, StoreFull, Unavailable
from minicloud.http.outgoing.sender import ClientResponse, NoResponse, NotSent, Sender
from tests.sim.programs.consul import MAX_RESPONSE_BYTES
from tests.sim.programs.program import Program, expect
from tests.sim.programs.reactor import Reactor

OWN_TOKEN = "a write is checked with its own token"

WRITES = (4, 8)
"""The fewest and the most at once."""

REFUSED_SHARE = 0.15
"""Share of the writes with a condition that never holds. The leader refuses them amid the others."""

REFUSAL = "precondition_failed"


@frozen
class Written:
    """The response to a PUT that has succeeded."""

    key: str
    revision: int


async def put_together(program: Program) -> None:
    """Store values at once through one node, with different tokens."""
    server = program.random.choice(program.host.servers)
    admin_token = program.fleet.servers.admin_token
    tokens = [("(admin)", admin_token), *program.fleet.secrets.items()] if admin_token else [("(anonymous)", "")]
    chosen = program.random.choices(tokens, k=program.random.randint(*WRITES))
    await all_of(*(_put(program, server, author, secret) for author, secret in chosen))


async def all_of(*tasks: Coroutine) -> None:
    """Run tasks side by side until all have ended. Then raise the first error."""
    for has_succeeded, outcome in await DeferredList(map(Deferred.fromCoroutine, tasks), consumeErrors=True):
        if not has_succeeded:
            outcome.raiseException()


async def _put(program: Program, server: str, author: str, secret: str) -> None:
    key = program.any_key()
    value = program.new_value()
    must_fail = program.random.random() < REFUSED_SHARE
    headers = {}
    if secret:
        headers["Authorization"] = f"Bearer {secret}"
    if must_fail:
        headers["If-Match"] = '"1"'
    call = await program.write(
        f"put {key} as {author} on {server}",
        partial(_send, program, server, key, value, headers),
        refusals=(REFUSAL,),
        only_server=server,
    )
    is_refused = isinstance(call.error, ErrorResponse) and call.error.problem.code == REFUSAL
    if is_refused or not call.has_failed:
        expect(call, is_refused, must_fail)
    if not call.has_failed:
        entry = program.entry_of(call)
        expect(call, (call.result.key, entry.changes), (key, {key: value}))
        expect(call, program.log.author_of(entry.index), author, OWN_TOKEN)


async def _send(program: Program, server: str, key: str, value: bytes, headers: dict[str, str], note: str) -> Written:
    host = program.host
    target = f"/kv/{key}?forward&timeout={host.timeout_s}s"
    headers = headers | {"Minicloud-Note": note}
    document = await send_once(host.reactor, server, "PUT", target, headers, value, timeout_s=host.timeout_s)
    return Written(document["key"], document["revision"])


async def send_once(
    reactor: Reactor, server: str, method: str, target: str, headers: dict[str, str], body: bytes, *, timeout_s: float
) -> dict:
    """Send a request on a connection of its own, and return the JSON. Raises the errors of our clients."""
    try:
        response = await Sender(reactor).fetch(
            method,
            server + target,
            [("Connection", "close"), *headers.items()],
            body,
            timeout_s=timeout_s,
            max_bytes=MAX_RESPONSE_BYTES,
        )
    except NotSent:
        raise Unavailable((), timed_out=False) from None
    except NoResponse as error:
        raise OutcomeUnknown(server, str(error)) from None
    document = json.loads(response.body)
    if response.status != HTTPStatus.OK:
        raise _error(response, document)
    return document


def _error(response: ClientResponse, document: dict) -> Exception:
    if document["retryable"]:
        return Unavailable((), timed_out=False)
    if document["code"] == "outcome_unknown":
        return OutcomeUnknown(response.server, document["detail"])
    problem = ProblemDetails(
        response.status, code=document["code"], title="", detail=document["detail"], retryable=False, leader=""
    )
    return (StoreFull if problem.code == "store_full" else ErrorResponse)(response.server, problem)
