"""Commands with a condition that the leader checks just before it appends them."""

from functools import partial

import pytest
from twisted.internet.defer import CancelledError

from minicloud.kv.commands import Edit, Expire, GrantLease, IdempotentRequest, Put, RenewLease, Rewrite
from minicloud.node.errors import CheckFailed, NotLeader, Overloaded, ProposalLost, StoreFull
from minicloud.node.quotas import trial_run
from minicloud.node.quotas.quota import Quota
from minicloud.node.writes import preconditions, proposals
from minicloud.node.writes.preconditions import LeaderPrecondition
from minicloud.raft.messages import AppendEntries
from tests.sim.stage import ELECTION_S, Traffic, ask, elect, isolate, others, propose_directly, rejoin, settle, world_of


class Leader:
    """The first leader of a new cluster."""

    def __init__(self):
        self.world = world_of(snapshot_entries=None)
        self.process = elect(self.world)
        self.node = self.process.node
        self.rounds = set()
        """The revisions at which checks have run."""

    def send(self, command, check=None, timeout_s=10.0):
        return ask(self.process, partial(self.node.propose, command, timeout_s, precondition=check))

    def create(self, key, unless="rival", timeout_s=10.0):
        """Create a key, unless another key exists."""
        return self.send(creation(key), self.check(key, unless), timeout_s)

    def check(self, key, unless):
        def run():
            self.rounds.add(self.node.store.revision)
            record = self.node.store.get(unless)
            return None if record is None else CheckFailed(unless, record.revision)

        return LeaderPrecondition(run, read_keys=[unless], written_keys=[key])

    def errors(self, *responses):
        """Wait for responses, and return the type of each error, or None."""
        self.world.until(lambda: all(each.is_there for each in responses), ELECTION_S)
        return [each.error and type(each.error) for each in responses]

    def is_stored_anywhere(self, key):
        settle(self.world)
        return any(process.node.store.get(key) is not None for process in self.world.up)


def creation(key):
    return Rewrite((Edit(key, 0, b"value"),))


@pytest.fixture
def leader():
    return Leader()


def test_a_check_sees_all_earlier_commands(leader):
    assert leader.errors(leader.send(Put("a", b"")), leader.create("b", unless="a")) == [None, CheckFailed]
    assert leader.errors(leader.create("c", unless="d"), leader.create("d", unless="c")) == [None, CheckFailed]
    sent = leader.create("e"), leader.send(Put("f", b"")), leader.create("g", unless="f")
    assert leader.errors(*sent) == [None, None, CheckFailed]
    assert not any(map(leader.is_stored_anywhere, "bdg"))


def test_commands_for_different_keys_share_a_commit_even_among_plain_writes(leader):
    sent = []
    for number in range(10):
        sent += [leader.create(f"checked{number}"), leader.send(Put("plain", b""))]
    assert not any(leader.errors(*sent))
    assert len(leader.rounds) == 2


@pytest.mark.parametrize("limit", ["keys", "bytes", "quota"])
def test_plain_writes_pass_the_commands_that_do_not_fit_into_a_round(leader, monkeypatch, limit):
    propose_directly(leader.world, GrantLease(60_000))
    (lease,) = leader.node.store.leases
    if limit == "keys":
        monkeypatch.setattr(preconditions, "MAX_ROUND_KEYS", 1)
    elif limit == "bytes":
        monkeypatch.setattr(proposals, "MAX_DRAIN_BYTES", 1)
    else:
        monkeypatch.setattr(Quota, "surely_fit", lambda *_: False)
        monkeypatch.setattr(trial_run, "MAX_TRIED_KEYS", 1)
    checked = [leader.create(f"k{number}") for number in range(5)]
    assert leader.errors(leader.send(RenewLease(lease.id)), leader.send(Put("rival", b""))) == [None, None]
    assert leader.errors(*checked) == [None, *[CheckFailed] * 4]


