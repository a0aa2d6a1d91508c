"""Behind a proxy: an address with a path, keys that it changes, and its own errors."""

import pytest

from minicloud.client import ErrorResponse, InvalidResponse, NotFound, OutcomeUnknown
from minicloud.client.requests import ClientRequest, key_path
from minicloud.client.transports.http1 import encode_request
from tests.support.scripted_servers import PUT_DONE, Network, document, found, problem, raw

PROXY = "proxy:80"
UNDER_PATH = "http://proxy/minicloud/"
DONE = document(PUT_DONE)
GONE = raw(404, b"404 page not found")


# An address with a path


def test_each_request_goes_under_the_path(network: Network) -> None:
    network.serve(PROXY, DONE, found(b"v", 12))
    client = network.client(UNDER_PATH)
    network.result(client.put("app/db", b"v"))
    network.result(client.get("app/db"))
    assert network.requests() == ["PUT proxy:80/minicloud/kv/app/db", "GET proxy:80/minicloud/kv/app/db"]


def test_the_clients_own_connections_put_the_path_into_the_target_and_not_into_the_host() -> None:
    encoded = encode_request("https://proxy:443/a/b", ClientRequest("GET", "/kv?count"), "")
    assert encoded.startswith(b"GET /a/b/kv?count HTTP/1.1\r\nHost: proxy\r\n")


def test_a_redirect_to_a_node_behind_the_proxy_is_replaced_by_forwarding(network: Network) -> None:
    network.serve(PROXY, raw(307, location="http://inside:9001/kv/k"), DONE)
    network.result(network.client(UNDER_PATH).put("k", b"v"))
    assert network.seen[1].uri.startswith("/minicloud/kv/k?forward&")
    assert set(network.dialled) == {PROXY}


def test_a_redirect_that_the_proxy_has_rewritten_leads_to_that_server(network: Network) -> None:
    network.serve(PROXY, raw(307, location="http://proxy/node2/kv/k"), DONE)
    network.result(network.client("proxy/node", "proxy/node2").put("k", b"v"))
    assert network.requests() == ["PUT proxy:80/node/kv/k", "PUT proxy:80/node2/kv/k"]


def test_a_path_that_no_proxy_removes_is_not_blamed_on_the_version(network: Network, cluster) -> None:
    with pytest.raises(ErrorResponse, match="a proxy must remove /minicloud"):
        network.result(network.client(f"{cluster.members[0].http_addr}/minicloud").get("k"))


def test_a_path_that_is_a_route_of_the_node_writes_no_other_key(network: Network, cluster) -> None:
    with pytest.raises(ErrorResponse, match="changed the key 'k' to 'kv/k'"):
        network.result(network.client(f"{cluster.members[0].http_addr}/kv").put("k", b"v"))
    assert cluster.records == {}


CALLS = {
    "head": lambda kv: kv.head("k"),
    "get": lambda kv: kv.get("k", default=None),
    "delete": lambda kv: kv.delete("k"),
    "page": lambda kv: kv.page(),
    "tokens": lambda kv: kv.tokens(),
    "revoke_token": lambda kv: kv.revoke_token("shop"),
    "lease_info": lambda kv: kv.lease_info(7),
    "renew_lease": lambda kv: kv.renew_lease(7),
    "revoke_lease": lambda kv: kv.revoke_lease(7),
    "remove_history_rule": lambda kv: kv.remove_history_rule("", all=True),
    "top": lambda kv: kv.top(),
    "members": lambda kv: kv.members(),
    "remove": lambda kv: kv.remove("node3"),
}


