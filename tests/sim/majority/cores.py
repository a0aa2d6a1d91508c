"""Chooses the nodes of the core, and tells whether plain Raft can elect one of them."""

from __future__ import annotations

from collections.abc import Sequence
from random import Random

from minicloud.raft.configuration import Configuration
from minicloud.raft.core import Raft
from tests.sim.world import World

HARD_SHARE = 0.6
"""Share of the cores that have the most outdated voter, and preferably voters that it does not know."""


def committed_configuration(world: World) -> Configuration:
    """Return the newest configuration that any process has applied. A restarted node has forgotten it."""
    applied = world.invariants.state_machine_safety.applied
    newest = max((index for index, entry in applied.items() if entry.configuration is not None), default=0)
    founded_index = world.settings.voters
    if newest < founded_index:
        _index, founders = world.up[0].raft.log.configuration_at(founded_index)
        return founders
    return applied[newest].configuration


def healing_order(world: World, random: Random) -> list[str]:
    """Return all machines in the order in which they join the core: first the committed voters."""
    committed = committed_configuration(world)
    voters = [each.raft for each in world.up if _is_voter(committed, each.raft)]
    random.shuffle(voters)
    if random.random() < HARD_SHARE:
        late = min(voters, key=lambda each: (each.configuration_index, each.log.last_index))
        voters.remove(late)
        voters.sort(key=lambda each: _is_listed(late.configuration, each))
        voters.insert(0, late)
    voter_ids = [each.node_id for each in voters]
    other_ids = sorted(world.machines.keys() - voter_ids)
    random.shuffle(other_ids)
    return voter_ids + other_ids


def is_excused(world: World, core: Sequence[str]) -> bool:
    """Return whether plain Raft can elect no node of the core, judged by the logs alone.

    That can happen, because a node counts votes by the newest configuration in its own log. Links,
    conditions, claims of removal and a process that has ended are no excuse: this mode tests them.
    """
    running = [each.raft for each in world.up if each.node_id in core]
    return len(running) == len(core) and not any(_can_win(each, running) for each in running)


def _can_win(candidate: Raft, core: Sequence[Raft]) -> bool:
    """Return whether a node campaigns, and gets enough votes in the core.

    A learner that has missed its promotion votes, but does not campaign. A voter whose removal may
    be uncommitted campaigns, but its own vote does not count.
    """
    log = candidate.log
    campaigns = any(_is_voter(each, candidate) for each in log.configurations_from(candidate.commit_index))
    in_favour = [
        each.node_id
        for each in core
        if _is_listed(log.configuration, each)
        if (each.log.last_term, each.log.last_index) <= (log.last_term, log.last_index)
    ]
    return campaigns and log.configuration.has_quorum(in_favour)


def _is_listed(configuration: Configuration, node: Raft) -> bool:
    return configuration.names_instance(node.node_id, node.instance_id)


def _is_voter(configuration: Configuration, node: Raft) -> bool:
    return configuration.is_voter(node.node_id) and _is_listed(configuration, node)
