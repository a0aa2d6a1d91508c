"""Tests of simulated runs: their faults, their checks and their counts."""

from contextlib import nullcontext

import pytest
from twisted.internet.defer import Deferred, succeed

from minicloud.kv.commands import Put, PutMany
from minicloud.kv.watch.buffer import Position, WatchedKeys
from minicloud.node.node import Node
from tests.sim.faults import FAULTS
from tests.sim.invariants.log_matching import LogMatching
from tests.sim.invariants.promises import Promises
from tests.sim.leftovers import leftovers
from tests.sim.model import Model
from tests.sim.network import SimTransport
from tests.sim.plan import Fault, Plan, Request
from tests.sim.run import Run, run_plan
from tests.sim.settings import SimSettings
from tests.sim.violation import Violation
from tests.sim.watchers import Stream, check_streams
from tests.sim.world import World

pytestmark = pytest.mark.medium


def plan_of(*faults, requests=(), voters=3, seed=1, length_s=2.0):
    return Plan(seed, SimSettings(voters=voters), faults, requests, length_s)


def fault(kind, at_s=0.5, pick=0.5, for_s=0.1, amount=0.5):
    return Fault(at_s, kind, pick, for_s, amount)


def run_of(**options):
    """Return a run that has lasted a second, so that there is a leader."""
    run = Run(plan_of(**options))
    run.world.run(1.0)
    return run


def strike(run, kind, **options):
    return FAULTS[kind](run, fault(kind, **options))


# The checks of watchers


@pytest.mark.parametrize(("later_writes", "is_needed"), [(7, False), (8, True)])
def test_a_watcher_may_start_over_once_its_next_changes_may_be_dropped(later_writes, is_needed):
    """It has seen one of the three changes of an entry. A watch buffer drops 3 of 12 changes at once, so 9 are always left."""
    model = Model()
    model.apply(PutMany(tuple((key, b"", 0) for key in "abc")))
    for value in range(later_writes):
        model.apply(Put("a", b"%d" % value))
    end = Position(1, 1)
    changes = [change for change in model.changes[1] if change.number <= 1]
    stream = Stream(WatchedKeys("", is_prefix=True), Position(0), end, changes, compacted=(0, model.applied_index))
    with nullcontext() if is_needed else pytest.raises(Violation, match="start over only if necessary"):
        check_streams([stream], model)


# The end of all faults


@pytest.mark.thorough
def test_interrupted_handshakes_are_repeated_when_faults_end():
    """Both voters connect when they start, the network splits, and the faults end at once. With TCP, the lost lines would be repeated."""
    faults = fault("remove_member", 0.6), fault("blackout", 1.5), fault("split", 1.602, 0.6, 0.5, 0.1)
    for seed in range(12):
        result = run_plan(plan_of(*faults, seed=seed, length_s=1.615))
        assert result.violation == "", (seed, result.detail)


# Folders of another cluster


def test_no_node_is_added_while_a_machine_has_the_folder_of_another_cluster():
    run = run_of()
    back = strike(run, "other_cluster", pick=0.5)
    foreign = next(process for process in run.world.up if process.is_foreign)
    run.world.kill(foreign.node_id)
    assert run.has_other_cluster
    strike(run, "add_member")
    assert len(run.world.machines) == 3
    back()
    assert not run.has_other_cluster
    strike(run, "add_member")
    assert len(run.world.machines) == 4


def test_a_node_keeps_its_data_if_its_join_url_names_only_removed_nodes():
    run = run_of()
    process = run.world.machines["n1"].process
    process.machine.joins_through = ("n2", "removed")
    assert run.may_lose_data(process)
    process.machine.joins_through = ("removed",)
    assert not run.may_lose_data(process)


def test_the_cluster_of_a_folder_with_a_damaged_identity_is_unknown():
    machine = run_of().world.machines["n1"]
    machine.disk.crash_after(0)
    assert machine.cluster_id, "reading from outside is not an operation of the process"
    machine.disk.files.flip("identity.json", 5)
    assert machine.cluster_id == ""
    machine.disk.wiped()
    assert machine.cluster_id == ""


# Granted changes


GRANTED = "granted changes take effect"


@pytest.mark.thorough
@pytest.mark.parametrize(
    ("method", "kind"),
    [("join", "add_member"), ("join", "add_learner"), ("remove", "remove_member"), ("transfer",) * 2],
)
def test_granting_a_change_that_was_not_committed_is_a_violation(monkeypatch, method, kind):
    plan = plan_of(fault(kind, 1.0))
    assert run_plan(plan).violation == ""
    monkeypatch.setattr(Node, method, lambda *_: succeed(None))
    assert run_plan(plan).violation == GRANTED


