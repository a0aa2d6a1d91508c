"""Faults of the network, and forged messages."""

from __future__ import annotations

from typing import TYPE_CHECKING

from minicloud.raft.configuration import Configuration
from minicloud.raft.core import Raft
from minicloud.raft.entries import SnapshotMeta
from minicloud.raft.messages import AppendEntries, AppendReply, Heartbeat, HeartbeatReply, InstallSnapshot, Message
from minicloud.raft.terms import MAX_TERM_JUMP
from minicloud.wire.messages import encode_message
from tests.sim.fault_kinds.targets import Undo, machines_for, not_injected, target_of

if TYPE_CHECKING:
    from tests.sim.plan import Fault
    from tests.sim.run import Run


def cut_one_way(run: Run, fault: Fault) -> Undo:
    """Block one direction between two machines."""
    one, *others = machines_for(run, fault)
    if not others:
        return not_injected
    other = others[int(fault.amount * 1000) % len(others)]
    network = run.world.network
    ends = (one.node_id, other.node_id)
    if fault.amount < 0.5:
        ends = ends[::-1]
    network.cut(*ends)
    return lambda: network.heal(*ends)


def isolate(run: Run, fault: Fault) -> Undo:
    """Block all links to a machine, or from it, or both."""
    one, *others = machines_for(run, fault)
    pairs = []
    for other in others:
        if fault.amount < 0.75:
            pairs.append((one.node_id, other.node_id))
        if fault.amount > 0.25:
            pairs.append((other.node_id, one.node_id))
    return cut_all(run, pairs)


def split(run: Run, fault: Fault) -> Undo:
    """Split the network into two parts."""
    names = [machine.node_id for machine in machines_for(run, fault)]
    size = 1 + int(fault.amount * (len(names) - 1))
    pairs = [(a, b) for a in names[:size] for b in names[size:]]
    return cut_all(run, pairs + [(b, a) for a, b in pairs])


def cut_all(run: Run, pairs: list[tuple[str, str]]) -> Undo:
    """Block the direction from the first machine of each pair to the second."""
    if not pairs:
        return not_injected
    network = run.world.network
    for pair in pairs:
        network.cut(*pair)

    def heal() -> None:
        for pair in pairs:
            network.heal(*pair)

    return heal


def reset_links(run: Run, fault: Fault) -> Undo:
    """Break all connections of one machine."""
    one, *others = machines_for(run, fault)
    if not others:
        return not_injected
    for other in others:
        run.world.network.reset_links(one.node_id, other.node_id)
    return None


def unreliable_links(run: Run, fault: Fault) -> Undo:
    """Lose, duplicate, reorder and delay lines."""
    network = run.world.network
    network.set_conditions(
        loss=fault.amount**2 * 0.3,
        duplication=fault.pick**2 * 0.3,
        reordering=(fault.amount * 7 % 1) ** 2 * 0.4,
        late_s=0.01 + 2.0 * (fault.pick * 7 % 1) ** 6,
        delay_s=(0.0005, 0.003 + 0.05 * (fault.amount * 13 % 1) ** 3),
    )
    return lambda: network.set_conditions(loss=0.0, duplication=0.0, reordering=0.0, delay_s=(0.0005, 0.003))


def forged_line(run: Run, fault: Fault) -> Undo:
    """Forge a line in the name of a member, with the cluster's secret. No member would send such a line."""
    process = target_of(run, fault)
    if process is None:
        return not_injected
    raft = process.raft
    network = run.world.network
    source = raft.leader_id if raft.leader_id not in (None, process.node_id) else machines_for(run, fault)[-1].node_id
    messages = list(forged_messages(raft, fault.pick).values())
    end = network.forge(source, process.node_id, encode_message(messages[int(fault.amount * 1000) % len(messages)]))
    return None if end is not None else not_injected


def forged_messages(raft: Raft, amount: float = 0.0) -> dict[str, Message]:
    """Return messages that could stop a server for good if it believed them.

    With ``amount`` above 0, they are still wrong if the server makes progress before they arrive.
    """
    beyond = 1 + int(amount * 1_000_000)
    term = max(1, raft.current_term)
    index = raft.commit_index
    index_term = raft.log.term_at(index) or 0
    return {
        "a term near 2**63": AppendReply(2**63 - 1, False, 0),
        "a term that is just possible": AppendReply(term + int(MAX_TERM_JUMP * (1 + amount / 2)), False, 0),
        "a commit index near 2**63": AppendEntries(term, index, index_term, (), 2**63 - 1),
        "a commit index that is possible": AppendEntries(term, index, index_term, (), index + 1_000_000),
        "a heartbeat that commits unknown entries": Heartbeat(term, raft.log.last_index + beyond),
        "a snapshot near 2**63": InstallSnapshot(term, SnapshotMeta(2**63 - 1, term, Configuration(), 0), 0, b"?", 9),
        "a reply to a future round": HeartbeatReply(term, raft.reads.round + beyond),
        "a match beyond the log": AppendReply(term, True, raft.log.last_index + beyond),
    }


def slow_links(run: Run, fault: Fault) -> Undo:
    """Limit the bandwidth between any two machines to between 1 and 20 Mbit/s."""
    network = run.world.network
    network.set_conditions(bytes_per_s=125_000 * 20**fault.amount)
    return lambda: network.set_conditions(bytes_per_s=float("inf"))


def answers_lost(run: Run, fault: Fault) -> Undo:
    """Lose some of the responses to clients."""
    clients = run.world.clients
    clients.response_loss = fault.amount
    return lambda: setattr(clients, "response_loss", 0.0)
