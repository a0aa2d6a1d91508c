"""The faults that only runs with programs have."""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable
from random import Random
from typing import TYPE_CHECKING

from minicloud.raft.messages import AppendEntries, InstallSnapshot, Message
from tests.sim.fault_kinds.links import cut_all
from tests.sim.fault_kinds.targets import Undo, not_injected

if TYPE_CHECKING:
    from tests.sim.plan import Fault
    from tests.sim.programs.tcp import End
    from tests.sim.run import Run

SLOW_BYTES_PER_S = (300, 3000)
"""From the slowest to the fastest link of ``slow_program``."""

SLOWDOWN = 2.0
"""A follower that falls behind gets each message this much later for each second that the fault has lasted. It still hears from its
leader often enough to start no election."""


def cut_program(run: Run, fault: Fault) -> Undo:
    """Block the way from a host to one node or to all, or the way back, or both."""
    random = Random(fault.amount)
    host = run.fleet.host_for(fault.pick).node_id
    names = sorted(run.world.machines)
    nodes = random.sample(names, random.choice((1, 1, len(names))))
    out = [(host, node) for node in nodes]
    back = [(node, host) for node in nodes]
    return cut_all(run, random.choice((out, back, out + back)))


def cut_proxy(run: Run, fault: Fault) -> Undo:
    """Cut one node off from all hosts, but not from its peers. Choose the node to which the hosts have the most connections."""
    hosts = [host.node_id for host in run.fleet.hosts]
    connections = Counter(end.other.host for end in run.fleet.servers.tcp.ends if end.host in hosts)
    if not connections:
        return not_injected
    ((node, _count),) = connections.most_common(1)
    return _cut_from_hosts(run, node)


def cut_proxy_at_restore(run: Run, fault: Fault) -> Undo:
    """Like ``cut_proxy``, but wait until a restore is sent, and choose its node. A client pings that node just before."""
    tcp = run.fleet.servers.tcp
    heals = []

    def look(end: End, data: bytes) -> None:
        if data.startswith(b"POST /raft/restore"):
            tcp.on_write = None
            heals.append(_cut_from_hosts(run, end.other.host))
            run.fleet.health.disturb()

    def undo() -> None:
        tcp.on_write = None
        for heal in heals:
            heal()

    tcp.on_write = look
    return undo


def _cut_from_hosts(run: Run, node: str) -> Undo:
    hosts = [host.node_id for host in run.fleet.hosts]
    return cut_all(run, [(host, node) for host in hosts] + [(node, host) for host in hosts])


def reset_program(run: Run, fault: Fault) -> Undo:
    """Break all connections of a host."""
    run.fleet.health.disturb()  # A call may fail at once, before the run has taken note of the fault.
    run.fleet.servers.tcp.reset(run.fleet.host_for(fault.pick).node_id)
    return None


def freeze_program(run: Run, fault: Fault) -> Undo:
    """Stop the process of a host (SIGSTOP), and continue it (SIGCONT). What nodes send to it fills their buffers."""
    host = run.fleet.host_for(fault.pick)
    if host.is_frozen:
        return not_injected
    host.freeze()
    return host.thaw


def slow_program(run: Run, fault: Fault) -> Undo:
    """Let a host receive so slowly that the nodes' send buffers fill up."""
    rates = run.fleet.servers.tcp.bytes_per_s
    name = run.fleet.host_for(fault.pick).node_id
    slowest, fastest = SLOW_BYTES_PER_S
    rates[name] = slowest + fault.amount * (fastest - slowest)
    return lambda: rates.pop(name, None)


def lagging_follower(run: Run, fault: Fault) -> Undo:
    """Let the follower with the most watches fall behind, although it keeps hearing from its leader.

    Either it gets only heartbeats, or all messages reach it later and later, as behind a link that is too slow.
    """
    world = run.world
    followers = [process for process in world.up if process is not world.leader]
    if not followers or world.network.script is not None:
        return not_injected
    lagging = max(followers, key=lambda process: process.port.streams).node_id
    began_s = world.clock.rightNow

    def only_heartbeats(source: str, target: str, message: Message) -> float | None:
        return None if target == lagging and isinstance(message, AppendEntries | InstallSnapshot) else 0.0

    def later_and_later(source: str, target: str, message: Message) -> float:
        return (world.clock.rightNow - began_s) * SLOWDOWN if target == lagging else 0.0

    world.network.script = only_heartbeats if fault.amount < 0.5 else later_and_later
    world.note("begins to lag", lagging, world.network.script.__name__)
    run.fleet.health.lagging = lagging

    def catch_up() -> None:
        world.network.script = None
        run.fleet.health.lagging = ""

    return catch_up


PROGRAM_FAULTS: dict[str, Callable[[Run, Fault], Undo]] = {
    function.__name__: function
    for function in (cut_program, reset_program, freeze_program, slow_program, lagging_follower)
}
"""By name. Seeds depend on the order."""

PROXY_FAULTS = {function.__name__: function for function in (cut_proxy, cut_proxy_at_restore)}
"""The faults that only runs with a proxy have."""
