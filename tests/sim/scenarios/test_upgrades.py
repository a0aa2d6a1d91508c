"""Rolling upgrades: a cluster uses a new format only when all members support it."""

from __future__ import annotations

import pytest

from minicloud.kv.commands import Add, Put
from minicloud.kv.outcomes import AddDone, PutDone
from minicloud.node.errors import UpgradeNeeded
from minicloud.wire.handshake import COMMANDS_FORMAT, FIRST_FORMAT, FORMAT
from tests.sim.stage import ELECTION_S, check, elect, leader_of, result, settle, world_of, write


def formats(world):
    return {process.raft.configuration.format for process in world.up}


def test_the_format_rises_when_all_members_support_it():
    world = world_of(founding_format=FIRST_FORMAT)
    world.machines["n3"].format = FIRST_FORMAT
    world.restart("n3")
    elect(world, "n1")
    write(world)
    world.run(2.0)
    assert formats(world) == {FIRST_FORMAT}
    world.machines["n3"].format = FORMAT
    world.restart("n3")
    world.until(lambda: formats(world) == {FORMAT}, ELECTION_S, "all use the new format")
    check(world)


def test_the_format_does_not_rise_while_a_member_is_down():
    """Its minicloud may still be the old version."""
    world = world_of(founding_format=FIRST_FORMAT)
    world.kill("n3")
    elect(world)
    write(world)
    world.run(2.0)
    assert formats(world) == {FIRST_FORMAT}
    check(world)


def test_the_format_does_not_rise_while_an_upgraded_member_is_down_to_go_back():
    world = world_of(5, founding_format=COMMANDS_FORMAT)
    world.machines["n5"].format = COMMANDS_FORMAT
    world.restart("n5")
    elect(world, "n1")
    settle(world)
    world.kill("n4")
    world.machines["n4"].format = COMMANDS_FORMAT
    world.machines["n5"].format = FORMAT
    world.restart("n5")
    world.run(2.0)
    assert formats(world) == {COMMANDS_FORMAT}
    world.restart("n4")
    write(world)
    check(world)


def test_a_new_command_is_rejected_until_all_members_support_it():
    """A member with an older version would stop at the new entry."""
    world = world_of(founding_format=FIRST_FORMAT)
    world.machines["n3"].format = COMMANDS_FORMAT - 1
    world.restart("n3")
    leader = elect(world, "n1")
    world.until(lambda: formats(world) == {COMMANDS_FORMAT - 1}, ELECTION_S, "all use the newest common format")
    new = leader.node.propose(Add("n", 1), 5.0)
    known = leader.node.propose(Put("k", b"1"), 5.0)
    with pytest.raises(UpgradeNeeded):
        result(world, new)
    assert isinstance(result(world, known), PutDone)
    world.machines["n3"].format = FORMAT
    world.restart("n3")
    world.until(lambda: formats(world) == {FORMAT}, ELECTION_S, "all use the new format")
    assert isinstance(result(world, leader_of(world).node.propose(Add("n", 1), 5.0)), AddDone)
    check(world)


def test_a_node_without_support_for_the_format_is_rejected_with_a_reason(log_lines):
    world = world_of()
    elect(world, "n1")
    settle(world)
    world.machines["n3"].format = FIRST_FORMAT
    world.restart("n3")
    write(world, via="n1")
    world.run(2.0)
    assert world.process("n3").raft.leader_id is None
    assert world.process("n3").node.store.applied_index < world.store("n1").applied_index
    said = f"this cluster uses format {FORMAT}, but that node supports only formats up to 1: upgrade minicloud there"
    assert any(f'refused us: version; it says: "{said}"' in line for line in log_lines)
    world.machines["n3"].format = FORMAT
    world.restart("n3")
    check(world)
