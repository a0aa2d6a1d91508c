"""Which applied entries get which lines."""

from typing import get_args

import pytest
from attrs import evolve
from twisted.logger import capturedLogs, formatEvent

from minicloud.audit.changes import ChangeLog
from minicloud.audit.events import EVENTS
from minicloud.audit.log import AuditLog
from minicloud.kv import commands as c
from minicloud.kv.store import Store
from minicloud.node.applying import apply_entry
from minicloud.raft.configuration import Configuration, Member, Suffrage
from minicloud.raft.entries import Entry, EntryKind
from minicloud.raft.log import MAX_TERM_JUMPS, RaftLog
from minicloud.wire.handshake import FORMAT
from tests.support.audit_files import lines_in
from tests.support.memory_files import MemoryFiles

TIME_MS = 1_700_000_000_000
TIME = "2023-11-14T22:13:20.000Z"

RECORD = "rollout/shop/lock/instances/web1"
TOKEN = c.CreateToken("app", bytes(32), prefixes=("a/",), ttl_ms=5000)
RIGHTS = {"admin": False, "backup": False, "read_only": False, "prefixes": ["a/"], "read_prefixes": [], "ttl_ms": 5000}
LEASE = c.GrantLease(9000)  # Its id is 1, if it comes first.
LOCK = c.Acquire("k", b"me", 9000, "ticket")


class Applier:
    def __init__(self, files=None, log=None):
        self.files = files or MemoryFiles()
        self.store = Store()
        self.audit = AuditLog(self.files, "n1", None, 0, lambda: 0.0, lambda: 0.0)
        self.change_log = ChangeLog(self.audit, self.store, log or RaftLog(None, ()), lambda: "cluster", logged_index=0)
        self.audit.write_queued()

    def apply(self, item, by="ann", note=""):
        """Return the lines of a command or a configuration."""
        index = self.store.applied_index + 1
        if isinstance(item, Configuration):
            entry = Entry(1, index, kind=EntryKind.CONFIGURATION, configuration=item)
        else:
            entry = Entry(1, index, c.Stamped(item, TIME_MS, by, note, format=FORMAT))
        count = len(lines_in(self.files))
        self.change_log.record(self.store, entry, apply_entry(self.store, entry))
        self.change_log.flush(self.store, 1)
        self.audit.write_queued()
        return lines_in(self.files)[count:]


def put(key="k", **fields):
    return {"action": "put", "key": key, **fields}


def delete(key="k"):
    return {"action": "delete", "key": key}


def steps(*verbs, **fields):
    return c.ConsulSteps(tuple(c.Step(verb, "k", **fields) for verb in verbs))


def once(command):
    return c.IdempotentRequest("id", b"fingerprint", command)


