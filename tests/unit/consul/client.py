"""A client of the routes under /v1/, for nodes in memory."""

import json
from base64 import b64encode

from attrs import define

from tests.support.memory_http import HEAD_END, parse_response
from tests.support.world import RealWorld

UNKNOWN = "00000000-1111-2222-3333-444444444444"


def operation(verb, key, value=None, **fields):
    encoded = {} if value is None else {"Value": b64encode(value).decode()}
    return {"KV": {"Verb": verb, "Key": key, **encoded, **fields}}


def index_of(response):
    return int(response["X-Consul-Index"])


def document(response, status=200):
    assert (response.code, response["Content-Type"]) == (status, "application/json"), response
    return json.loads(response.body)


def error(response):
    """Return the status and the text of an error."""
    assert response["Content-Type"] == "text/plain; charset=utf-8", response
    return response.code, response.body.decode()


def has_response(connection):
    return HEAD_END in connection.transport.value()


@define
class ConsulClient:
    world: RealWorld

    def send(self, method, path, body=None, headers=(), node="follower"):
        """Send a request, and return its connection. A body that is not bytes is sent as JSON."""
        connection = self.world.connect(node)
        data = body if body is None or isinstance(body, bytes) else json.dumps(body).encode()
        connection.request(method, f"/v1/{path}", headers, data)
        return connection

    def ask(self, *request, **named):
        return self.send(*request, **named).response()

    def get(self, path, **named):
        return self.ask("GET", path, **named)

    def put(self, path, body=b"", **named):
        return document(self.ask("PUT", path, body, **named))

    def delete(self, path):
        return document(self.ask("DELETE", path))

    def entry(self, key):
        (entry,) = document(self.get(f"kv/{key}"))
        return entry

    def session(self, **fields):
        return self.put("session/create", fields)["ID"]

    def blocked(self, path, **named):
        """Send a GET that must wait."""
        connection = self.send("GET", path, **named)
        self.world.pass_time(0.05)
        self.world.pump()
        assert not has_response(connection), connection.transport.value()
        return connection

    def streamed(self, connection):
        self.world.wait_for(lambda: connection.transport.value().endswith(b"\r\n0\r\n\r\n"), "the end of the stream")
        return parse_response(connection.transport.value())
