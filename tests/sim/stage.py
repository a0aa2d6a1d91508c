"""Helpers for scenarios: a cluster with a leader, requests, messages that are held back, and a final check."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

from attrs import define, field, frozen
from twisted.internet.defer import Deferred
from twisted.python.failure import Failure

from minicloud.kv.commands import Command
from minicloud.kv.outcomes import Outcome
from minicloud.node.errors import NodeError
from minicloud.node.members.join_request import JoinRequest
from minicloud.raft.messages import AppendEntries, Message, PreVoteRequest
from minicloud.raft.role import Role
from tests.sim.clients import Call
from tests.sim.process import Process
from tests.sim.run import CONVERGENCE_S, LIVENESS_TIMEOUTS, check_clients
from tests.sim.settings import SimSettings
from tests.sim.world import World
from tests.support.stores import state_of

ELECTION_S = 5.0
"""Ten of the longest election timeouts. By then, there must be a leader."""

# The cluster


def world_of(voters: int = 3, seed: int = 1, **settings: Any) -> World:
    """Return a cluster that has just started, with nodes n1, n2 and so on. ``settings`` are those of SimSettings."""
    return World(SimSettings(voters=voters, **settings), seed)


def elect(world: World, node_id: str | None = None) -> Process:
    """Wait until all running nodes agree on a leader. If ``node_id`` is given, transfer the leadership to that node."""
    world.until(lambda: is_settled(world), ELECTION_S, "all agree on a leader")
    leader = leader_of(world)
    if node_id in (None, leader.node_id):
        return leader
    ask(leader, lambda: leader.node.transfer(node_id, 2.0))
    world.until(lambda: is_settled(world) and leader_of(world).node_id == node_id, ELECTION_S, f"{node_id} leads")
    return leader_of(world)


def leader_of(world: World) -> Process:
    """Return the leader of the newest term."""
    leader = world.leader
    assert leader is not None, "there is no leader"
    return leader


def leads(process: Process) -> bool:
    """Return whether a process believes that it leads."""
    return process.is_up and process.raft.role is Role.LEADER


def is_settled(world: World) -> bool:
    """Return whether all running nodes follow one leader and have applied its whole log, including an entry of its term."""
    leader = world.leader
    if leader is None or leader.raft.commit_index < leader.raft.leading.term_start_index:
        return False
    same = {(each.raft.current_term, each.raft.leader_id, *_ends(each)) for each in world.up}
    return same == {(leader.raft.current_term, leader.node_id, *[leader.raft.log.last_index] * 3)}


def _ends(process: Process) -> tuple[int, int, int]:
    return process.raft.log.last_index, process.raft.commit_index, process.node.store.applied_index


def settle(world: World) -> None:
    """Wait until all running nodes have applied the same log."""
    world.until(lambda: is_settled(world), ELECTION_S, "all agree")


def others(world: World, *node_ids: str) -> list[str]:
    """Return the names of the other machines, sorted."""
    return [name for name in sorted(world.machines) if name not in node_ids]


def isolate(world: World, node_id: str) -> None:
    """Cut all links of a node, both ways."""
    for other in others(world, node_id):
        world.network.cut(node_id, other)
        world.network.cut(other, node_id)


def rejoin(world: World, node_id: str) -> None:
    """Undo :func:`isolate`."""
    for other in others(world, node_id):
        world.network.heal(node_id, other)
        world.network.heal(other, node_id)


# Requests


def succeeded(world: World, call: Call) -> Call:
    """Wait until a request has succeeded."""
    world.until(lambda: call.is_settled, CONVERGENCE_S, f"the response to call #{call.number}")
    assert call.status == "done", f"#{call.number} through {call.via}: {call.status}"
    return call


def write(world: World, key: str = "k", via: str | None = None, **options: Any) -> Call:
    """Write and wait for the outcome. Without ``via``, write through the leader."""
    return succeeded(world, world.clients.put(key, via or leader_of(world).node_id, **options))


def propose(world: World, command: Command, via: str | None = None) -> Outcome:
    """Propose any command and return its outcome. Without ``via``, propose it through the leader."""
    outcome = succeeded(world, world.clients.write(command, via or leader_of(world).node_id)).outcome
    assert outcome is not None
    return outcome


def read(world: World, key: str = "k", via: str | None = None, **options: Any) -> int:
    """Return the number of the call that wrote the key, or 0 without such a key. Without ``via``, read through the leader."""
    return succeeded(world, world.clients.get(key, via or leader_of(world).node_id, **options)).value


@define
class NodeResponse:
    """The result of a request to a node."""

    result: Any = None
    error: NodeError | None = None
    is_there: bool = False

    def _take(self, result: Any) -> None:
        self.result = result
        self.is_there = True

    def _take_failure(self, failure: Any) -> None:
        failure.trap(NodeError)
        self.error = failure.value
        self.is_there = True


def ask(process: Process, call: Callable[[], Deferred[Any]]) -> NodeResponse:
    """Call a method of a node directly, as the HTTP routes do. Call this between two steps of the world."""
    response = NodeResponse()
    process.run("asked", lambda: call().addCallbacks(response._take, response._take_failure))
    return response


def result(world: World, asked: Deferred[Any], timeout_s: float = CONVERGENCE_S) -> Any:
    """Return the result of a request to a node, or raise its error."""
    outcome: list[Any] = []
    asked.addBoth(outcome.append)
    world.until(lambda: outcome, timeout_s, "the node responds")
    if isinstance(outcome[0], Failure):
        outcome[0].raiseException()
    return outcome[0]


def propose_directly(world: World, command: Command) -> Outcome:
    """Propose a command on the leader itself. Unlike :func:`propose`, this involves no simulated client."""
    return result(world, leader_of(world).node.propose(command, 5.0))


def join(world: World, node_id: str, voter: bool = True) -> NodeResponse:
    """Ask the leader once to add a node, which need not be running."""
    machine = world.machines[node_id]
    instance_id = machine.process.instance_id if machine.process is not None else ""
    request = JoinRequest(node_id, machine.raft_addr, machine.http_addr, voter, instance_id)
    leader = leader_of(world)
    return ask(leader, lambda: leader.node.join(request, 10.0))


def granted(world: World, response: NodeResponse) -> None:
    """Wait until a membership change is committed."""
    world.until(lambda: response.is_there, ELECTION_S, "the response to the change")
    assert response.error is None


def add(world: World, node_id: str, voter: bool = True) -> Process:
    """Start a new node and add it to the cluster, as a voter or a learner."""
    world.add_machine(node_id)
    process = world.start(node_id)
    assert process is not None
    granted(world, join(world, node_id, voter))
    return process


# Messages


@frozen
class SentMessage:
    """A message between two nodes."""

    source: str
    target: str
    message: Message


@define(eq=False)
class Rule:
    """Selects messages that are held back."""

    kinds: tuple[type, ...]
    source: str | None
    target: str | None
    where: Callable[[SentMessage], bool]
    held: list[SentMessage] = field(factory=list)
    is_in_force: bool = True

    def wants(self, sent: SentMessage) -> bool:
        """Return whether the rule applies to a message."""
        return (
            self.is_in_force
            and (not self.kinds or isinstance(sent.message, self.kinds))
            and self.source in (None, sent.source)
            and self.target in (None, sent.target)
            and self.where(sent)
        )

    def end(self) -> None:
        """Hold back no more messages. Those held back before stay in ``held``."""
        self.is_in_force = False


def _all(sent: SentMessage) -> bool:
    return True


class Traffic:
    """All messages between the nodes. A scenario can hold some back and deliver them later."""

    def __init__(self, world: World) -> None:
        self.world = world
        self.sent: list[SentMessage] = []
        """All messages that were sent, including those held back."""
        self._rules: list[Rule] = []
        world.network.script = self._decide

    def hold(
        self,
        *kinds: type,
        source: str | None = None,
        target: str | None = None,
        where: Callable[[SentMessage], bool] = _all,
    ) -> Rule:
        """Hold back messages of these kinds from and to these nodes until the rule ends. Without kinds, hold back all."""
        rule = Rule(kinds, source, target, where)
        self._rules.append(rule)
        return rule

    def only_candidate(self, *node_ids: str) -> Rule:
        """Let only these nodes ask for votes."""
        return self.hold(PreVoteRequest, where=lambda sent: sent.source not in node_ids)

    def deliver(self, sent: SentMessage) -> None:
        """Deliver a message now, whatever the state of the links. It may have been delivered before."""
        process = self.world.process(sent.target)
        process.run("sent", process.runner.link_events.message_received, sent.source, sent.message)

    def release(self, *rules: Rule) -> None:
        """End rules, or all of them. The messages that they have held back are lost."""
        for rule in rules or self._rules:
            rule.end()

    def messages(self, *kinds: type, source: str | None = None, target: str | None = None) -> list[SentMessage]:
        """Return all messages of these kinds that were sent, including those held back."""
        rule = Rule(kinds, source, target, _all)
        return list(filter(rule.wants, self.sent))

    def _decide(self, source: str, target: str, message: Message) -> float | None:
        sent = SentMessage(source, target, message)
        self.sent.append(sent)
        for rule in self._rules:
            if rule.wants(sent):
                rule.held.append(sent)
                return None
        return 0.0


# Followers that need a snapshot

SMALL = {"snapshot_entries": 6, "snapshot_trailing_entries": 2, "segment_bytes": 400}
"""Snapshots are frequent, and each removes whole segments."""


def some_follower(world: World) -> str:
    """Return the name of a follower."""
    return others(world, leader_of(world).node_id)[0]


def fall_behind(world: World, traffic: Traffic, node_id: str) -> None:
    """Hold back all entries for a follower until the leader has compacted the next one that it needs. It still gets heartbeats."""
    lost = traffic.hold(AppendEntries, target=node_id)
    while leader_of(world).raft.log.base_index <= world.process(node_id).raft.log.last_index:
        write(world, "k")
    lost.end()


def write_large_values(world: World) -> None:
    """Write so much that a snapshot has three chunks."""
    for number in range(3):
        write(world, f"large {number}", size_bytes=150_000)


# The final check


def check(world: World) -> None:
    """End all faults and start all nodes. Then writes must succeed, states must be equal, and the history linearizable."""
    world.network.script = None
    world.network.heal_all()
    world.clients.response_loss = 0.0
    for node_id, machine in sorted(world.machines.items()):
        machine.disk.heal()
        if machine.process is not None:
            machine.process.act_again()
        else:
            world.start(node_id)
    _recover(world)
    world.until(
        lambda: not world.has_open_changes and _is_converged(world), CONVERGENCE_S, "all members have one state"
    )
    world.until(
        lambda: all(call.is_settled for call in world.clients.calls), CONVERGENCE_S, "all clients have their results"
    )
    check_clients(world)


def _recover(world: World) -> None:
    began = world.clock.rightNow
    calls = list[Call]()
    while not any(call.status == "done" for call in calls):
        timeout_s = LIVENESS_TIMEOUTS * world.settings.election_timeout_s
        assert world.clock.rightNow - began < timeout_s, f"no write succeeds within {timeout_s} s"
        if world.leader is not None:
            calls.append(world.clients.put("probe", world.leader.node_id))
        world.run(0.05)


def _is_converged(world: World) -> bool:
    members = world.configuration.members
    found = [world.machines[member.node_id].process for member in members]
    states = {(*_ends(process), state_of(process.node.store)) for process in found if process is not None}
    return None not in found and len(states) == 1
