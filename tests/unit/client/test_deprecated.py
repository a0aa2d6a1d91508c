"""Programs for minicloud 0.1."""

import pytest

import minicloud.client
from minicloud.client import Client, InvalidResponse, Unavailable, errors
from tests.support.scripted_servers import PUT_DONE, document, problem

A = "a:9001"


@pytest.fixture
def client(network):
    with pytest.deprecated_call(match="use TwistedClient") as warned:
        client = Client([A], reactor=network.clock, agent=network.agent())
    assert warned[0].filename == __file__
    return client


def test_a_call_runs_without_being_awaited(network, client):
    network.serve(A, document(PUT_DONE))
    results = []
    client.put("k", b"v").addCallback(results.append)
    network.advance(1)
    assert [result.revision for result in results] == [12]


def test_list_returns_one_page(network, client):
    network.serve(A, document({"items": [], "revision": 3, "next_cursor": "more"}))
    assert network.result(client.list("a", limit=5)).next_cursor == "more"


def test_a_write_to_a_node_of_that_release_is_sent_again_without_its_idempotency_key(network):
    network.serve(A, problem(400, "unsupported"), document(PUT_DONE))
    assert network.result(network.client(A).put("k", b"v")).revision == 12
    assert ["idempotency-key" in seen.headers for seen in network.seen] == [True, False]


def test_errors_have_their_old_names(network, client):
    with pytest.raises(Unavailable) as caught:
        network.result(client.get("k"))
    with pytest.deprecated_call(match="use attempts"):
        assert caught.value.setbacks == caught.value.attempts
    for module in (minicloud.client, errors):
        with pytest.deprecated_call(match="use InvalidResponse") as warned:
            assert module.BadAnswer is InvalidResponse
        assert warned[0].filename == __file__
        assert not hasattr(module, "NeverThere")
