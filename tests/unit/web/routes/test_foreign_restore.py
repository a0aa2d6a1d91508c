"""A restore of another cluster's backup raises the revisions above all that the other cluster has used."""

import json

import pytest

from minicloud.backups.format import MAX_BACKUP_REVISION
from minicloud.kv.commands import Put
from minicloud.kv.revisions import REVISION_GAP, REVISIONS_PER_S
from minicloud.node.housekeeping import expiry
from tests.sim.stage import ELECTION_S, elect, settle, world_of
from tests.support.world import WALL_CLOCK, RealWorld
from tests.unit.web.backups import download, lines_of, restore, with_checksum
from tests.unit.web.watchers import Watcher

pytestmark = pytest.mark.own_cluster

FIRST = int(WALL_CLOCK * REVISIONS_PER_S)


def backup_of(cluster_id="other", revision=20):
    start = {"format": "minicloud-backup", "version": 1, "cluster_id": cluster_id, "revision": revision, "keys": 1}
    return with_checksum(json.dumps(start).encode() + b"\n", b'{"key":"a","value":"1"}\n')


def test_no_revision_of_the_other_cluster_is_valid_again(world):
    assert restore(world, backup_of(), "follower").json == {"restored": 1, "revision": FIRST}
    lock = world.put("lock")
    assert lock == FIRST + 1
    index = world.node().store.applied_index
    assert world.ask("PUT", f"/kv/b?fence=lock:{index}", body=b"").json["code"] == "fence_lost"
    assert world.ask("PUT", "/kv/lock", {"If-Match": f'"{index}"'}, b"").code == 412
    assert world.ask("GET", f"/watch?from={index}").json["code"] == "compacted"
    assert world.ask("GET", "/kv/gone?wait=5s&after=20").code == 404, "a long poll returns at once"
    assert world.ask("PUT", f"/kv/b?fence=lock:{lock}", body=b"").code == 200
    assert world.ask("PUT", "/kv/a", {"If-Match": f'"{FIRST}"'}, b"").code == 200


def test_every_response_has_the_raised_revisions(world, node):
    restore(world, backup_of())
    newest = world.put("b")
    assert world.ask("GET", f"/kv/b?min_revision={newest}", node=node)["ETag"] == f'"{newest}"'
    assert world.ask("GET", f"/kv/b?min_revision={newest + 1}&timeout=100ms", node=node).code == 504
    assert world.ask("GET", f"/kv/b?wait=100ms&after={newest}", node=node).code == 304
    assert world.ask("GET", "/kv/missing", node=node)["Minicloud-Revision"] == str(newest)
    for target in ("/kv", "/kv?count", "/raft/status"):
        assert world.ask("GET", target, node=node).json["revision"] == newest
    assert json.loads(lines_of(download(world, node))[0])["revision"] == newest
    resumed, initial = Watcher(world, f"?from={FIRST}", node), Watcher(world, "?initial", node)
    deleted = world.ask("DELETE", "/kv/a").json["revision"]
    world.pass_time(0.2)
    world.pump()
    assert [event[:2] for event in resumed.events()] == [("put", str(newest)), ("delete", str(deleted))]
    assert [event[1] for event in initial.events() if event[1]] == [str(newest), str(deleted)]


def test_a_read_that_waits_for_a_revision_ends_when_a_restore_passes_it(world):
    node = world.node("follower")
    passed, later = node.wait_applied(FIRST - 5, 30.0), node.wait_applied(FIRST + 1, 30.0)
    restore(world, backup_of())
    settle(world.cluster)
    assert (passed.called, later.called) == (True, False)
    world.put("b")
    settle(world.cluster)
    assert later.called
    assert node._driver.reads._heap == [], "nothing waits for the indexes that the revisions stood for before"


def test_keys_and_outcomes_still_expire(world, monkeypatch):
    monkeypatch.setattr(expiry, "OUTCOME_S", 0.5)
    restore(world, backup_of())
    world.put("b?ttl=1s", headers={"Idempotency-Key": "once"})
    assert len(world.node().store.outcomes) == 1
    world.pass_time(2.5)
    assert (world.value("b"), len(world.node().store.outcomes)) == (None, 0)


def test_only_a_backup_that_may_be_ahead_raises_the_revisions(world):
    own = download(world)
    assert restore(world, own).json["revision"] == world.node().store.applied_index
    cluster_id = world.node().status().cluster_id
    assert restore(world, backup_of(cluster_id, 5000)).json["revision"] == FIRST, "this cluster was put back in time"
    assert restore(world, own).json["revision"] == FIRST + 2
    assert restore(world, backup_of(revision=FIRST + 50)).json["revision"] == FIRST + 50 + REVISION_GAP
    assert restore(world, backup_of()).json["revision"] == FIRST + 52 + REVISION_GAP, "revisions never go back"


def test_a_backup_that_leaves_no_revisions_is_rejected(world):
    response = restore(world, backup_of(revision=MAX_BACKUP_REVISION - 1))
    assert (response.code, response.json["code"], world.value("a")) == (400, "bad_backup", None)


def test_the_revisions_survive_snapshots_and_restarts():
    cluster = world_of(snapshot_entries=4, snapshot_trailing_entries=0)
    elect(cluster)
    world = RealWorld(cluster)
    late = world.id_of("other")
    cluster.kill(late)
    restore(world, backup_of())
    cluster.run(ELECTION_S)
    world.apply(*(Put("b", b"") for _ in range(10)))
    cluster.start(late)
    cluster.restart(world.id_of("follower"))
    settle(cluster)
    assert all(process.raft.snapshot is not None for process in cluster.up)
    assert {(each.node.store.get("a").revision, each.node.store.revision) for each in cluster.up} == {
        (FIRST, FIRST + 10)
    }
