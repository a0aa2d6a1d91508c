"""Requests are sent unchanged and without cookies."""

from typing import Any

import pytest
from twisted.internet.defer import Deferred

from minicloud.http.outgoing.sender import ClientResponse, NotSent, Sender
from tests.support.scripted_servers import Network, found


def send(sender: Sender, url: str, method: str = "GET", body: bytes | None = None) -> Deferred[ClientResponse]:
    return Deferred.fromCoroutine(sender.fetch(method, url, [("X-Mine", "yes")], body, timeout_s=5.0, max_bytes=1000))


@pytest.fixture
def sender(network: Network) -> Sender:
    return Sender(network.clock, network.agent())


@pytest.mark.parametrize(
    ("authority", "server", "host"),
    [
        ("127.0.0.1:9001", "127.0.0.1:9001", "127.0.0.1:9001"),
        ("[::1]:9001", "::1:9001", "[::1]:9001"),
        ("[fe80::1%eth0]:9001", "fe80::1%eth0:9001", "[fe80::1]:9001"),
        ("[fe80::1%25eth0]:9001", "fe80::1%25eth0:9001", "[fe80::1]:9001"),
        ("project_node-1:9001", "project_node-1:9001", "project_node-1:9001"),
        ("ab--cd:9001", "ab--cd:9001", "ab--cd:9001"),
        ("xn--bcher-kva:9001", "xn--bcher-kva:9001", "xn--bcher-kva:9001"),
    ],
)
@pytest.mark.parametrize("target", ["/kv/..", "/kv/a%2F..%2Fb", "/kv/%25?forward&timeout=1s", "/kv/a;b=+~%E4%B8%AD?"])
def test_a_url_is_not_changed(
    network: Network, sender: Sender, authority: str, server: str, host: str, target: str
) -> None:
    network.serve(server, found(b"", 1))
    network.result(send(sender, f"http://{authority}{target}"))
    (seen,) = network.seen
    assert (seen.uri.rstrip("?"), seen.headers["host"]) == (target.rstrip("?"), host)
    assert seen.headers["x-mine"] == "yes"


@pytest.mark.parametrize("body", [b"", b"x" * 70_000])
def test_a_body_is_sent_with_its_length(network: Network, sender: Sender, body: bytes) -> None:
    network.serve("a:1", found(b"", 1))
    network.result(send(sender, "http://a:1/", "PUT", body))
    (seen,) = network.seen
    assert (seen.body, seen.headers["content-length"]) == (body, str(len(body)))


def test_cookies_are_neither_stored_nor_sent(network: Network, sender: Sender) -> None:
    def with_cookie(request: Any) -> bytes:
        request.addCookie(b"c%d" % len(network.seen), b"v", path=b"/")
        return b""

    network.serve("a:1", always=with_cookie)
    for _ in range(3):
        network.result(send(sender, "http://a:1/"))
    assert [seen.headers.get("cookie") for seen in network.seen] == [None] * 3


@pytest.mark.parametrize("url", ["http://a:1/ä", "http://a:1/a b", "http://a:1/\udcff", "http://[::1/x"])
def test_a_request_with_an_invalid_url_is_not_sent(network: Network, sender: Sender, url: str) -> None:
    with pytest.raises(NotSent, match="cannot be made: "):
        network.result(send(sender, url, "PUT", b"x"))
