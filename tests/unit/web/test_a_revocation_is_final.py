"""A token that is gone changes nothing and learns nothing new, however far a node's store lags.

The tests of all routes use the cases of ``guarded_routes``. ``test_rights`` fails if a route has none.
"""

from base64 import b64encode

import pytest

from minicloud.kv.commands import (
    Abandon,
    CreateToken,
    EditToken,
    Expire,
    IdempotentRequest,
    Leave,
    Put,
    PutMany,
    RecordUses,
    RevokeToken,
    RotateToken,
    Stamped,
)
from minicloud.node.quotas.priority import unwrapped
from minicloud.raft.entries import EntryKind
from minicloud.raft.messages import AppendEntries, AppendReply, Heartbeat
from tests.sim.stage import ELECTION_S, Traffic, isolate, settle
from tests.support.memory_http import HEAD_END, parse_response
from tests.support.world import hold_entries
from tests.unit.web.credentials import BEARER, JSON, new_token
from tests.unit.web.guarded_routes import CASES, DECLARED, GUARDED, GuardedCluster, RightsCase

NEW_VALUE = b"new-password"
LATER_WRITE = PutMany((("app/k", NEW_VALUE, 0), ("app/later", NEW_VALUE, 0)))
LEAKS = (b"app/later", NEW_VALUE, b64encode(NEW_VALUE))

PROBES = [
    ("POST /apply", RightsCase("read", "/apply?prefix=@&merge", b'{"values":{"k":"%b"}}' % NEW_VALUE, JSON)),
    ("POST /copy", RightsCase("read", "/copy?source=@k&target=@later&dry_run")),
    ("DELETE /v1/kv/{key}", RightsCase("read", "/v1/kv/@/later")),
]
"""Requests that propose nothing, but whose status depends on the later write."""

REQUESTS = [(route, case) for route in GUARDED for case in CASES[route] if case.right not in ("admin", "backup")]

REMOVALS = {
    "revoked": lambda token: [RevokeToken(token.name)],
    "revoked by a client": lambda token: [IdempotentRequest("once", bytes(16), RevokeToken(token.name))],
    "expired": lambda token: [Expire(tokens=((token.name, token.ttl_revision),))],
    "name reused": lambda token: [RevokeToken(token.name), CreateToken(token.name, bytes(32))],
    "rotated": lambda token: [RotateToken(token.name, bytes(32))],
    "its grace has ended": lambda token: [Expire(secrets=((token.name, token.digest),))],
}

EDITS = {
    "other prefixes": EditToken("writer", prefixes=("elsewhere/",)),
    "read-only": EditToken("writer", read_only=True, prefixes=("elsewhere/",)),
}


class Scene(GuardedCluster):
    """A cluster in which the token ``writer`` is about to be removed."""

    def __init__(self, *, is_admin=False):
        super().__init__()
        if is_admin:
            self.world.apply(RevokeToken("writer"))
            self.writer = new_token(self.world, "writer", admin=True)
            settle(self.world.cluster)
        self.leases["app/"] = self.leases["zoo/"]  # a lease of ``writer``
        self.token = self.world.node().store.tokens.get("writer")
        self.traffic = Traffic(self.world.cluster)

    def prepare_removal(self, removal):
        if removal == "its grace has ended":
            self.world.apply(RotateToken("writer", bytes(32), grace_ms=10**9, deadline_ms=2**50))
        return REMOVALS[removal](self.token)

    def hold_commits(self):
        self.traffic.hold(AppendReply)

    def commit_together(self):
        """End ``hold_commits``, so that the leader applies its whole log before it responds."""
        newest_reply = self.traffic.messages(AppendReply)[-1]
        self.traffic.release()
        self.traffic.deliver(newest_reply)
        assert self.world.node()._driver.raft.commit_index == self.state

    def submit(self, *commands, node="leader"):
        for command in commands:
            self.world.node(node).submit(command, 10.0, lambda _outcome: None)

    def run_briefly(self):
        for _ in range(30):
            self.world.pump()

    def start(self, method, target, headers=None, body=None, node="leader"):
        connection = self.world.connect(node)
        connection.request(method, target, self.writer | (headers or {}), body)
        return connection

    def start_all(self, requests, node):
        started = []
        for route, case in requests:
            target, headers, body = self.fill_in(case, "app/", {})
            if is_write(route, case) and b"idempotency-key" in DECLARED[route].header_names:
                # With a key, even an undo that finds nothing to change proposes a command.
                headers["Idempotency-Key"] = str(self.sent)
            started.append((route, case, self.start(route.split()[0], target, headers, body, node)))
        self.run_briefly()
        return started

    def response_on(self, connection):
        self.world.wait_for(lambda: HEAD_END in connection.transport.value(), "a response")
        return parse_response(connection.transport.value())

    def commands_after(self, index, node):
        log = self.world.node(node)._driver.raft.log
        logged = [entry.data for entry in log.between(index + 1, log.last_index) if entry.kind is EntryKind.COMMAND]
        return [each.command if isinstance(each, Stamped) else each for each in logged]


