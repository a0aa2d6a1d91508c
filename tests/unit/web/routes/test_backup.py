"""GET /raft/backup and POST /raft/restore."""

import hashlib
import json
from unittest.mock import ANY

import pytest
from twisted.internet.defer import Deferred, succeed

from minicloud.common.durations import parse_ttl_ms
from minicloud.kv.commands import Abandon, Acquire, ConsulSteps, Delete, DeletePrefix, GrantLease, Put, Session, Step
from minicloud.kv.ordered import MAX_BLOCK_KEYS
from minicloud.kv.outcomes import StageDone
from minicloud.kv.ranges import KeyRange
from minicloud.kv.records import RecordExtras, extras_of
from minicloud.node.errors import ProposalUnresolved
from minicloud.web.limits import MAX_LINES_AHEAD_BYTES
from tests.sim.stage import elect
from tests.support.download import Download
from tests.support.memory_http import encode_request
from tests.unit.web.backups import EMPTY, NDJSON, download, lines_of, restore

MANY = [f"many/{number:05}" for number in range(3 * MAX_BLOCK_KEYS)]


def contents(world, node="leader"):
    return {key: record.value for key, record in world.node(node).store.items(KeyRange())}


def test_a_backup_describes_itself_and_has_a_checksum_that_any_tool_can_check(world, node):
    world.put("a", b"1")
    world.put("b", b"\xff")
    revision = world.revision()
    lines = lines_of(download(world, node))
    cluster_id = world.node().status().cluster_id
    assert json.loads(lines[0]) == {
        "format": "minicloud-backup",
        "version": 1,
        "cluster_id": cluster_id,
        "revision": revision,
        "keys": 2,
        "time": "1994-11-06T08:49:37Z",
        "tokens": [],
        "history_rules": [{"prefix": "", "versions": ANY, "age_ms": ANY}],
    }
    assert [json.loads(line) for line in lines[1:3]] == [
        world.ask("GET", f"/kv/{key}?format=json").json for key in "ab"
    ]
    assert json.loads(lines[3]) == {"keys": 2, "sha256": hashlib.sha256(b"".join(lines[:3])).hexdigest()}


def test_writes_succeed_during_a_backup_and_do_not_change_it(world, node):
    world.fill(MANY)
    before = download(world, node)
    backup = Download(world, node=node, headers=(), path="/raft/backup")
    backup.read_only_head()
    world.put(MANY[-1], b"new")
    world.apply(Delete(MANY[-2]), Put("zzz", b"new"))
    world.wait_for(lambda: world.value("zzz", node), "this node has applied the writes")
    assert MANY[-3].encode() not in backup.received, "the backup is still in progress"
    backup.connection.read_again()
    assert lines_of(backup.body()) == lines_of(before)


def test_a_restore_brings_back_what_the_backup_has_and_nothing_else(world, node):
    world.put("kept", b"1")
    world.put("changed", "текст".encode())
    world.put("deleted", b"\xff\x00")
    before = contents(world)
    backup = download(world, node)
    world.apply(Put("changed", b"new"), Delete("deleted"), Put("added", b"new"))
    response = restore(world, backup, node)
    assert (response.code, response.json) == (200, {"restored": 3, "revision": world.revision()})
    assert contents(world) == before
    assert world.ask("GET", "/kv/kept?format=json").json["create_revision"] == response.json["revision"]


@pytest.mark.thorough
def test_many_keys_are_restored_through_any_node(world, node):
    world.fill(MANY)
    backup = download(world, node)
    world.apply(*(Delete(key) for key in MANY[::2]))
    assert restore(world, backup, node).json["restored"] == len(MANY)
    assert list(contents(world)) == MANY


@pytest.mark.thorough
def test_a_key_is_restored_with_its_remaining_time(world):
    world.ask("PUT", "/kv/a?ttl=100s", body=b"x")
    world.pass_time(10.0)
    backup = download(world)
    restore(world, backup)
    left = world.ask("GET", "/kv/a")["Minicloud-Expires-In"]
    assert 89_000 < parse_ttl_ms(left) <= 91_000


def test_a_key_that_expires_in_a_hundred_years_can_be_restored(world):
    world.put("a?ttl=876600h")
    assert restore(world, download(world)).code == 200
    assert world.node().store.get("a").ttl_ms == pytest.approx(876_600 * 3_600_000, abs=10_000)


def test_a_backup_of_nothing_empties_the_store(world):
    backup = download(world)
    world.put("a")
    assert restore(world, backup).json["restored"] == 0
    assert contents(world) == {}


@pytest.mark.thorough(but_first=3)
@pytest.mark.parametrize(
    ("damage", "reason"),
    [
        (lambda lines: [], "line 1: expected the first line of a backup"),
        (lambda lines: lines[1:], "line 1: expected the first line of a backup"),
        (lambda lines: lines[:1], "line 1: the backup is truncated"),
        (lambda lines: lines[:-1], "line 3: the backup is truncated"),
        (lambda lines: [*lines[:-1], lines[-1][:20]], "line 4: the backup is truncated"),
        (lambda lines: [*lines[:2], *lines[3:]], "line 3: the checksum does not match"),
        (lambda lines: [lines[0], lines[1].replace(b'"1"', b'"2"'), *lines[2:]], "line 4: the checksum does not match"),
        (lambda lines: [lines[0], lines[2], lines[1], lines[3]], "line 3: its key does not come after"),
        (lambda lines: [lines[0], lines[1], b"nonsense\n", lines[3]], "line 3: JSON is malformed"),
        (lambda lines: [*lines, lines[1]], "line 4"),
        (lambda lines: [lines[0].replace(b'"version":1', b'"version":2'), *lines[1:]], "line 1: expected version 1"),
    ],
)
def test_a_cut_or_damaged_backup_changes_nothing(world, node, damage, reason):
    world.put("a", b"1")
    world.put("b", b"1")
    backup = download(world)
    world.put("a", b"new")
    response = restore(world, b"".join(damage(lines_of(backup))), node)
    assert (response.code, response.problem) == (400, "bad_backup")
    assert reason in response.json["detail"]
    assert contents(world) == {"a": b"new", "b": b"1"}
    world.pass_time(0.1)
    assert world.node(node).store.staged is None, "the staged keys are dropped at once"


