"""A program that runs ``top``, so that the nodes measure the other programs' requests during faults."""

from __future__ import annotations

from minicloud.client import Unavailable
from tests.sim.programs.program import Program, expect

COUNT_S = 1.0


async def top(program: Program) -> None:
    """Count for a moment. Each node is asked only once, so even an earlier fault can fail the call."""
    began_s = program.fleet.world.clock.rightNow
    call = await program.call("top", program.admin.top(wait=COUNT_S), refusals=(Unavailable,), extra_s=COUNT_S)
    if call.has_failed:
        program.check_outage(str(call), call.error, began_s, is_sent_once=True)
    else:
        counted_twice = [row for row in call.result.rows if row.forwarded and row.requests]
        expect(call, counted_twice, [], "only the follower counts a forwarded request")