@pytest.fixture
def scene():
    return Scene()


def is_write(route, case):
    return not route.startswith("GET") and case.right in ("write", "own", "new")


def assert_refused(response, case):
    assert response.code == (403 if case.target.startswith("/v1/") else 401), (case, response)
    assert b"was revoked, or has expired" in response.body, (case, response)


def assert_nothing_shown(connection, case):
    assert not [leak for leak in LEAKS if leak in connection.transport.value()], case


def is_housekeeping(command):
    """Return whether the leader has proposed this itself, such as to drop a ticket that it has made."""
    return isinstance(command, Expire | RecordUses) or (isinstance(command, Leave) and len(command.tickets[0]) == 32)


def in_the_same_drain(scene, removal):
    scene.hold_commits()
    scene.submit(*removal)
    return "leader"


def in_the_log(scene, removal):
    in_the_same_drain(scene, removal)
    scene.run_briefly()
    return "leader"


def in_the_previous_term(scene, removal):
    """Let the leader commit the removal, and lose that leader before it announces the commit."""
    world = scene.world
    scene.traffic.hold(Heartbeat, source=world.id_of("leader"))
    scene.traffic.hold(AppendEntries, where=lambda sent: not sent.message.entries, source=world.id_of("leader"))
    world.apply(*removal)
    isolate(world.cluster, world.id_of("leader"))
    scene.hold_commits()
    successors = [world.node("follower"), world.node("other")]
    world.cluster.until(lambda: any(each._driver.raft.lead for each in successors), ELECTION_S)
    return next(each.node_id for each in successors if each._driver.raft.lead)


@pytest.mark.thorough(but_first=1)
@pytest.mark.parametrize("removal", REMOVALS)
@pytest.mark.parametrize("place", [in_the_log, in_the_same_drain, in_the_previous_term])
def test_no_route_writes_behind_a_removal_that_the_leader_has_not_applied(scene, place, removal):
    commands = scene.prepare_removal(removal)
    last_index = scene.state
    leader = place(scene, commands)
    scene.submit(LATER_WRITE, node=leader)
    started = scene.start_all(REQUESTS, leader)
    assert scene.world.node(leader).store.tokens.find(scene.token.digest) is not None
    scene.traffic.release()
    for route, case, connection in started:
        response = scene.response_on(connection)
        if is_write(route, case):
            assert_refused(response, case)
    scene.run_briefly()
    for _route, case, connection in started:
        assert_nothing_shown(connection, case)
    appended = scene.commands_after(last_index, leader)
    assert [each for each in appended if each not in commands and not is_housekeeping(each)] == [LATER_WRITE]


