"""All data folders are put back from copies that were made one after another."""

import pytest

from minicloud.kv.commands import Put
from minicloud.node.errors import Suspended
from tests.sim.branches.put_back import stop_in_order
from tests.sim.stage import elect, leader_of, propose_directly, settle, world_of
from tests.support.stores import state_of

NEVER = 10_000


def put(world, key, times=1):
    for _ in range(times):
        propose_directly(world, Put(key, b"1"))


def restart_all(world):
    for name in world.machines:
        stop_in_order(world, name)
    for name in world.machines:
        world.start(name)
    elect(world)


def put_back(late_writes, *, snapshot_entries=NEVER, has_join_url=True, restarts=0, clock_error_s=0.0):
    """Return a cluster of n1 and n2. Only the folder of n3, which is down, has the key "late"."""
    world = world_of(has_join_url=has_join_url, snapshot_entries=snapshot_entries, snapshot_trailing_entries=0)
    world.check = lambda *arguments, **options: None  # The invariants know only one history.
    elect(world)
    put(world, "early")
    settle(world)
    copies = {name: world.machines[name].disk.files.clone() for name in ("n1", "n2")}
    for _ in range(restarts):
        restart_all(world)
        for name in world.machines:
            elect(world, name)
    put(world, "late", late_writes)
    settle(world)
    world.run(1.0)
    for name in world.machines:
        stop_in_order(world, name)
    world.machines["n3"].disk.is_of_branch = True
    world.run(5.0)
    for name, files in copies.items():
        world.machines[name].disk.restored(files)
        world.machines[name].wall_offset_s += clock_error_s
        world.start(name)
    elect(world)
    return world


def read_results(world, process):
    """Try linearizable reads for a while. Return whether each saw the key "late", or its error."""
    results = []
    for _ in range(100):
        store_has_late = lambda error: results.append(error or process.node.store.get("late") is not None)  # noqa: E731
        process.run("read", process.node.begin_read, 1.0, store_has_late)
        world.run(0.01)
    return results


@pytest.mark.quick
def test_the_newest_copy_is_rebuilt_and_keeps_its_old_folder():
    check_rebuilt(put_back(late_writes=3), new_writes=8)


@pytest.mark.parametrize("snapshot_entries", [NEVER, 5])
@pytest.mark.parametrize(("late_writes", "new_writes"), [(1, 0), (3, 2), (3, 40), (40, 0), (40, 12), (12, 40)])
def test_it_does_not_matter_whose_log_is_longer_or_in_a_snapshot(snapshot_entries, late_writes, new_writes):
    check_rebuilt(put_back(late_writes, snapshot_entries=snapshot_entries), new_writes)


def test_the_old_folder_is_kept_also_if_the_others_have_restarted_from_a_snapshot():
    world = put_back(late_writes=3, snapshot_entries=5)
    put(world, "new", 40)
    world.run(1.0)
    for name in ("n1", "n2"):
        world.restart(name)
    elect(world)
    check_rebuilt(world, new_writes=1)


def check_rebuilt(world, new_writes):
    put(world, "new", new_writes)
    world.run(1.0)
    newest = world.start("n3")
    instance_id = newest.instance_id
    assert newest.node.store.get("late"), "a stale read finds what the node has stored"
    assert True not in read_results(world, newest)
    world.until(lambda: newest.instance_id != instance_id, 10.0, "n3 has a new folder")
    settle(world)
    assert state_of(newest.node.store) == state_of(world.store("n1"))
    assert newest.node.store.get("late") is None
    assert newest.disk.files.list("damaged-1/log"), "the old folder is kept"


def test_without_a_join_url_the_newest_copy_halts_also_after_a_restart():
    world = put_back(late_writes=3, has_join_url=False)
    read_results(world, world.start("n3"))
    newest = world.restart("n3")
    assert {type(each) for each in read_results(world, newest)} == {Suspended}
    assert newest.node.status().problem_code == "copy"


@pytest.mark.parametrize("restarts", [1, 3])
def test_a_copy_that_has_seen_many_elections_does_not_depose_the_majority(restarts):
    world = put_back(late_writes=3, restarts=restarts)
    put(world, "new")
    lost = leader_of(world).node_id
    world.kill(lost)
    newest = world.start("n3")
    world.until(lambda: newest.clone_detector.is_excluded, 10.0, "n3 is contradicted")
    world.start(lost)
    world.until(lambda: not newest.clone_detector.is_excluded, 20.0, "n3 is rebuilt")
    settle(world)
    assert all(each.node.store.get("new") and not each.node.store.get("late") for each in world.up)


@pytest.mark.parametrize("snapshot_entries", [NEVER, 5])
@pytest.mark.parametrize(("late_writes", "new_writes"), [(3, 8), (40, 8), (12, 60), (13, 61), (14, 62)])
def test_a_leader_outlasts_a_copy_with_a_higher_term(snapshot_entries, late_writes, new_writes):
    world = put_back(late_writes, snapshot_entries=snapshot_entries, restarts=2, clock_error_s=-3600.0)
    check_rebuilt(world, new_writes)
    assert all(each.node.store.get("new") for each in world.up)
