"""A mirror counts its age from when it has asked, because a response can be delayed on its way."""

from minicloud.client.requests import ClientRequest
from tests.support.scripted_servers import Network, found, late


def test_a_delayed_response_is_as_old_as_its_request(network: Network) -> None:
    network.serve("a:9001", late(network, 0.5, found(b"v", 1)))
    router = network.client("a:9001")._session.router
    asked_at = network.clock.seconds()
    timed = network.result(router.timed_call(ClientRequest("GET", "/kv/k"), 5.0, {}))
    assert timed.sent_at == asked_at
