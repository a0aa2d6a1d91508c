import pytest
from twisted.logger import eventAsText, globalLogPublisher

from minicloud.node.errors import NotLeader, ProposalUnresolved, StoreFull
from tests.sim.stage import ELECTION_S
from tests.unit.consul.client import UNKNOWN, document, error, has_response, operation

TOKEN = "s3cret+/="


def test_the_token_may_be_in_three_places(make_client):
    consul = make_client(auth_token=TOKEN, auth_reads=True)
    assert consul.put("kv/a", headers={"X-Consul-Token": TOKEN, "Authorization": "Basic eDp5"})
    assert consul.put("kv/b", headers={"Authorization": f"Bearer {TOKEN}"})
    assert consul.put("kv/c?token=s3cret%2B%2F%3D&flags=3", headers={"X-Consul-Token": "wrong"})
    assert document(consul.get(f"kv/c?token={TOKEN}"))[0]["Flags"] == 3
    assert consul.world.ask("GET", "/kv/a", {"X-Consul-Token": TOKEN}).code == 401


def test_every_route_but_the_status_needs_the_token(make_client):
    consul = make_client(auth_token=TOKEN, auth_reads=True)
    routes = consul.world.servers[consul.world.id_of("follower")].application.dialect.routes.routes
    for route in routes:
        path = route.template.removeprefix("/v1/").replace("{id}", UNKNOWN)
        for method in {method.decode() for method in route.endpoints} - {"HEAD"}:
            if path.startswith("status/"):
                assert consul.ask(method, path).code == 200
                continue
            for query, text in (("", "Permission denied"), ("?token=wrong%0A", "ACL not found")):
                code, said = error(consul.ask(method, path + query))
                assert (code, said.startswith(text)) == (403, True), (method, path)


def test_a_token_in_the_query_is_in_no_url_and_no_log(make_client, monkeypatch):
    consul, events, urls = make_client(auth_token=TOKEN), [], []
    sender = consul.world.servers[consul.world.id_of("follower")].application.sender
    fetch = sender.fetch

    def fail_once(method, url, *rest, **named):
        urls.append(url)
        return fetch(method, url if len(urls) > 1 else f"bad {url}", *rest, **named)

    monkeypatch.setattr(sender, "fetch", fail_once)
    globalLogPublisher.addObserver(events.append)
    try:
        assert consul.put(f"kv/a?%74oken={TOKEN}&token={TOKEN}")
    finally:
        globalLogPublisher.removeObserver(events.append)
    log = "".join(map(eventAsText, events))
    assert (len(urls), "Forwarding" in log, "s3cret" in log + "".join(urls)) == (2, True, False)


def test_the_checks_of_all_routes_apply_and_speak_plain_text(make_client, monkeypatch):
    consul = make_client(max_value_bytes=4)
    assert error(consul.get("kv/a", headers={"Host": "evil.example"}))[0] == 421
    assert error(consul.ask("PUT", "kv/a", headers={"Origin": "http://evil.example"}))[0] == 403
    chunked = consul.ask("PUT", "kv/a", b"5\r\n12345\r\n0\r\n\r\n", {"Transfer-Encoding": "chunked"})
    in_transaction = consul.ask("PUT", "txn", [operation("set", "a", b"12345")])
    for response in (consul.ask("PUT", "kv/a", b"12345"), chunked, in_transaction):
        code, said = error(response)
        assert (code, "is too large" in said) == (413, True)
    monkeypatch.setattr(
        consul.world.node(), "submit", lambda command, timeout_s, done, attribution: done(StoreFull(9, 8, "node1"))
    )
    assert error(consul.ask("PUT", "kv/a"))[0] == 507


def test_a_write_with_an_unknown_outcome_is_not_repeated(consul, monkeypatch):
    submitted = []

    def submit(command, timeout_s, done, attribution):
        submitted.append(command)
        done(ProposalUnresolved())

    monkeypatch.setattr(consul.world.node(), "submit", submit)
    assert [error(consul.ask("PUT", "kv/a", node=role))[0] for role in ("leader", "follower")] == [500, 500]
    assert len(submitted) == 2


def test_a_write_outlasts_a_leader_that_steps_down_or_stops(consul, monkeypatch):
    leader = consul.world.node()
    for target, name, value in (
        (consul.world.servers[leader.node_id], "is_stopping", True),
        (leader, "submit", lambda command, timeout_s, done, attribution: done(NotLeader(None))),
    ):
        monkeypatch.setattr(target, name, value)
        waiting = consul.send("PUT", f"kv/{name}")
        for _ in range(10):
            consul.world.pump()
        assert not has_response(waiting)
        monkeypatch.undo()
        assert document(waiting.response()) is True


def test_a_renewal_is_served_at_the_connection_limit(make_client):
    consul = make_client(max_connections=4)
    session = consul.session()
    others = [consul.send("GET", "status/leader", node="leader") for _ in range(4)]
    assert all(map(has_response, others))
    code, said = error(consul.ask("PUT", "kv/a", node="leader"))
    assert (code, "connection limit" in said) == (500, True)
    assert consul.put(f"session/renew/{session}", node="leader")[0]["ID"] == session


