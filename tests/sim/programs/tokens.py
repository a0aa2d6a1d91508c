"""Programs whose tokens write one prefix and read another. They are rotated, revoked and restored."""

from __future__ import annotations

from collections.abc import Callable
from contextlib import suppress
from math import inf

from minicloud.client import ClientError, LeaseLost, NotFound, Unauthorized, Unavailable
from minicloud.kv.tokens import Token
from minicloud.web.middleware.access import digest_of
from tests.sim.programs.program import NOTHING_CHANGED, PREFIX, MethodCall, Program, expect
from tests.sim.violation import Violation

RIGHTS = "a token works while it exists, and only within its prefixes"

SHARED = "shared/"
"""The keys that the programs' tokens may only read."""

LEASE_TTL_S = 600.0
"""Longer than any run."""

LAST_EVENT_S = 0.5
"""How long the program waits for an event that must not come."""


async def create_token(program: Program, name: str) -> MethodCall:
    """Create a token that may write PREFIX, and read SHARED."""
    creating = program.admin.create_token(name, prefixes=PREFIX, read_prefixes=SHARED)
    created = await program.call(f"create {name}", creating, is_sent_once=True)
    if isinstance(created.error, Unavailable):
        program.fleet.final_checks.append(
            lambda: expect(created, name in program.log.model.tokens, False, NOTHING_CHANGED)
        )
    return created


def has_secret(token: Token | None, secret: str) -> bool:
    """Return whether a token of the model accepts a secret."""
    return token is not None and digest_of(secret.encode()) in [each.digest for each in (token, *token.earlier)]


async def check_rights(program: Program, client) -> None:
    """Check that a token of ``create_token`` has its rights, and no others."""
    await _put(program, client, program.key, is_allowed=True)
    await _put(program, client, f"{SHARED}k", is_allowed=False)
    await _put(program, client, "elsewhere", is_allowed=False)
    await program.call("get a shared key", client.get(f"{SHARED}k", None))


async def rotate_token(program: Program) -> None:
    """Use a new token. Give it a second secret, which keeps its lease. End the first, and try to go on with it."""
    name = program.fleet.new_name("token")
    created = await create_token(program, name)
    if created.has_failed:
        return
    old = program.host.new_client(created.result.secret)
    await check_rights(program, old)
    granted = await program.call("create a lease", old.create_lease(LEASE_TTL_S))
    watch = old.watch(PREFIX)
    try:
        began = await program.call("watch", watch.begin(), extra_s=inf)
        rotating = program.admin.rotate_token(name, grace=0)
        rotated = await program.call(f"rotate {name}", rotating, refusals=(NotFound,), is_sent_once=True)
        if granted.has_failed or rotated.has_failed:
            return
        new = program.host.new_client(rotated.result.secret)
        revision = program.log.model.revisions[-1]

        def is_restored() -> bool:
            return has_secret(program.log.model.tokens.get(name), created.result.secret)

        await _put(program, old, program.key, is_allowed=False, unless=is_restored)
        await check_rights(program, new)
        await _take_over(program, new, granted)
        if program.fleet.world.settings.auth_reads:
            await _check_no_reads(program, old, None if began.has_failed else watch, revision, unless=is_restored)
    finally:
        watch.close()


async def _put(
    program: Program, client, key: str, *, is_allowed: bool, unless: Callable[[], bool] = lambda: False
) -> None:
    value = program.new_value()
    call = await program.write(f"put {key}", lambda note: client.put(key, value, note=note), refusals=(Unauthorized,))
    if (isinstance(call.error, Unauthorized) or not call.has_failed) and not unless():
        expect(call, not call.has_failed, is_allowed, RIGHTS)


async def _take_over(program: Program, client, granted) -> None:
    """Renew and revoke the lease that the earlier secret has created."""
    lease = granted.result.id
    renewed = await program.call(f"renew {lease}", client.renew_lease(lease), refusals=(LeaseLost,))
    if isinstance(renewed.error, LeaseLost):
        expect(renewed, program.log.has_restore_after(granted.began), True, RIGHTS)
    await program.call(f"revoke {lease}", client.revoke_lease(lease), refusals=(LeaseLost,))


async def _check_no_reads(program: Program, client, watch, revoked_by: int, *, unless: Callable[[], bool]) -> None:
    """Check that a secret that has ended by that revision reads nothing, and that its watch shows no later change."""
    read = await program.call("get", client.get(program.key, None), refusals=(Unauthorized,))
    expect(read, read.has_failed or unless(), True, RIGHTS)
    with suppress(ClientError):
        while watch is not None and (event := await watch.poll(LAST_EVENT_S)) is not None:
            if event.revision > revoked_by and not unless() and not program.fleet.servers.has_other_cluster_answered:
                raise Violation(RIGHTS, f"{program.host.node_id} gets {event} with a token that is revoked")