CASES = {
    "a new value": ([c.Put("k", b"1"), c.Put("k", b"2")], [put()]),
    "the same value": ([c.Put("k", b"1"), c.Put("k", b"1")], []),
    "a new ttl": ([c.Put("k", b"1"), c.Put("k", b"1", ttl_ms=7)], [put(ttl_ms=7)]),
    "a renewed ttl": ([c.Put("k", b"1", ttl_ms=7)] * 2, []),
    "another lease": ([LEASE, LEASE, c.Put("k", b"1", lease=1), c.Put("k", b"1", lease=2)], [put(lease=2)]),
    "new flags": ([steps("set"), steps("set", flags=3)], [put()]),
    "a counter": ([c.Add("k", 1), c.Add("k", 1)], [put()]),
    "a counter that stays": ([c.Add("k", 1), c.Add("k", 0)], []),
    "a delete": ([c.Put("k", b"1"), c.Delete("k")], [delete()]),
    "a delete of nothing": ([c.Delete("k")], []),
    "a refused write": ([c.Put("k", b"1", c.Precondition(exists=True))], []),
    "a transaction": (
        [c.Transaction(then=(c.Put("a", b"1"), c.Put("b", b"1"), c.Put("a", b"2")))],
        [put("a"), put("b")],
    ),
    "a key that comes and goes": ([c.Transaction(then=(c.Put("k", b"1"), c.Delete("k")))], []),
    "a failed transaction": ([c.Transaction(then=(c.Put("k", b"text"), c.Add("k", 1)))], []),
    "a rewrite": ([c.Put("k", b"1"), c.Rewrite((c.Edit("k", 1), c.Edit("n", 0, b"1")))], [delete(), put("n")]),
    "an import": ([c.PutMany((("a", b"1", 0), ("b", b"1", 5)))], [put("a"), put("b", ttl_ms=5)]),
    "a delete by prefix": (
        [c.Put("k", b"1"), c.DeletePrefix("")],
        [{"action": "delete_prefix", "prefix": "", "count": 1}, delete()],
    ),
    "Consul's delete-tree": (
        [steps("set"), steps("delete-tree")],
        [{"action": "delete_prefix", "prefix": "k"}, delete()],
    ),
    "a failed delete-tree": ([steps("set"), steps("delete-tree", "get")], []),
    "a lock": ([LOCK], []),
    "a released lock": ([LOCK, c.Delete("k")], []),
    "a lock of Consul": ([c.GrantLease(9000, session=c.Session(releases=False)), steps("lock", session=1)], []),
    "a value that becomes a lock": (
        [c.GrantLease(9000, session=c.Session(releases=False)), steps("set"), steps("lock", session=1)],
        [put(lease=1)],
    ),
    "an expired key": ([c.Put("k", b"1", ttl_ms=7), c.Expire(keys=(("k", 1),))], []),
    "a revoked lease": ([LEASE, c.Put("k", b"1", lease=1), c.RevokeLease(1)], []),
    "a service's new record": ([c.Put(RECORD, b"1", ttl_ms=7)], [put(RECORD, ttl_ms=7)]),
    "its renewal": ([c.Put(RECORD, b"1", ttl_ms=7), c.Put(RECORD, b"2", ttl_ms=7)], []),
    "a permanent key there": ([c.Put(RECORD, b"1"), c.Put(RECORD, b"2")], [put(RECORD)]),
    "another key under rollout": (
        [c.Put("rollout/k", b"1", ttl_ms=7), c.Put("rollout/k", b"2", ttl_ms=7)],
        [put("rollout/k", ttl_ms=7)],
    ),
    "a restore": ([c.Stage("r", 0, (("a", b"1", 0),)), c.Restore("r", 1, 500)], [{"action": "restore", "count": 1}]),
    "a lost restore": ([c.Restore("r", 1)], []),
    "a forget": ([c.Forget("k")], [{"action": "forget", "key": "k"}]),
    "a forget by prefix": ([c.Forget("k", is_prefix=True)], [{"action": "forget", "prefix": "k"}]),
    "a rule": ([c.SetRule("a/", 3, 9)], [{"action": "rule_set", "prefix": "a/", "versions": 3, "age_ms": 9}]),
    "the same rule": ([c.SetRule("a/", 3, 9)] * 2, []),
    "a removed rule": ([c.SetRule("a/", 3, 9), c.RemoveRule("a/")], [{"action": "rule_remove", "prefix": "a/"}]),
    "a token": ([TOKEN], [{"action": "token_create", "token": "app", **RIGHTS}]),
    "a taken name": ([TOKEN, TOKEN], []),
    "an edit": (
        [TOKEN, c.EditToken("app", read_only=True, prefixes=("a/",))],
        [{"action": "token_edit", "token": "app", **RIGHTS, "read_only": True}],
    ),
    "a rotation": (
        [TOKEN, c.RotateToken("app", b"n" * 32, 8, grace_ms=3)],
        [{"action": "token_rotate", "token": "app", **RIGHTS, "ttl_ms": 8, "grace_ms": 3}],
    ),
    "a revocation": ([TOKEN, once(c.RevokeToken("app"))], [{"action": "token_revoke", "token": "app"}]),
    "its retry": ([TOKEN, once(c.RevokeToken("app")), once(c.RevokeToken("app"))], []),
    "an expired token": (
        [TOKEN, c.Expire(tokens=(("app", 1),))],
        [{"by": "(cluster)", "action": "token_expire", "token": "app"}],
    ),
}


@pytest.mark.parametrize("name", CASES)
def test_the_lines_of_the_last_command(name):
    (*earlier, last), expected = CASES[name]
    applier = Applier()
    for command in earlier:
        applier.apply(command, by="bob", note="earlier")
    lines = applier.apply(last)
    assert lines == [{"revision": applier.store.revision, "time": TIME, "by": "ann"} | each for each in expected]


def test_the_audit_log_knows_each_command():
    assert set(EVENTS) == set(get_args(c.Command)) - {c.IdempotentRequest}


@pytest.mark.parametrize("command", [c.Put('"\\%d é', b"1"), c.Forget('"\\%d é')])
def test_keys_and_notes_stay_text(command):
    note = '"}\n{"by":"%b\u2028'
    (line,) = Applier().apply(command, note=note)
    assert (line["key"], line["note"]) == ('"\\%d é', note)


@pytest.mark.parametrize("command", [lambda key: c.Put(key, b"1"), c.Forget])
def test_a_token_secret_is_masked_in_keys_and_notes(command):
    secret, harmless = "mc_" + "5f" * 32, "mc_" + "5" * 63
    (line,) = Applier().apply(command(f"{harmless}/a-{secret}_17"), note=f"{secret} {secret}")
    assert (line["key"], line["note"]) == (f"{harmless}/a-mc_…_17", "mc_… mc_…")


