"""Listings with ``containing``, against the real routes."""

SERVER = "127.0.0.1:9001"


def test_list_yields_only_the_keys_whose_name_or_value_has_the_text(network, cluster):
    client = network.client(SERVER)
    for key, value in {"host": "DB-old", "mail": "smtp", "old-port": "80"}.items():
        network.result(client.put(key, value))

    async def found(text):
        return [item.key async for item in client.list(containing=text)]

    assert network.result(found("OLD")) == ["host", "old-port"]
    assert network.result(found("absent")) == []
