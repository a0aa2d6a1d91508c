"""A fake node that grants every lock and lease."""

import asyncio

import httpx
from attrs import define, field

from minicloud.client import AsyncClient, Client
from tests.support.scripted_servers import PUT_DONE, document, problem

SERVER = "a:9001"
TIMEOUT_S = 30
TTL_S = 600
"""So long that no renewal is due during a test."""


DONE = PUT_DONE | {"create_revision": 12, "deleted": True, "id": 17, "ttl": "10m", "key_count": 0}


@define
class AcceptingNode:
    """Accepts every request, until ``refusal`` is set."""

    refusal: dict | None = None
    requests: list[httpx.Request] = field(factory=list)

    def respond(self, request):
        self.requests.append(request)
        if self.refusal is None:
            return httpx.Response(200, json=DONE)
        headers = {"Content-Type": "application/problem+json"}
        return httpx.Response(self.refusal["status"], json=self.refusal, headers=headers)

    async def respond_slowly(self, request):
        for _ in range(20):
            await asyncio.sleep(0)
        return self.respond(request)

    def client(self, server=SERVER):
        return Client(server, transport=httpx.MockTransport(self.respond))

    def async_client(self, **options):
        return AsyncClient(SERVER, transport=httpx.MockTransport(self.respond_slowly), **options)

    def respond_to_twisted(self, request):
        self.requests.append(httpx.Request(request.method.decode(), f"http://{SERVER}{request.uri.decode()}"))
        if self.refusal is None:
            return document(DONE)(request)
        return problem(**self.refusal)(request)