@pytest.mark.thorough(but_first=4)
@pytest.mark.parametrize("call", CALLS)
@pytest.mark.parametrize("path", ["/dashboard", "/kv", "/kv/app", "/locks", "/tokens", "/leases", "/history"])
def test_a_wrong_path_is_named_and_changes_nothing(network: Network, cluster, path: str, call: str) -> None:
    network.result(network.client(cluster.members[0].http_addr).put("tokens/shop", b"v"))
    for member in cluster.members[:2]:
        with pytest.raises(ErrorResponse, match=f"a proxy must remove {path}|DELETE /locks/.* takes no") as caught:
            network.result(CALLS[call](network.client(member.http_addr + path)))
        assert not isinstance(caught.value, NotFound)
    assert list(cluster.records) == ["tokens/shop"]


@pytest.mark.parametrize("call", CALLS)
@pytest.mark.parametrize(
    "response",
    [raw(200, b"<html>"), GONE, raw(404, b'{"title": "Not Found"}', content_type="application/problem+json")],
    ids=["a page for every path", "404", "a gateway's problem"],
)
def test_another_application_gives_no_answer(network: Network, response, call: str) -> None:
    network.serve(PROXY, always=response)
    with pytest.raises((InvalidResponse, OutcomeUnknown)):
        network.result(CALLS[call](network.client(UNDER_PATH)))


def test_a_key_is_not_missing_because_the_proxy_adds_a_path(network: Network) -> None:
    network.serve(PROXY, always=problem(404, "unknown_path"))
    with pytest.raises(ErrorResponse) as caught:
        network.result(network.client(PROXY).head("k"))
    assert not isinstance(caught.value, NotFound)


def test_only_the_first_missing_key_costs_a_second_request(network: Network) -> None:
    network.serve(PROXY, always=problem(404, "key_not_found"))
    client = network.client(UNDER_PATH)
    for key in "ab":
        with pytest.raises(NotFound):
            network.result(client.head(key))
    assert [seen.method for seen in network.seen] == ["HEAD", "GET", "HEAD"]


def test_a_token_is_not_revoked_because_an_older_node_has_deleted_a_key(network: Network) -> None:
    network.serve(PROXY, document({"key": "tokens/shop", "revision": 3, "deleted": False}))
    with pytest.raises(InvalidResponse, match="no revoked token"):
        network.result(network.client(f"{PROXY}/kv").revoke_token("shop"))


# A key that changes on its way


@pytest.mark.parametrize(
    "call",
    [
        lambda kv, key: kv.put(key, b"new"),
        lambda kv, key: kv.delete(key),
        lambda kv, key: kv.add(key),
        lambda kv, key: kv.get(key),
        lambda kv, key: kv.history_page(key),
    ],
    ids=["put", "delete", "add", "get", "history"],
)
@pytest.mark.parametrize("key", ["/app/host", "app//host", "app/./host", "app/host/"])
def test_a_node_refuses_a_key_that_has_changed(network: Network, cluster, key: str, call) -> None:
    client = network.client(cluster.members[0].http_addr)
    revision = network.result(client.put("app/host", b"1")).revision
    node = network.servers[cluster.members[0].http_addr].application
    begin = node.begin

    def merge_slashes(request):
        request.target = request.target.replace(key_path(key, "").encode(), b"app/host")
        return begin(request)

    node.begin = merge_slashes
    with pytest.raises(ErrorResponse, match=f"A proxy has changed the key '{key}' to 'app/host'") as caught:
        network.result(call(client, key))
    assert caught.value.problem.code == "key_changed"
    assert network.result(client.head("app/host")) == revision


@pytest.mark.parametrize("key", ["../../wiki/page", "a/../../../minicloud2", "../../../.."])
def test_the_token_is_not_sent_with_a_key_that_would_lead_out_of_the_path(network: Network, key: str) -> None:
    network.serve(PROXY, always=DONE)
    with pytest.raises(ErrorResponse, match="lead out of /minicloud") as caught:
        network.result(network.client(UNDER_PATH).put(key, b"v"))
    assert caught.value.problem.code == "key_changed"
    assert network.seen == []


@pytest.mark.parametrize(("server", "key"), [(UNDER_PATH, "a/../b"), (UNDER_PATH, "../b"), (PROXY, "../../b")])
def test_other_keys_with_dots_are_sent(network: Network, server: str, key: str) -> None:
    network.serve(PROXY, DONE)
    assert network.result(network.client(server).put(key, b"v")).revision == 12