def test_a_transfer_to_the_wrong_node_is_a_violation(monkeypatch):
    plan = plan_of(fault("transfer", 1.0, amount=0.1))
    transfer = Node.transfer

    def to_somebody_else(node, target, timeout_s):
        others = (voter for voter in node._driver.raft.configuration.voters if voter not in (node.node_id, target))
        return transfer(node, next(others), timeout_s)

    assert run_plan(plan).violation == ""
    monkeypatch.setattr(Node, "transfer", to_somebody_else)
    assert run_plan(plan).violation == GRANTED


def test_a_node_that_has_joined_must_stay_a_member_until_its_removal_is_requested():
    run = run_of()
    world = run.world
    strike(run, "add_member")
    world.until(lambda: not world.has_open_changes, 5.0)
    assert world.lost_members == []
    leader = world.leader
    leader.run("an unexpected removal", leader.node.remove, "n4", False, 2.0)
    world.run(0.5)
    assert world.lost_members == ["n4"]
    world.remove("n4")
    assert world.lost_members == []


def test_a_lost_member_is_a_violation(monkeypatch):
    monkeypatch.setattr(World, "lost_members", ["n4"])
    result = run_plan(plan_of())
    assert (result.violation, result.detail) == (GRANTED, "granted, but not members: ['n4']")


# Responses


@pytest.mark.thorough
def test_a_request_without_a_response_is_a_violation(monkeypatch):
    """The client stops waiting after its timeout, as if the response was lost."""
    plan = plan_of(requests=(Request(1.0, "put", "k", 0.1), Request(1.5, "newer", "k", 0.1)))
    assert run_plan(plan).violation == ""
    monkeypatch.setattr(Node, "wait_applied", lambda *_: Deferred())
    result = run_plan(plan)
    assert result.violation == "every request gets a response"


def test_requests_to_a_killed_process_need_no_response():
    world = run_of().world
    first, second = world.up[:2]
    world.expect_response(first, Deferred())
    world.expect_response(second, response := Deferred())
    assert world.unfinished == {first.name: 1, second.name: 1}
    world.kill(first.node_id)
    assert world.unfinished == {second.name: 1}
    response.callback(None)
    assert world.unfinished == {}


# Counting


@pytest.mark.thorough(but_first=2)
@pytest.mark.parametrize("kind", ["flipped_bit", "exchanged_disks", "isolate", "split", "remove_member", "rejoin"])
def test_a_fault_without_effect_is_not_counted(kind):
    """A cluster of one node must not lose its data, and has no links to cut."""
    assert run_plan(plan_of(fault(kind, 1.0), voters=1)).faults[kind] == 0


@pytest.mark.thorough(but_first=1)
@pytest.mark.parametrize("kind", ["kill", "leap", "flipped_bit", "exchanged_disks", "isolate", "split", "add_member"])
def test_a_fault_with_an_effect_is_counted(kind):
    assert run_plan(plan_of(fault(kind, 1.0))).faults[kind] == 1


# Exceptions in the simulator


def fails(*_):
    raise AssertionError("a bug in the simulator")


@pytest.mark.parametrize(
    ("owner", "name"), [(LogMatching, "after"), (Promises, "sending"), (Run, "_recover"), (Run, "__init__")]
)
def test_an_exception_in_the_simulator_is_a_violation_of_that_seed(monkeypatch, owner, name):
    """Otherwise it would end a long campaign, and the seed would be unknown."""
    monkeypatch.setattr(owner, name, lambda *_, **__: fails())
    result = run_plan(plan_of(length_s=0.5, seed=17))
    assert (result.seed, result.violation) == (17, "no unexpected exception in the simulator")
    first, *traceback = result.detail.splitlines()
    assert first == "AssertionError: a bug in the simulator"
    assert any("in fails" in line for line in traceback)


# Leaks


def hold_a_file(process):
    process.disk.files.put("snapshots/9.tmp", b"half")


def hold_a_file_open(process):
    process.disk.files.open_read("hard_state")


def hold_connections(process):
    network, target = process.world.network, process.world.machines["n2" if process.node_id == "n1" else "n1"]
    for _ in range(2):
        ours, theirs = SimTransport(network, process), SimTransport(network, target.process)
        ours.other, theirs.other = theirs, ours
        network._transports[ours] = network._transports[theirs] = None


def hold_timers(process):
    for _ in range(100):
        process.clock.callLater(1000.0, list)


def hold_a_read(process):
    process.node.wait_applied(10**9, 1000.0)


@pytest.mark.thorough
@pytest.mark.parametrize(
    ("hold", "what"),
    [
        (hold_a_file, "files on disk"),
        (hold_a_file_open, "open files"),
        (hold_connections, "connections"),
        (hold_timers, "timers"),
        (hold_a_read, "reads"),
    ],
)
def test_a_leak_is_a_violation(hold, what):
    run = run_of()
    run._check_leftovers()
    process = run.world.process("n1")
    hold(process)
    assert list(leftovers(process)) == [what]
    with pytest.raises(Violation, match=f"no leaks.*{what}"):
        run._check_leftovers()
