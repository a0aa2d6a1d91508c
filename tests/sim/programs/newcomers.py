"""Programs with new clients. An older client has learnt to avoid the nodes that have failed."""

from __future__ import annotations

from copy import copy

from tests.sim.programs import holding, keys
from tests.sim.programs.program import Program


def _with_new_client(program: Program, first_nodes: list[str]) -> Program:
    fresh = copy(program)
    fresh.kv = program.host.new_client(program.fleet.secrets.get(program.host.node_id, ""), first_nodes)
    return fresh


async def newcomer(program: Program) -> None:
    """Write, read and lock. Like ``cloudctl``, use a new client each time. Ask the minority first."""
    for job in program.random.sample((keys.put, keys.get, holding.lock_alone), 3):
        await job(_with_new_client(program, program.fleet.world.failed_minority))


async def mirror_on_each_node(program: Program) -> None:
    """Start a mirror on each node, so that any fault hits one. The mirrors outlast this program."""
    for node_id in sorted(program.fleet.world.machines):
        program.fleet.launch(_with_new_client(program, [node_id]), "mirror")
