"""Listings with ``containing``, against the real routes."""

from tests.support.scripted_servers import document

SERVER = "127.0.0.1:9001"


def test_list_yields_only_the_keys_whose_name_or_value_has_the_text(network, cluster):
    client = network.client(SERVER)
    for key, value in {"host": "DB-old", "mail": "smtp", "old-port": "80"}.items():
        network.result(client.put(key, value))

    async def found(text):
        return [item.key async for item in client.list(containing=text)]

    assert network.result(found("OLD")) == ["host", "old-port"]
    assert network.result(found("absent")) == []


def test_the_text_stays_out_of_the_url_and_a_parameter_stops_nodes_that_would_ignore_it(network):
    network.serve(SERVER, document({"items": [], "revision": 1, "next_cursor": None}))
    network.result(network.client(SERVER).page(containing="hunter2"))
    assert "hunter2" not in network.seen[0].uri and "contains_in_header" in network.seen[0].uri
