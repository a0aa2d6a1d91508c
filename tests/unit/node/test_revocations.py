"""A leader appends no command of a token behind the entry that removes the token."""

from types import SimpleNamespace

import pytest

from minicloud.kv.commands import (
    Acquire,
    CreateToken,
    Delete,
    Expire,
    IdempotentRequest,
    Leave,
    Put,
    RevokeToken,
    RotateToken,
    Stamped,
)
from minicloud.kv.history.versions import UNATTRIBUTED
from minicloud.kv.outcomes import TokenDone
from minicloud.kv.tokens import Token
from minicloud.node.conditions import NodeCondition
from minicloud.node.errors import NodeError, NodeStopping, TokenGone
from minicloud.node.writes.preconditions import LeaderPrecondition
from minicloud.node.writes.revocations import ByToken, Revocations
from minicloud.raft.entries import Entry
from minicloud.raft.log import RaftLog
from minicloud.raft.messages import AppendReply
from tests.sim.stage import Traffic, elect, propose_directly, world_of

TOKEN = Token("app", bytes(32), create_revision=1)
REVOKE = RevokeToken("app")
REMOVES_NOTHING = Expire(tokens=(("app", 1),))
"""In a cluster, the token has a later revision."""
WRITE = Put("k", b"by the token")


class LeadersLog:
    def __init__(self, *commands):
        self.raft = SimpleNamespace(current_term=1, log=RaftLog(None, []))
        self.store = SimpleNamespace(applied_index=0)
        self.revocations = Revocations(self.raft, lambda: self.store)
        self.append(*commands)

    def append(self, *commands):
        """Append committed entries that are not applied yet."""
        for command in commands:
            self.raft.commit_index = self.raft.log.last_index + 1
            self.raft.log.append([Entry(self.raft.current_term, self.raft.commit_index, command)])

    @property
    def has_doubt(self):
        return self.revocations.is_in_doubt(TOKEN)


@pytest.mark.parametrize(
    ("command", "has_doubt"),
    [
        (REVOKE, True),
        (Stamped(IdempotentRequest("once", bytes(16), REVOKE), time_ms=1), True),
        (Expire(tokens=(("first", 1), ("app", 1), ("last", 1))), True),
        (Expire(tokens=(("app", 1),)), True),
        (RevokeToken("other"), False),
        (Expire(keys=(("app", 1),)), False),
        (CreateToken("app", bytes(32)), False),
        (None, False),
    ],
)
def test_only_a_revocation_or_an_expiry_puts_a_token_in_doubt(command, has_doubt):
    assert LeadersLog(command).has_doubt == has_doubt


def test_the_doubt_lasts_until_the_last_removal_is_applied():
    log = LeadersLog(REVOKE, WRITE, REVOKE, WRITE)
    for applied_index in range(5):
        log.store = SimpleNamespace(applied_index=applied_index)  # A snapshot replaces the store.
        assert log.has_doubt == (applied_index < 3)


def test_a_re_elected_leader_finds_the_revocation_of_its_predecessor():
    log = LeadersLog(WRITE)
    assert not log.has_doubt
    log.store.applied_index = 1
    log.raft.log.compact(1)
    log.append(REVOKE)
    log.raft.current_term = 3
    assert log.has_doubt


def test_a_re_elected_leader_forgets_an_overwritten_revocation():
    log = LeadersLog(WRITE, REVOKE)
    assert log.has_doubt
    log.raft.log.truncate_from(2)
    log.raft.current_term = 3
    assert not log.has_doubt


def test_within_a_term_the_log_is_searched_again_only_for_an_announced_removal():
    log = LeadersLog(WRITE)
    assert not log.has_doubt
    log.append(REVOKE)
    assert not log.has_doubt
    log.revocations.expect_removal()
    assert log.has_doubt


class Leader:
    """A simulated leader that has already checked the token ``app`` in its term."""

    def __init__(self, voters=1):
        self.world = world_of(voters)
        self.runner = elect(self.world).runner
        self.node = self.runner.node
        self.proposals = self.node._driver.proposals
        self.traffic = Traffic(self.world)
        propose_directly(self.world, CreateToken("app", bytes(32)))
        self.by_token = ByToken(token=self.node.store.tokens.get("app"), check=lambda store, token, command: None)
        self.submit(Put("k", b"old"), self.by_token)
        self.run()

    def submit(self, command, attribution=UNATTRIBUTED, timeout_s=5.0, precondition=None):
        """Return a list that gets the outcome."""
        outcomes = []
        self.node.submit(command, timeout_s, outcomes.append, attribution, precondition)
        return outcomes

    def run(self):
        self.world.run(0.05)

    def hold_in_log(self, command):
        self.traffic.hold(AppendReply)
        self.submit(command)
        self.run()


def kinds(outcomes):
    return [type(each) for each in outcomes]


def test_of_one_drain_only_the_commands_ahead_of_the_revocation_are_carried_out():
    leader = Leader()
    leader.submit(Put("k", b"ahead"), leader.by_token)
    leader.submit(REVOKE)
    leader.submit(RevokeToken("other"))
    behind = [leader.submit(command, leader.by_token) for command in (WRITE, Delete("k"))]
    leader.run()
    assert list(map(kinds, behind)) == [[TokenGone], [TokenGone]]
    assert leader.node.store.get("k").value == b"ahead"


