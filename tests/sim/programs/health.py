"""Decides whether the faults excuse a call that has failed.

A *healthy majority* is a leader and enough followers that no fault touches. While a host reaches one,
its calls must succeed. A client needs time to find it, so a failure is excused in these cases only:

=====================================  ==========================================================
the majority has been there            the failure is excused if
=====================================  ==========================================================
since SETTLE_S before the call began   the call's time has run out, and was less than READ_TIMEOUT_S
                                       for each server that is not healthy
since a later moment                   it has been there for less than that time and RECOVERY_S
=====================================  ==========================================================

A request that is sent only once has no second chance. Its outcome may be unknown unless the majority
was there before the oldest idle connection was opened. Behind a load balancer, only the first row
counts, and only while all its nodes are healthy: it chooses at random, so it may give every attempt
to the same silent node. ``tests/unit/client/test_one_address.py`` checks how a client gets past one.

After a pause, a node briefly refuses the requests that may be too old. For a call that has got
this refusal, the majority has only been there since that time ended.

A bug may keep the nodes from forming such a majority, or may disturb it again and again. So while a
lasting fault of a minority is the only fault, the other nodes *owe* their service, whatever state
they are in. They count as a healthy majority from ELECTION_TIMEOUTS after the last change of faults.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import TYPE_CHECKING

from attrs import frozen

from minicloud.client.routing.timeouts import LONGEST_PAUSE_S, READ_TIMEOUT_S, SHORTEST_RETRY_S
from minicloud.common.limits import IDLE_CONNECTION_S
from minicloud.node.conditions import Severity
from tests.sim.network import HEALTHY

if TYPE_CHECKING:
    from tests.sim.process import Process
    from tests.sim.programs.hosts import Host
    from tests.sim.world import World

LOOK_S = 0.05
"""How often the nodes are looked at, unless their ticks are longer. Faults also announce
themselves, so a shorter one is noticed, too."""

SETTLE_S = 0.5
"""Time for a new leader to commit its first entry, and for the bytes that a cut has delayed."""

RESPONSE_S = SHORTEST_RETRY_S + 0.25
"""What a call needs once it has passed the silent servers. With less, a client does not send a write."""

RECOVERY_S = 2 * READ_TIMEOUT_S + LONGEST_PAUSE_S + SETTLE_S
"""When the majority appears, a client may have just begun an attempt in vain. It leaves a slow one only after a ping, and then pauses."""

ELECTION_TIMEOUTS = 10
"""Time for a majority to connect and to elect a leader, in election timeouts (the longest)."""


@frozen
class Service:
    """A healthy majority, as one host finds it."""

    nodes: tuple[str, ...]
    since_s: float
    bad_servers: int
    """How many other servers the host's clients may try first."""


@frozen
class Majority:
    """The healthy members. It counts as another one after any change."""

    leader: Process
    term: int
    members: tuple[Process, ...]
    running: tuple[Process, ...]
    """Also the unhealthy ones. A request is lost if the process that has it ends."""