@pytest.mark.thorough
def test_without_a_leader_a_write_waits_and_then_gets_the_status_that_clients_retry(consul):
    consul.world.lose_leader()
    assert document(consul.get("status/leader")) == ""
    waiting = consul.send("PUT", "kv/a")
    consul.world.pass_time(6)
    assert not has_response(waiting)
    consul.world.cluster.until(lambda: has_response(waiting), ELECTION_S)
    code, said = error(waiting.response())
    assert (code, said.startswith("No cluster leader")) == (500, True)


def test_the_status_and_the_agent(consul):
    assert document(consul.get("status/leader")) == consul.world.member().raft_addr
    assert len(document(consul.get("status/peers"))) == 3
    agent = document(consul.get("agent/self"))
    assert (agent["Config"]["NodeName"], agent["Config"]["Version"]) == (consul.world.id_of("follower"), "1.7.3")
    assert agent["Stats"]["consul"]["leader_addr"] == consul.world.member().raft_addr


def test_the_member_has_the_versions_that_java_clients_require(consul):
    member = document(consul.get("agent/self"))["Member"]
    for kind in ("Protocol", "Delegate"):
        assert 0 < member[f"{kind}Min"] <= member[f"{kind}Cur"] <= member[f"{kind}Max"]


def test_metrics_have_no_text_of_the_client(consul):
    consul.put("kv/secret", node="leader")
    for path in ("kv/secret", "kv/secret?keys", "kv/secret?keys&index=1", f"session/info/{UNKNOWN}", "secret"):
        consul.get(path)
    counts = consul.world.counts
    assert {route for _, route, *_ in counts.requests} == {
        "/v1/kv/{key}",
        "/v1/kv/{key}?recurse",
        "/v1/kv/{key}?wait",
        "/v1/session/info/{id}",
        "unmatched",
    }
    assert (counts.operations.puts, counts.operations.gets) == (1, 1)


def test_the_native_description_has_none_of_these_routes(consul):
    assert b"/v1/" not in consul.world.ask("GET", "/openapi.json").body


@pytest.mark.parametrize(
    ("path", "body", "reason"),
    [
        ("session/create", {"TTL": 15}, "expected text, got a whole number - at `$.TTL`"),
        ("session/create", {"checks": [True]}, "expected text, got true or false - at `$.checks[0]`"),
        ("session/create", [], "expected an object, got an array - at `$`"),
        ("session/create", b"{TTL:15s}", "If the shell has dropped the double quotes"),
        ("txn", b"[{KV:{Verb:get,Key:a}}]", "If the shell has dropped the double quotes"),
        ("session/create", b'{"Name":"\xe4"}', "expected text in UTF-8;"),
        ("txn", b"", "the body is empty; expected a list of operations"),
        ("txn", [{}, operation("cas", "a", Index="5")], "expected a whole number, got text - at `$[1].KV.Index`"),
        ("txn", [operation("cas", "a", ModifyIndex=5)], "unknown field `ModifyIndex` - at `$[0].KV`"),
        ("txn", [{"Verb": "get"}], "unknown field `Verb` - at `$[0]`"),
        ("txn", [{"KV": []}], "expected an object, got an array - at `$[0].KV`"),
    ],
)
def test_a_fault_in_a_body_is_named_in_plain_words_and_as_the_client_wrote_it(consul, path, body, reason):
    code, said = error(consul.ask("PUT", path, body))
    assert (code, said.startswith("Request decode failed: "), reason in said) == (400, True, True), said


@pytest.mark.parametrize("header", ["X-Consul-Namespace", "X-Consul-Partition"])
def test_a_namespace_or_partition_in_a_header_is_refused_like_one_in_the_query(consul, header):
    assert consul.put("kv/a", b"ours", headers={header: "default"})
    for method in ("PUT", "GET", "DELETE"):
        code, said = error(consul.ask(method, "kv/a", headers={header: "team"}))
        assert (code, "no namespaces" in said, consul.world.value("a")) == (400, True, b"ours")


@pytest.mark.parametrize(
    ("path", "meant"),
    [
        ("kv?keys", "/v1/kv/{key}"),
        ("session/destroy", "/v1/session/destroy/{id}"),
        ("session/create/", "/v1/session/create"),
        ("txn/", "/v1/txn"),
    ],
)
def test_a_path_with_a_wrong_last_slash_is_told_its_route(consul, path, meant):
    assert error(consul.ask("PUT", path)) == (404, f"Nothing is served here. Did you mean {meant}?")


@pytest.mark.parametrize("header", ["If-Match", "If-None-Match", "If-Unmodified-Since"])
def test_a_conditional_header_is_refused_with_the_parameter_to_use(consul, header):
    code, said = error(consul.ask("PUT", "kv/a", b"1", {header: "*"}))
    assert (code, "?cas=" in said, consul.world.value("a")) == (400, True, None)