def by_administrator(leader):
    propose_directly(leader.world, CreateToken("ann", b"a" * 32, admin=True))
    return ByToken(token=leader.node.store.tokens.get("ann"), check=lambda store, token, command: None)


def test_a_revocation_by_a_token_is_as_final_as_any_other():
    leader = Leader()
    ann = by_administrator(leader)
    commands = [(REVOKE, ann), (WRITE, leader.by_token), (RevokeToken("ann"), ann), (WRITE, ann)]
    outcomes = [leader.submit(*each) for each in commands]
    leader.run()
    assert list(map(kinds, outcomes)) == [[TokenDone], [TokenGone], [TokenDone], [TokenGone]]


def test_a_rotation_does_not_overtake_the_leases_that_its_token_ends():
    leader = Leader()
    ann = by_administrator(leader)
    ending = leader.submit(Expire(leases=((1, 1),)), ann)
    rotation = leader.submit(RotateToken("ann", b"b" * 32), precondition=LeaderPrecondition(lambda: None, ["t"], ["t"]))
    leader.run()
    assert ending[0].revision < rotation[0].revision


def test_a_command_waits_for_an_uncommitted_revocation_until_its_timeout():
    leader = Leader(voters=2)
    leader.hold_in_log(REVOKE)
    last_index = leader.node._driver.raft.log.last_index
    patient = leader.submit(WRITE, leader.by_token)
    hasty = leader.submit(WRITE, leader.by_token, timeout_s=0.02)
    leader.run()
    assert (patient, leader.node._driver.raft.log.last_index) == ([], last_index)
    assert isinstance(hasty[0], NodeError) and hasty[0].retryable
    leader.traffic.release()
    leader.world.until(lambda: patient, 5.0)
    assert kinds(patient) == [TokenGone]


def test_after_a_false_alarm_the_commands_are_carried_out_once_and_in_order():
    leader = Leader()
    leader.submit(REMOVES_NOTHING)
    leader.submit(Put("k", b"first"), leader.by_token)
    leader.submit(Put("k", b"second"), leader.by_token)
    leader.run()
    record = leader.node.store.get("k")
    assert (record.value, record.version) == (b"second", 3)


def test_a_newer_command_stays_behind_one_that_waits():
    leader = Leader(voters=2)
    leader.hold_in_log(REMOVES_NOTHING)
    leader.submit(Put("k", b"first"), leader.by_token)
    leader.proposals.append_new()
    second = leader.submit(Put("k", b"second"), leader.by_token)
    leader.proposals.fail_overdue()  # a tick before the next drain
    leader.traffic.release()
    leader.world.until(lambda: second, 5.0)
    assert leader.node.store.get("k").value == b"second"


def test_a_command_that_has_waited_needs_no_tick_and_still_gets_its_precondition(monkeypatch):
    leader = Leader()
    monkeypatch.setattr(leader.proposals, "fail_overdue", lambda: None)
    checked = []
    leader.submit(REMOVES_NOTHING)
    leader.submit(WRITE, leader.by_token, precondition=LeaderPrecondition(lambda: checked.append(True), ["k"], ["k"]))
    leader.run()
    assert (checked, leader.node.store.get("k").value) == ([True], WRITE.value)


def test_a_command_keeps_its_token_while_a_starting_node_holds_it():
    leader = Leader()
    leader.runner.control.lobby.hold_requests()
    leader.runner.control.conditions.set(NodeCondition.WAITING, "not yet")
    held = leader.submit(WRITE, leader.by_token)
    leader.runner.control.conditions.set(NodeCondition.WAITING, "")
    leader.submit(REVOKE)
    leader.runner.control.lobby.release_requests()
    leader.run()
    assert kinds(held) == [TokenGone]


def test_a_stopping_leader_answers_the_commands_that_wait():
    leader = Leader(voters=2)
    leader.hold_in_log(REVOKE)
    waiting = leader.submit(WRITE, leader.by_token)
    leader.run()
    leader.proposals.stop()
    assert kinds(waiting) == [NodeStopping]


def test_a_revoked_token_neither_takes_nor_inherits_nor_releases_a_lock():
    leader = Leader()
    node = leader.node
    outcomes = []
    leader.submit(Acquire("lock", b"", 60_000, "holder"))
    node.acquire(Acquire("lock", b"", 60_000, "waiter", "queue"), 9.0, 5.0, leader.by_token).addBoth(outcomes.append)
    leader.run()
    leader.submit(REVOKE)
    node.leave(Leave("lock", ("holder",), releases=True), 5.0, leader.by_token).addBoth(outcomes.append)
    node.acquire(Acquire("free", b"", 60_000, "ticket"), 0.0, 5.0, leader.by_token).addBoth(outcomes.append)
    node.propose(WRITE, 5.0, leader.by_token).addBoth(outcomes.append)
    leader.submit(Delete("lock"))
    leader.run()
    assert [failure.type for failure in outcomes] == [TokenGone] * 4
