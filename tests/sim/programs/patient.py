"""A program without a timeout of its own, like curl. Only its node can end the wait for a lost leader.

Our own clients soon move on to another node, and so hide a follower that waits for too long.
"""

from __future__ import annotations

from functools import partial
from math import inf

from minicloud.client import ErrorResponse
from tests.sim.programs.holding import LOCKS
from tests.sim.programs.program import HAS_REASON, MethodCall, Program, expect
from tests.sim.programs.together import Written, all_of, send_once

PREPARE_S = 0.3
"""How long after its start the program writes. A plan lets the leader fail at about that time."""

TTL = "5s"

WRITES = 3


async def wait_patiently(program: Program) -> None:
    """Wait for a lock, renew a lease and store values, all at once and through one node."""
    client = _PatientClient(program)
    await all_of(client.wait_for_lock(), client.renew_lease(), *(client.put() for _ in range(WRITES)))


class _PatientClient:
    def __init__(self, program: Program) -> None:
        self._program = program
        self._server = program.random.choice(program.host.servers)
        self._send = partial(send_once, program.host.reactor.with_keepalive(), self._server, timeout_s=inf)
        token = program.fleet.servers.admin_token
        self._headers = {"Authorization": f"Bearer {token}"} if token else {}

    async def wait_for_lock(self) -> None:
        """Take a lock twice. The second request waits until the lock has expired.

        A restore ends that wait, because it discards the queue.
        """
        target = f"/locks/{LOCKS}{self._program.fleet.new_name('patient')}?forward&ttl={TTL}"
        for _ in range(2):
            call = await self._call("POST", target, "lock_taken")
            if isinstance(call.error, ErrorResponse) and call.error.problem.code == "lock_taken":
                expect(call, self._program.log.has_restore_after(call.began), True, HAS_REASON)

    async def renew_lease(self) -> None:
        granted = await self._call("POST", f"/leases?forward&ttl={TTL}")
        if not granted.has_failed:
            await self._program.pause(PREPARE_S)
            await self._call("PUT", f"/leases/{granted.result['id']}?forward", "lease_not_found")

    async def put(self) -> None:
        program = self._program
        key = program.any_key()
        value = program.new_value()

        async def send(note: str) -> Written:
            document = await self._send("PUT", f"/kv/{key}?forward", self._headers | {"Minicloud-Note": note}, value)
            return Written(document["key"], document["revision"])

        await program.pause(PREPARE_S)
        call = await program.write(f"put {key} on {self._server}", send, extra_s=inf, only_server=self._server)
        if not call.has_failed:
            expect(call, program.entry_of(call).changes, {key: value})

    async def _call(self, method: str, target: str, *refusals: str) -> MethodCall:
        sending = self._send(method, target, self._headers, b"")
        return await self._program.call(
            f"{method} {self._server}{target}", sending, refusals=refusals, extra_s=inf, only_server=self._server
        )