class Health:
    """Knows since when the cluster has had its healthy majority."""

    def __init__(self, world: World) -> None:
        self._world = world
        self._majority: Majority | None = None
        self._since_s = 0.0
        self._disturbed_s = 0.0
        """When a fault last began or ended."""
        self.open_faults = 0
        """How many faults have begun, and not ended."""
        self._refusing_s = 0.0
        """When a node last refused old requests, after a pause."""
        self.lagging = ""
        """The follower whose entries are held back. While nothing is written, it looks healthy."""
        self._committed = 0
        """The leader's commit index at the last look. A healthy member has applied that by the next."""
        self._keep_looking()

    def disturb(self) -> None:
        """Take note that a fault begins or ends."""
        self._disturbed_s = self._world.clock.rightNow
        self._since_s = self._disturbed_s

    def note_stall(self) -> None:
        """Take note that a stall ends. The service that the majority owes goes on."""
        self._since_s = self._world.clock.rightNow

    def why_no_excuse(
        self,
        host: Host,
        began_s: float,
        *,
        only_server: str | None = None,
        is_sent_once: bool = False,
        is_too_old: bool = False,
    ) -> str:
        """Return why a call that fails now should have succeeded; empty if the faults excuse it.

        ``began_s``: by the world's clock. ``only_server``: if no other is asked. ``is_too_old``: if a node has said so.
        """
        now_s = self._world.clock.rightNow
        for service in self._services(host, only_server):
            since_s = max(service.since_s, self._refusing_s) if is_too_old else service.since_s
            needed_s = service.bad_servers * READ_TIMEOUT_S + RESPONSE_S
            if is_sent_once and began_s < since_s + IDLE_CONNECTION_S:
                is_excused = True
            elif since_s + SETTLE_S <= began_s:
                has_run_out = now_s - began_s > host.timeout_s - SHORTEST_RETRY_S - LONGEST_PAUSE_S
                is_excused = has_run_out and needed_s > max(RESPONSE_S, host.timeout_s)
            else:
                is_excused = host.uses_balancer or now_s - max(began_s, since_s) < needed_s + RECOVERY_S
            if not is_excused:
                return self._describe(service, began_s)
        return ""

    def why_overdue(self, host: Host, began_s: float, *, each_server_s: float, extra_s: float) -> str:
        """Return why a client that has been trying since ``began_s`` should have succeeded by now.

        It may spend ``each_server_s`` on each server that is not healthy, and ``extra_s`` besides.
        The result is empty while it still has time.
        """
        now_s = self._world.clock.rightNow
        if now_s - began_s <= extra_s:
            return ""
        for service in self._services(host):
            if now_s - max(began_s, service.since_s) > service.bad_servers * each_server_s + extra_s:
                return self._describe(service, began_s)
        return ""

    def has_served_everywhere(self, host: Host, began_s: float) -> bool:
        """Return whether all servers of a host have been healthy since that time of the world's clock."""
        self._look()
        is_steady = self._majority is not None and self._since_s + SETTLE_S <= began_s
        if not (is_steady and self._are_linked(host.node_id, self._majority.leader.node_id)):
            return False
        return self._is_in_touch(host) and all(self._serves(server, host) for server in host.servers)

    def _describe(self, service: Service, began_s: float) -> str:
        now_s = self._world.clock.rightNow
        names = ", ".join(service.nodes)
        return f"it took {now_s - began_s:.2f} s, and {names} have been healthy for {now_s - service.since_s:.2f} s"

    # The host

    def _services(self, host: Host, only_server: str | None = None) -> Iterator[Service]:
        """Yield the service that the nodes' state shows, and the one that they owe, if there are any."""
        self._look()
        if self._majority is not None and self._is_in_touch(host):
            servers = host.servers if only_server is None else [only_server]
            unhealthy = [server for server in servers if not self._serves(server, host)]
            if unhealthy != servers:
                nodes = tuple(process.node_id for process in self._majority.members)
                yield Service(nodes, self._since_s, len(unhealthy) + self._count_unlisted_troubles(host))
        world = self._world
        knows_all_addresses = only_server is None and not host.uses_balancer
        if world.failed_minority and self.open_faults == 1 and knows_all_addresses:
            absent = {*world.failed_minority, *world.removal_requested}
            nodes = tuple(sorted(world.machines.keys() - absent))
            if all(self._are_linked(host.node_id, node_id) for node_id in nodes):
                since_s = self._disturbed_s + ELECTION_TIMEOUTS * world.settings.election_timeout_s
                yield Service(nodes, since_s, len(absent))

    def _is_in_touch(self, host: Host) -> bool:
        is_slow = host.node_id in self._world.servers.tcp.bytes_per_s
        return not (host.is_frozen or is_slow or self._world.clients.response_loss)

    def _serves(self, server: str, host: Host) -> bool:
        reached = [process for process in self._majority.members if self._are_linked(host.node_id, process.node_id)]
        if host.uses_balancer:
            return set(self._world.servers.tcp.balanced()) <= {process.node_id for process in reached}
        return any(server == f"http://{process.machine.http_addr}" for process in reached)

    def _count_unlisted_troubles(self, host: Host) -> int:
        """Count the unhealthy nodes that a host does not list. Its client may still take one for the leader."""
        healthy = {each.node_id for each in self._majority.members if self._are_linked(host.node_id, each.node_id)}
        return sum(
            machine.node_id not in healthy and f"http://{machine.http_addr}" not in host.servers
            for machine in self._world.machines.values()
        )

    def _are_linked(self, one: str, other: str) -> bool:
        network = self._world.network
        return all(network.passes(*ends) and not network.stalled_s(*ends) for ends in ((one, other), (other, one)))

    # The cluster

    def _keep_looking(self) -> None:
        self._look()
        leader = self._world.leader
        self._committed = 0 if leader is None else leader.raft.commit_index
        self._world.clock.call_in(max(LOOK_S, self._world.settings.tick_ms / 1000), self._keep_looking)

    def _look(self) -> None:
        if any(process.node._parts.pauses.has_just_ended(only_long=False) for process in self._world.up):
            self._refusing_s = self._world.clock.rightNow
        majority = self._find_majority()
        if majority != self._majority:
            self._majority = majority
            self._since_s = self._world.clock.rightNow

    def _find_majority(self) -> Majority | None:
        world = self._world
        leader = world.leader
        if leader is None or world.network.conditions != HEALTHY:
            return None
        members = tuple(process for process in world.up if self._is_healthy(process, leader))
        configuration = leader.raft.configuration
        voters = [process for process in members if process.node_id in configuration.voters]
        if leader not in voters or len(voters) < configuration.quorum:
            return None
        return Majority(leader, leader.raft.current_term, members, tuple(world.up))

    def _is_healthy(self, process: Process, leader: Process) -> bool:
        raft = process.raft
        member = leader.raft.configuration.get(process.node_id)
        is_member = member is not None and member.addresses == (process.machine.raft_addr, process.machine.http_addr)
        is_running = not process.is_held and process in self._world.servers.tcp.listeners
        has_good_disk = not process.disk.sync_s and process.disk.files.capacity is None
        follows = (raft.leader_id, raft.current_term) == (leader.node_id, leader.raft.current_term)
        return (
            is_member
            and is_running
            and has_good_disk
            and follows
            and process.node_id != self.lagging
            and not process.is_foreign
            and not process.node._driver.conditions.first_problem(Severity.SHOWN)
            and process.node.store.applied_index >= self._committed
            and self._are_linked(process.node_id, leader.node_id)
        )