@pytest.mark.thorough
def test_a_client_that_leaves_in_the_middle_changes_nothing(world, node):
    world.fill(MANY)
    backup = download(world)
    world.put("a", b"new")
    before = contents(world)
    connection = world.connect(node)
    connection.methods.append("POST")
    connection.send(encode_request("POST", "/raft/restore?replace", NDJSON | {"Content-Length": str(len(backup))}))
    connection.send(backup[:-10])
    world.wait_for(lambda: world.node().store.staged is not None, "keys are staged")
    connection.disconnect()
    world.wait_for(lambda: world.node().store.staged is None, "the staged keys are dropped")
    assert contents(world) == before


def test_the_client_waits_while_keys_are_staged(scripted):
    scripted.leader.script.append(Deferred())
    connection = scripted.connect()
    connection.methods.append("POST")
    connection.send(encode_request("POST", "/raft/restore?replace", NDJSON | {"Content-Length": str(10**12)}))
    connection.send(lines_of(EMPTY)[0])
    sent, piece = 0, b"".join(b'{"key":"%05d","value":"x"}\n' % number for number in range(1000))
    while connection.transport.producerState != "paused":
        connection.send(piece)
        sent += len(piece)
        assert sent < 2 * MAX_LINES_AHEAD_BYTES


def test_an_unknown_outcome_is_told_and_the_staged_keys_are_dropped(scripted):
    scripted.leader.script += [succeed(StageDone(4, 0)), ProposalUnresolved(), Deferred()]
    assert restore(scripted, EMPTY).problem == "outcome_unknown"
    assert isinstance(scripted.leader.calls[-1][1], Abandon)


@pytest.mark.thorough
def test_a_restore_that_was_overtaken_by_another_one_says_so(world):
    world.fill(MANY)
    backup = download(world)
    begun = world.connect()
    begun.methods.append("POST")
    begun.send(encode_request("POST", "/raft/restore?replace", NDJSON | {"Content-Length": str(len(backup))}))
    begun.send(backup[:-10])
    world.wait_for(lambda: world.node().store.staged is not None, "keys are staged")
    assert restore(world, backup).code == 200
    begun.send(backup[-10:])
    assert begun.response().problem == "restore_lost"


def test_without_a_leader_only_a_stale_backup_works(world):
    world.fill(["a"])
    world.lose_leader()
    assert world.ask("GET", "/raft/backup").code in (503, 504)
    assert len(lines_of(download(world, query="?stale"))) == 3
    assert restore(world, EMPTY).problem == "no_leader"


@pytest.mark.parametrize(
    ("headers", "problem"),
    [
        ({}, "unsupported_media_type"),
        ({"Content-Type": "application/x-www-form-urlencoded"}, "unsupported_media_type"),
        (NDJSON | {"Idempotency-Key": "x"}, "bad_request"),
        (NDJSON | {"If-Match": "*"}, "bad_condition"),
    ],
)
def test_a_restore_with_wrong_headers_is_rejected(world, node, headers, problem):
    assert restore(world, b"", node, headers).problem == problem


@pytest.mark.thorough
def test_a_change_of_leader_in_the_middle_changes_nothing(world):
    """The client then sends the backup again, and the new leader takes it."""
    world.fill(MANY)
    backup = download(world)
    world.put("a", b"new")
    before = contents(world)
    begun = world.connect()
    begun.methods.append("POST")
    begun.send(encode_request("POST", "/raft/restore?replace", NDJSON | {"Content-Length": str(len(backup))}))
    begun.send(backup[:-10])
    world.wait_for(lambda: world.node().store.staged is not None, "keys are staged")
    elect(world.cluster, world.id_of("follower"))
    begun.send(backup[-10:])
    assert begun.response().json["retryable"]
    assert contents(world) == contents(world, "follower") == before
    assert restore(world, backup).json["restored"] == len(MANY)
    assert list(contents(world, "follower")) == MANY


@pytest.mark.parametrize("way", ["restore", "import"])
def test_a_copy_keeps_flags_and_expiring_keys_but_no_locks(world, way):
    world.apply(
        GrantLease(60_000), GrantLease(60_000, session=Session()), GrantLease(0, session=Session(releases=False))
    )
    lease, releasing, deleting = (each.id for each in world.node().store.leases)
    world.apply(
        Acquire("lock", b"", 60_000, "ticket"),
        Put("expiring", b"", ttl_ms=60_000),
        Put("leased", b"", lease=lease),
        ConsulSteps(
            (Step("lock", "released", flags=2**64 - 1, session=releasing), Step("lock", "deleted", session=deleting))
        ),
    )
    backup = download(world)
    world.apply(DeletePrefix(""))
    if way == "restore":
        assert restore(world, backup).code == 200
    else:
        assert world.ask("POST", "/kv", NDJSON, b"".join(lines_of(backup)[1:-1])).code == 200
    found = {
        key: (0 < record.ttl_ms <= 60_000, extras_of(record)) for key, record in world.node().store.items(KeyRange())
    }
    assert found == {
        "expiring": (True, RecordExtras()),
        "leased": (True, RecordExtras()),
        "released": (False, RecordExtras(flags=2**64 - 1)),
    }