@pytest.mark.parametrize("new_command", [Expire, partial(Put, "plain", b"")], ids=["expiries", "puts"])
def test_an_endless_series_of_other_commands_does_not_starve_a_check(leader, new_command):
    def send_next(_outcome=None):
        leader.node.submit(new_command(), 10.0, send_next)

    leader.process.run("asked", send_next)
    assert leader.errors(leader.create("a", timeout_s=0.5)) == [None]


def test_a_command_that_passes_its_check_is_still_subject_to_the_quota(leader, monkeypatch):
    with monkeypatch.context() as patch:
        patch.setattr(Quota, "surely_fit", lambda *_: False)
        patch.setattr(trial_run.TrialRun, "take", lambda *_: StoreFull(9, 8, "n1"))
        assert leader.errors(leader.create("a"), leader.create("b", unless="a")) == [StoreFull, StoreFull]
    assert leader.errors(leader.create("b", unless="a")) == [None]


def test_a_command_that_times_out_before_its_check_is_never_applied(leader):
    traffic = Traffic(leader.world)
    traffic.hold(AppendEntries)
    earlier = leader.send(Put("earlier", b""))
    checked = leader.create("a", timeout_s=0.05)
    later = leader.send(Put("later", b""))
    assert leader.errors(checked) == [Overloaded]
    traffic.release()
    assert leader.errors(earlier, later) == [None, None]
    assert not leader.is_stored_anywhere("a")


def test_a_cancelled_command_is_still_checked(leader):
    leader.send(Put("rival", b""))
    proposed = leader.node.propose(creation("a"), 10.0, precondition=leader.check("a", "rival"))
    proposed.addErrback(lambda failure: failure.trap(CancelledError)).cancel()
    assert leader.errors(leader.send(Put("later", b""))) == [None]
    assert leader.rounds
    assert not leader.is_stored_anywhere("a")


def test_two_attempts_in_one_round_write_once(leader):
    first, second = (
        leader.send(IdempotentRequest("once", bytes(16), creation("a")), leader.check("a", "rival")) for _ in range(2)
    )
    assert leader.errors(first, second) == [None, None]
    assert first.result == second.result


def test_a_check_of_a_deposed_leader_lets_nothing_commit(leader):
    world = leader.world
    isolate(world, leader.node.node_id)
    appended = leader.create("a")
    waiting = leader.create("b", unless="a")
    world.until(lambda: world.leader not in (None, leader.process), ELECTION_S)
    propose_directly(world, Put("rival", b""))
    rejoin(world, leader.node.node_id)
    assert leader.errors(appended, waiting) == [ProposalLost, NotLeader]
    assert not any(map(leader.is_stored_anywhere, "ab"))


def test_a_new_leader_applies_the_inherited_entries_before_it_checks(leader):
    world = leader.world
    old_id = leader.node.node_id
    heir = next(process for process in world.up if process.node_id != old_id)
    Traffic(world).only_candidate(heir.node_id)
    last_index = heir.raft.log.last_index
    for follower in others(world, old_id):
        world.network.cut(follower, old_id)
    leader.send(Put("rival", b""))
    world.until(lambda: heir.raft.log.last_index > last_index, ELECTION_S)
    isolate(world, old_id)
    world.until(lambda: world.leader is heir, ELECTION_S)
    leader.process = heir
    leader.node = heir.node
    assert heir.node.store.get("rival") is None
    assert leader.errors(leader.create("a")) == [CheckFailed]


def test_a_transfer_sends_the_waiting_commands_to_the_new_leader(leader):
    sent = leader.create("a"), leader.create("b", unless="a")
    leader.world.run(0)  # The first command is now in the log, and the second waits for it.
    transfer = ask(leader.process, partial(leader.node.transfer, None, 2.0))
    assert leader.errors(*sent, transfer) == [None, NotLeader, None]
    assert [leader.is_stored_anywhere(key) for key in "ab"] == [True, False]