@pytest.mark.thorough(but_first=1)
@pytest.mark.parametrize("removal", ["revoked", "expired", "rotated"])
@pytest.mark.parametrize("place", [in_the_log, in_the_previous_term])
def test_no_route_of_an_administrator_changes_anything_behind_her_removal(place, removal):
    scene = Scene(is_admin=True)
    commands = scene.prepare_removal(removal)
    members = scene.world.node()._driver.raft.configuration
    last_index = scene.state
    leader = place(scene, commands)
    term = scene.world.node(leader).term
    # These have no log entry, so they may still come before a removal that is not committed.
    unlogged = ("POST /raft/transfer", "POST /cluster/dismiss") if place is in_the_log else ()
    routes = [route for route in GUARDED if not route.startswith("GET") and route not in unlogged]
    changes = [(route, case) for route in routes for case in CASES[route] if case.right == "admin"]
    started = scene.start_all(changes, leader)
    scene.traffic.release()
    for _route, case, connection in started:
        assert_refused(scene.response_on(connection), case)
    scene.run_briefly()
    appended = scene.commands_after(last_index, leader)
    assert [each for each in appended if not isinstance(each, RecordUses | Abandon)] == commands
    assert (scene.world.node(leader)._driver.raft.configuration, scene.world.node(leader).term) == (members, term)


@pytest.mark.thorough(but_first=1)
@pytest.mark.parametrize("removal", REMOVALS)
def test_no_route_of_a_lagging_follower_shows_a_later_write(scene, removal):
    commands = scene.prepare_removal(removal)
    lag = hold_entries(scene.world)
    scene.world.apply(*commands, LATER_WRITE)
    started = scene.start_all(REQUESTS + PROBES, "follower")
    waiting = [(case, connection) for _route, case, connection in started if not connection.transport.value()]
    assert any("dry_run" in case.target for case, _connection in waiting)
    lag.end()
    for case, connection in waiting:
        assert_refused(scene.response_on(connection), case)
    scene.run_briefly()
    for _route, case, connection in started:
        assert_nothing_shown(connection, case)


@pytest.mark.thorough(but_first=1)
@pytest.mark.parametrize("edit", EDITS)
@pytest.mark.parametrize("place", [in_the_log, in_the_same_drain, in_the_previous_term])
def test_no_route_uses_a_right_behind_an_edit_that_the_leader_has_not_applied(scene, place, edit):
    last_index = scene.state
    leader = place(scene, [EDITS[edit]])
    scene.submit(LATER_WRITE, node=leader)
    started = scene.start_all([(route, case) for route, case in REQUESTS if case.right in ("read", "write")], leader)
    scene.traffic.release()
    for route, case, connection in started:
        response = scene.response_on(connection)
        changes_nothing = route == "POST /undo" and response.code == 200 and not response.json["revisions"]
        assert response.code == 403 or changes_nothing or not is_write(route, case), (case, response)
    scene.run_briefly()
    for _route, case, connection in started:
        assert_nothing_shown(connection, case)
    appended = [
        each for each in scene.commands_after(last_index, leader) if getattr(unwrapped(each), "edits", None) != ()
    ]
    assert [each for each in appended if not is_housekeeping(each)] == [EDITS[edit], LATER_WRITE]


@pytest.mark.thorough(but_first=1)
@pytest.mark.parametrize("edit", EDITS)
def test_no_route_of_a_lagging_follower_shows_a_write_behind_an_edit(scene, edit):
    lag = hold_entries(scene.world)
    scene.world.apply(EDITS[edit], LATER_WRITE, Put("app/later", NEW_VALUE, lease=scene.leases["app/"]))
    later = RightsCase("read", f"/undo?revision={scene.world.revision() - 1}&dry_run&partial")
    started = scene.start_all([*REQUESTS, *PROBES, ("POST /undo", later)], "follower")
    waiting = [(case, connection) for _route, case, connection in started if not connection.transport.value()]
    lag.end()
    for case, connection in waiting:
        response = scene.response_on(connection)
        assert response.code == 403 or case.right not in ("read", "write"), (case, response)
    scene.run_briefly()
    for _route, case, connection in started:
        assert_nothing_shown(connection, case)


