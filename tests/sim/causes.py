"""Finds the causes that ``cloudctl status`` would name for a simulated cluster's changes of leader."""

from __future__ import annotations

import msgspec

from minicloud.health import ClusterHealth, Observed
from minicloud.health.causes import LeaderChange, leader_changes
from tests.sim.limits import limited
from tests.sim.plan import Plan
from tests.sim.run import Run
from tests.sim.world import World

LOOK_EVERY_S = 0.25

CAUSE_OF_FAULT = {
    "transfer": "planned",
    "kill": "process_ended",
    "power": "process_ended",
    "sync_error": "process_ended",
    "stop": "paused",
    "slow_disk": "slow_disk",
    "disk_full": "disk_full",
    "cut_one_way": "network",
    "isolate": "network",
    "split": "network",
    "reset_links": "network",
}
"""Work takes no simulated time, so no fault makes a node ``busy``."""


def status_of(world: World, node_id: str) -> dict | None:
    """Return a node's ``/raft/status``, or None if it could not respond now."""
    process = world.machines[node_id].process
    if process is None or process.is_held:
        return None
    status = process.runner.diagnosed_status().document()
    status.uptime_seconds = process.uptime_s
    return msgspec.to_builtins(status)


def observed(world: World) -> list[Observed]:
    nodes = []
    for member in world.configuration.members:
        status = status_of(world, member.node_id)
        nodes.append(Observed(member.node_id, member.suffrage.value, status, responds=status is not None))
    return nodes


def changes_in(world: World) -> list[LeaderChange]:
    return leader_changes(ClusterHealth(observed(world)))


def causes_named_during(plan: Plan) -> dict[str, str]:
    """Run a plan, and return each cause that was named at any moment, with one of its reasons."""
    named = {}

    def look() -> None:
        named.update({change.cause.code: change.cause.reason for change in changes_in(run.world)})
        run.world.clock.call_in(LOOK_EVERY_S, look)

    with limited(plan.settings):
        run = Run(plan)
        look()
        run.go()
        look()
    return named
