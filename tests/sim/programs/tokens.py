"""Programs whose tokens write one prefix and read another. They are replaced, revoked and restored."""

from __future__ import annotations

from collections.abc import Callable
from contextlib import suppress
from math import inf

from minicloud.client import ClientError, LeaseLost, NotFound, Unauthorized, Unavailable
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


async def check_rights(program: Program, client) -> None:
    """Check that a token of ``create_token`` has its rights, and no others."""
    await _put(program, client, program.key, is_allowed=True)
    await _put(program, client, f"{SHARED}k", is_allowed=False)
    await _put(program, client, "elsewhere", is_allowed=False)
    await program.call("get a shared key", client.get(f"{SHARED}k", None))


async def rotate_token(program: Program) -> None:
    """Use a new token. Replace it by another one, which takes over its lease. Revoke the first, and try to go on with it."""
    name = program.fleet.new_name("token")
    created = await create_token(program, name)
    if created.has_failed:
        return
    old = program.host.new_client(created.result.secret)
    await check_rights(program, old)
    granted = await program.call("create a lease", old.create_lease(LEASE_TTL_S))
    replacing = program.admin.create_token(f"{name}-next", replaces=name)
    replaced = await program.call(f"replace {name}", replacing, is_sent_once=True)
    if granted.has_failed or replaced.has_failed:
        return
    new = program.host.new_client(replaced.result.secret)
    watch = old.watch(PREFIX)
    try:
        began = await program.call("watch", watch.begin(), extra_s=inf)
        revoked = await program.call(f"revoke {name}", program.admin.revoke_token(name), refusals=(NotFound,))
        if revoked.has_failed:
            return
        revision = program.log.model.revisions[-1]

        def is_restored() -> bool:
            return name in program.log.model.tokens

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
    """Renew and revoke the lease of the replaced token."""
    lease = granted.result.id
    renewed = await program.call(f"renew {lease}", client.renew_lease(lease), refusals=(LeaseLost,))
    if isinstance(renewed.error, LeaseLost):
        expect(renewed, program.log.has_restore_after(granted.began), True, RIGHTS)
    await program.call(f"revoke {lease}", client.revoke_lease(lease), refusals=(LeaseLost,))


async def _check_no_reads(program: Program, client, watch, revoked_by: int, *, unless: Callable[[], bool]) -> None:
    """Check that a token that was revoked by that revision reads nothing, and that its watch shows no later change."""
    read = await program.call("get", client.get(program.key, None), refusals=(Unauthorized,))
    expect(read, read.has_failed or unless(), True, RIGHTS)
    with suppress(ClientError):
        while watch is not None and (event := await watch.poll(LAST_EVENT_S)) is not None:
            if event.revision > revoked_by and not unless() and not program.fleet.servers.has_other_cluster_answered:
                raise Violation(RIGHTS, f"{program.host.node_id} gets {event} with a token that is revoked")