@pytest.mark.thorough
def test_a_body_that_is_built_after_the_revocation_is_not_sent(scene, monkeypatch):
    builds = []
    monkeypatch.setattr(scene.world.servers[scene.world.id_of("leader")].turns, "do_costly", builds.append)
    listing = scene.start("GET", "/kv?prefix=app/&stale")
    scene.world.apply(RevokeToken("writer"), LATER_WRITE)
    (build,) = builds
    build()
    assert listing.response().problem == "unauthorized"


def test_an_undo_that_plans_again_after_the_revocation_names_no_later_key(scene):
    at = scene.world.revision()
    scene.world.apply(Put("app/k", b"to be undone"))
    scene.hold_commits()
    scene.submit(Put("app/k", b"newer"))  # The undo's first plan conflicts with this write.
    undo = scene.start("POST", f"/undo?prefix=app/&at={at}&partial")
    scene.run_briefly()
    scene.submit(RevokeToken("writer"), Put("app/later", NEW_VALUE, ttl_ms=60_000))
    scene.run_briefly()
    scene.commit_together()
    assert undo.response().code == 401
    assert_nothing_shown(undo, "the undo")


@pytest.mark.thorough
def test_a_refused_release_leaves_the_ticket_usable(scene):
    single_use = BEARER | {"Minicloud-Ticket": "single-use"}
    in_the_log(scene, [RevokeToken("writer")])
    release = scene.start("DELETE", "/locks/app/lock?ticket=t")
    scene.traffic.release()
    assert release.response().code == 401
    assert scene.world.ask("POST", "/locks/app/lock?ttl=1h&ticket=t", single_use).code == 200


@pytest.mark.parametrize("node", ["leader", "follower"])
def test_a_write_just_ahead_of_the_revocation_gets_its_outcome(scene, node):
    assert scene.world.ask("POST", "/locks/app/taken?ttl=1h", BEARER).code == 200
    scene.hold_commits()
    waiting = scene.start("POST", "/locks/app/taken?ttl=1h", node=node)
    writes = {
        "app/a": scene.start("POST", "/locks/app/a?ttl=1h&ticket=t", node=node),
        "app/b": scene.start("POST", "/locks/app/b?ttl=1h", node=node),
        "app/c": scene.start("PUT", "/kv/app/c", body=b"x", node=node),
        "app/d": scene.start("POST", "/copy?source=app/k&target=app/d", node=node),
        "app/e": scene.start("PUT", "/v1/txn", body=b'[{"KV":{"Verb":"set","Key":"app/e"}}]', node=node),
    }
    scene.run_briefly()
    scene.submit(RevokeToken("writer"))
    scene.run_briefly()
    scene.commit_together()
    settle(scene.world.cluster)  # A follower learns of the revocation before it gets the responses.
    assert {key: write.response().code for key, write in writes.items()} == dict.fromkeys(writes, 200)
    assert waiting.response().problem == "unauthorized"
    assert None not in map(scene.world.value, writes)


@pytest.mark.thorough
@pytest.mark.parametrize("place", [in_the_log, in_the_same_drain, in_the_previous_term])
def test_an_entry_that_removes_nothing_only_delays_the_writes_of_that_token(scene, place):
    leader = place(scene, [Expire(tokens=(("writer", scene.token.ttl_revision - 1),))])
    last_index = scene.world.node(leader)._driver.raft.log.last_index
    writes = [scene.start("PUT", "/kv/app/k", body=value, node=leader) for value in (b"first", b"second")]
    writes.append(scene.start("PUT", "/kv/app/other", scene.app, b"x", leader))
    scene.run_briefly()
    assert [each.key for each in scene.commands_after(last_index, leader) if isinstance(each, Put)] == ["app/other"]
    scene.traffic.release()
    assert [write.response().code for write in writes] == [200, 200, 200]
    assert scene.world.value("app/k", leader) == b"second"


@pytest.mark.thorough
def test_a_write_that_waits_for_a_revocation_times_out_without_a_401(scene):
    in_the_log(scene, [RevokeToken("writer")])
    response = scene.start("PUT", "/kv/app/k?timeout=100ms", body=b"x").response()
    assert (response.code, response.json["retryable"]) == (503, True)