@pytest.mark.parametrize("command", [lambda name: c.Put(name, b"1"), c.Forget, lambda name: c.Forget(name, True)])
@pytest.mark.parametrize(
    ("name", "shown"),
    [
        ("a?token=secret", "a?token=…"),
        ('a"\\&token=se"cret\\', 'a"\\&token=…'),
        ("a;token=secret&token=secret", "a;token=…"),
        *((name, name) for name in ("a?token=", "token=a", "a/token=b", "a?mytoken=b", "a&id=7")),
    ],
)
def test_a_name_is_cut_after_a_token_parameter(command, name, shown):
    note = '"key":"?token=stays'
    with capturedLogs() as events:
        (line,) = Applier().apply(command(name), note=note)
    assert (line.get("key") or line["prefix"], line["note"]) == (shown, note)
    assert not any("secret" in formatEvent(event) for event in events)


def test_members_have_the_author_and_the_time_of_their_configuration():
    applier = Applier()
    applier.apply(c.Put("k", b"1"), by="bob", note="not about members")
    learner = Member("n1", "a:1", "a:2", Suffrage.LEARNER)

    def change(*members):
        return applier.apply(Configuration(members, FORMAT, by="ann", time_ms=TIME_MS))

    fields = {"member": "n1", "voter": False, "auto_promote": True, "raft_addr": "a:1", "http_addr": "a:2"}
    assert change(learner) == [{"revision": 2, "time": TIME, "by": "ann", "action": "member_add", **fields}]
    assert change(evolve(learner, instance_id="first")) == []
    (promoted,) = change(evolve(learner, instance_id="first", suffrage=Suffrage.VOTER))
    assert (promoted["action"], promoted["voter"], "new_folder" in promoted) == ("member_change", True, False)
    (replaced,) = change(evolve(learner, instance_id="second"))
    assert (replaced["action"], replaced["new_folder"], replaced["old_folder"]) == ("member_change", True, "first")
    unsigned = applier.apply(Configuration((), 9))
    removal = {"action": "member_remove", "member": "n1", "old_folder": "second"}
    assert unsigned == [{"revision": 6, "time": None, "by": None, **removal}]


def test_an_entry_that_replaces_a_written_one_gets_its_line():
    """That happens if the other nodes' folders were put back to an earlier state."""
    first = Applier()
    first.apply(c.Put("kept", b"1"))
    first.apply(c.Put("erased", b"1"))
    log = RaftLog(None, [Entry(1, index, kind=EntryKind.NO_OP) for index in (1, 2)])
    second = Applier(first.files.kill(), log)
    assert second.apply(c.Put("kept", b"1")) == []
    log.truncate_from(2)
    assert [line["key"] for line in second.apply(c.Put("new", b"1"))] == ["new"]


@pytest.mark.parametrize(
    ("written", "of_snapshot", "first_missing"),
    [
        ([(3, 50)], [(3, 50)], 6),
        ([(3, 50)], [(3, 50), (7, 90)], 6),
        ([], [(4, 90)], 4),
        ([(3, 90)], [(3, 50)], 3),
        ([(2, 50)], [(4, 40)], 2),
        ([(2, 50)], [(index, 50 * index) for index in range(6, 6 + MAX_TERM_JUMPS)], 6),
    ],
    ids=["same history", "later restart", "put back", "with slow clocks", "to another point", "forgotten jump"],
)
def test_the_gap_of_a_snapshot_includes_the_revisions_of_an_erased_history(written, of_snapshot, first_missing):
    log = RaftLog(None, ())
    log.term_jumps.extend(written)
    applier = Applier(log=log)
    for number in range(5):
        applier.apply(c.Put("k", b"%d" % number))
    log.term_jumps.clear()
    log.term_jumps.extend(of_snapshot)
    received = Store()
    for index in range(1, 21):
        apply_entry(received, Entry(1, index, kind=EntryKind.NO_OP))
    applier.change_log.follow(received, 1, Configuration())
    applier.audit.write_queued()
    gap = lines_in(applier.files)[-1]
    assert (gap["action"], gap["from"], gap["to"]) == ("gap", first_missing, 20)


def test_the_ordinary_log_has_neither_keys_nor_notes():
    applier = Applier()
    with capturedLogs() as logged:
        applier.apply(c.Put("a/k", b"1"))
        applier.apply(c.DeletePrefix("a/"), note="private")
    expected = f'delete_prefix {{"prefix":"a/","count":1}} by ann, at revision 2 ({TIME})'
    assert list(map(formatEvent, logged)) == [expected]


def test_the_revision_of_the_newest_line_is_known_also_after_a_restart():
    commands = [c.Put("k", b"1"), c.Put("k", b"1"), TOKEN, LEASE, c.Delete("k"), LOCK]
    expected = [1, 1, 3, 3, 5, 5]
    first = Applier()
    assert [(first.apply(command), first.audit.line_revision)[1] for command in commands] == expected
    log = RaftLog(None, [Entry(1, index, kind=EntryKind.NO_OP) for index in range(1, 7)])
    second = Applier(first.files.kill(), log)
    for command, at_least in zip(commands, expected, strict=True):
        assert second.apply(command) == []
        assert at_least <= second.audit.line_revision <= second.store.revision
    assert second.audit.line_revision == 5