@pytest.mark.parametrize("server", [PROXY, UNDER_PATH])
@pytest.mark.parametrize(
    ("key", "refusal"), [("..", problem(405, "method_not_allowed")), ("../a", problem(404, "unknown_path"))]
)
def test_a_key_that_has_led_to_another_route_is_blamed_on_the_proxy(network, server: str, key: str, refusal) -> None:
    network.serve(PROXY, refusal)
    with pytest.raises(ErrorResponse, match="A proxy has resolved the dots") as caught:
        network.result(network.client(server).put(key, b"v"))
    assert caught.value.problem.code == "key_changed"


def test_a_key_may_arrive_in_another_encoding(network: Network, cluster) -> None:
    request = ClientRequest("PUT", "/kv/a/b", (("Minicloud-Key", "%61%2fb"),), b"v")
    assert network.result(network.client(cluster.members[0].http_addr)._send(request)).status == 200


def test_a_write_that_an_older_node_has_applied_to_another_key_is_an_error(network: Network) -> None:
    network.serve(PROXY, raw(200, b'{"key": "app/host", "revision": 3}', minicloud_node="node1"))
    with pytest.raises(InvalidResponse, match="changed the key '/app/host' to 'app/host'"):
        network.result(network.client(PROXY).put("/app/host", b"v"))


# The proxy's own errors


def test_a_404_fails_at_once_while_no_node_was_reached(network: Network) -> None:
    network.serve(PROXY, GONE)
    with pytest.raises(InvalidResponse, match="404"):
        network.result(network.client(PROXY).get("k", default=None), within_s=0.1)


def test_a_later_404_is_waited_out(network: Network) -> None:
    network.serve(PROXY, DONE, GONE, GONE, found(b"v", 12), GONE, DONE)
    client = network.client(PROXY)
    network.result(client.put("k", b"v"))
    assert network.result(client.get("k")).value == b"v"
    assert network.result(client.put("k", b"v")).revision == 12


def test_a_plain_404_of_a_node_is_final(network: Network) -> None:
    network.serve(PROXY, DONE, raw(404, minicloud_node="node1"))
    client = network.client(PROXY)
    network.result(client.put("k", b"v"))
    assert network.result(client._send(ClientRequest("GET", "/v1/kv/k"))).status == 404


def test_a_404_may_hide_that_a_write_was_applied(network: Network) -> None:
    network.serve(PROXY, DONE, always=GONE)
    client = network.client(PROXY, timeout_s=1)
    network.result(client.put("k", b"v"))
    with pytest.raises(OutcomeUnknown):
        network.result(client.put("k", b"v"))


def test_a_running_watch_outlasts_any_number_of_404s(network: Network) -> None:
    def event(revision: int):
        text = f'id: {revision}\nevent: put\ndata: {{"key": "k", "value": "v", "revision": {revision}}}\n\n'
        return raw(200, text.encode(), content_type="text/event-stream")

    network.serve(PROXY, event(7), *[GONE] * 12, event(8))
    events = network.client(PROXY, timeout_s=1).watch("k")
    assert [network.result(anext(events)).revision for _ in range(2)] == [7, 8]
    network.result(events.aclose())


def test_a_refused_encoded_slash_is_named_at_once(network: Network) -> None:
    network.serve(PROXY, DONE, GONE)
    client = network.client(PROXY)
    network.result(client.put("k", b"v"))
    with pytest.raises(InvalidResponse, match="needs %2F"):
        network.result(client.put("/app/host", b"v"), within_s=0.1)


def test_a_body_that_is_too_large_for_the_proxy_names_its_setting(network: Network) -> None:
    network.serve(PROXY, raw(413, b"<html>"))
    with pytest.raises(ErrorResponse, match="client_max_body_size"):
        network.result(network.client(PROXY).put("k", b"v"))
