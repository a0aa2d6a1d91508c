"""Programs that choose their own Idempotency-Key, as a script with curl does."""

from __future__ import annotations

from minicloud.client import ErrorResponse
from tests.sim.programs.late import first_attempt_delayed, unique_name
from tests.sim.programs.program import MethodCall, Program, expect
from tests.sim.programs.together import Written, send_once

OWN_KEYS = "an Idempotency-Key belongs to its token"
USED_UP = "an empty transaction uses up its Idempotency-Key"

REUSED = "idempotency_key_reused"


async def share_a_key(program: Program) -> None:
    """Write with the same Idempotency-Key under each token. None may count as a retry."""
    name = unique_name(program)
    for secret in list(program.fleet.secrets.values()):
        call = await _write(program, "PUT", f"/kv/{program.key}", program.new_value(), name, secret)
        is_reused = isinstance(call.error, ErrorResponse) and call.error.problem.code == REUSED
        expect(call, is_reused, False, OWN_KEYS)


async def use_up_a_key(program: Program) -> None:
    """After a write without a response, send an empty transaction. A 200 must stop that write."""
    name = unique_name(program)
    secret = program.fleet.secrets.get(program.host.node_id, "")
    with first_attempt_delayed(program, name):
        put = await _write(program, "PUT", f"/kv/{program.key}", program.new_value(), name, secret)
        sealed = await _write(program, "POST", "/txn", b"{}", name, secret)
    if not sealed.has_failed:
        program.fleet.world.reached.add("keys that are used up")
        program.fleet.final_checks.append(lambda: expect(put, len(program.log.effects_of(put.note)), 0, USED_UP))


async def _write(
    program: Program, method: str, path: str, body: bytes, idempotency_key: str, secret: str
) -> MethodCall:
    host = program.host
    server = program.random.choice(host.servers)

    async def send(note: str) -> Written:
        headers = {"Idempotency-Key": idempotency_key, "Minicloud-Note": note, "Content-Type": "application/json"}
        if secret:
            headers["Authorization"] = f"Bearer {secret}"
        target = f"{path}?forward"
        document = await send_once(host.reactor, server, method, target, headers, body, timeout_s=host.timeout_s)
        return Written(path, document["revision"])

    return await program.write(f"{method} {path} with {idempotency_key}", send, refusals=(REUSED,), only_server=server)
