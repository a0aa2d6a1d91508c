"""Programs that choose their node, Idempotency-Key and fence themselves, as a script with curl does."""

from __future__ import annotations

from minicloud.client import ErrorResponse
from tests.sim.programs.consul import SESSION_TTL_S, Agent
from tests.sim.programs.holding import LOCKS
from tests.sim.programs.late import first_attempt_delayed, unique_name
from tests.sim.programs.program import MethodCall, Program, expect
from tests.sim.programs.together import Written, all_of, send_once

OWN_KEYS = "an Idempotency-Key belongs to its token"
USED_UP = "an empty transaction uses up its Idempotency-Key"

REUSED = "idempotency_key_reused"
FENCE_LOST = "fence_lost"
NOT_FOUND = "key_not_found"


async def share_a_key(program: Program) -> None:
    """Write with the same Idempotency-Key under each token. None may count as a retry."""
    name = unique_name(program)
    for secret in list(program.fleet.secrets.values()):
        call = await _write(program, "PUT", f"/kv/{program.key}?forward", program.new_value(), secret, name)
        expect(call, _code_of(call) == REUSED, False, OWN_KEYS)


async def use_up_a_key(program: Program) -> None:
    """After a write without a response, send an empty transaction. A 200 must stop that write."""
    name = unique_name(program)
    secret = program.fleet.secrets.get(program.host.node_id, "")
    with first_attempt_delayed(program, name):
        put = await _write(program, "PUT", f"/kv/{program.key}?forward", program.new_value(), secret, name)
        finalizing = await _write(program, "POST", "/txn?forward", b"{}", secret, name)
    if not finalizing.has_failed:
        program.fleet.world.reached.add("keys that are used up")
        program.fleet.final_checks.append(lambda: expect(put, len(program.log.effects_of(put.note)), 0, USED_UP))


async def read_everywhere(program: Program) -> None:
    """Create a key, and at once read it on each node. Our clients would mostly ask the leader."""
    key = LOCKS + unique_name(program)
    secret = program.fleet.servers.admin_token
    host = program.host

    async def read(server: str) -> None:
        reading = send_once(host.reactor, server, "GET", f"/kv/{key}", _bearer(secret), b"", timeout_s=host.timeout_s)
        call = await program.call(f"get {key} on {server}", reading, refusals=(NOT_FOUND,), only_server=server)
        if _code_of(call) == NOT_FOUND:
            program.expect_sometime(call, lambda state: key not in state)

    await _write(program, "PUT", f"/kv/{key}?forward&ttl={program.request.ttl_ms}ms", b"{}", secret)
    await all_of(*map(read, host.servers))


async def outlive_session(program: Program) -> None:
    """Lock a key with a Consul session. Give it up, and then write with its fence."""
    agent = Agent(program)
    key = LOCKS + unique_name(program)
    created = await agent.ask("PUT", "session/create", b'{"TTL": "%ds", "LockDelay": "0s"}' % SESSION_TTL_S)
    if created.has_failed:
        return
    session_id = created.result.body["ID"]
    acquired = await agent.ask("PUT", f"kv/{key}?acquire={session_id}", b"")
    if acquired.has_failed or not acquired.result.body:
        return
    revision = next(change.revision for change in program.log.changes_after(acquired.began) if change.key == key)
    ending = program.random.choice((f"session/destroy/{session_id}", f"kv/{key}?release={session_id}"))
    if (await agent.ask("PUT", ending, b"")).has_failed:
        return
    target = f"/kv/{program.key}?forward&fence={key}:{revision}"
    call = await _write(program, "PUT", target, program.new_value(), program.fleet.servers.admin_token)
    expect(call, call.has_failed, True, "a lost lock's fence fails")


async def _write(
    program: Program, method: str, target: str, body: bytes, secret: str, idempotency_key: str = ""
) -> MethodCall:
    host = program.host
    server = program.random.choice(host.servers)

    async def send(note: str) -> Written:
        headers = _bearer(secret) | {"Minicloud-Note": note, "Content-Type": "application/json"}
        if idempotency_key:
            headers["Idempotency-Key"] = idempotency_key
        document = await send_once(host.reactor, server, method, target, headers, body, timeout_s=host.timeout_s)
        return Written(document.get("key", ""), document["revision"])

    refusal = REUSED if idempotency_key else FENCE_LOST
    return await program.write(f"{method} {server}{target}", send, refusals=(refusal,), only_server=server)


def _bearer(secret: str) -> dict[str, str]:
    return {"Authorization": f"Bearer {secret}"} if secret else {}


def _code_of(call: MethodCall) -> str:
    return call.error.problem.code if isinstance(call.error, ErrorResponse) else ""
