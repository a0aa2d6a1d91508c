"""The check of a command's precondition sees every write that precedes the command in the log."""

import pytest

from minicloud.kv.commands import Put
from minicloud.node.errors import CheckFailed
from minicloud.node.writes.preconditions import LeaderPrecondition
from tests.sim.stage import ELECTION_S, ask, elect, world_of


@pytest.fixture
def leader():
    return elect(world_of(voters=1))


def put(leader, key, unless=None):
    """Write a key, unless another key exists."""

    def run():
        return None if leader.node.store.get(unless) is None else CheckFailed(unless, None)

    check = LeaderPrecondition(run, read_keys=[unless], written_keys=[key]) if unless else None
    return ask(leader, lambda: leader.node.propose(Put(key, b""), 10.0, precondition=check))


def wait_for(leader, response):
    leader.world.until(lambda: response.is_there, ELECTION_S)
    return response


def test_a_check_sees_a_plain_write_of_the_same_turn(leader):
    put(leader, "a")
    assert isinstance(wait_for(leader, put(leader, "b", unless="a")).error, CheckFailed)


def test_a_check_sees_a_plain_write_that_follows_another_check(leader):
    put(leader, "first", unless="absent")
    put(leader, "a")
    assert isinstance(wait_for(leader, put(leader, "b", unless="a")).error, CheckFailed)


def test_no_plain_write_comes_between_a_check_and_its_command(leader):
    checked = put(leader, "b", unless="a")
    plain = put(leader, "a")
    assert wait_for(leader, checked).result.revision < wait_for(leader, plain).result.revision
