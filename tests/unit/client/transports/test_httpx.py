"""What ``Client`` and ``AsyncClient`` do if httpx reports an error."""

import asyncio
from collections.abc import Callable, Iterator
from itertools import count
from typing import Any

import httpx
import pytest
from attrs import define, field

from minicloud import AsyncClient, Client
from minicloud.client import ClientError, InvalidResponse, OutcomeUnknown, PutResult, Unavailable
from minicloud.client.routing.one_address import PatientRetries
from minicloud.client.runtime import Runtime
from minicloud.client.transports import base as base_transport


@define
class ScriptedHttpx:
    """Sends responses, or raises errors of httpx. The last one repeats."""

    script: list[httpx.Response | Exception]
    seen: list[httpx.Request] = field(factory=list)

    def __call__(self, request: httpx.Request) -> httpx.Response:
        self.seen.append(request)
        outcome = self.script.pop(0) if len(self.script) > 1 else self.script[0]
        if isinstance(outcome, Exception):
            raise outcome
        return outcome


Put = Callable[..., PutResult]


@pytest.fixture(params=[Client, AsyncClient])
def put(request: pytest.FixtureRequest) -> Put:
    """Write a key to a scripted server."""

    def put(server: ScriptedHttpx, **more: Any) -> PutResult:
        options: Any = {"timeout_s": 5.0, "transport": httpx.MockTransport(server), **more}
        if request.param is Client:
            with Client("a:9001", **options) as kv:
                return kv.put("k", b"v")

        async def write() -> PutResult:
            async with AsyncClient("a:9001", **options) as kv:
                return await kv.put("k", b"v")

        return asyncio.run(write())

    return put


@pytest.fixture
def ticking(monkeypatch: pytest.MonkeyPatch) -> Runtime:
    """Return a runtime that is a second later each time the client looks at its clock.

    So a pause of this process changes nothing. Concurrent attempts would race for that clock, and
    are turned off.
    """
    monkeypatch.setattr(PatientRetries, "applies_to", lambda *_: False)
    return Runtime(now=count(1.0).__next__)


@pytest.mark.parametrize(
    ("error", "raised", "reason"),
    [
        (httpx.ConnectError("refused"), Unavailable, "no connection: refused"),
        (httpx.ConnectTimeout(""), Unavailable, "no connection within 2 s"),
        (httpx.ReadTimeout(""), OutcomeUnknown, "no response within"),
        (httpx.WriteError("broken pipe"), OutcomeUnknown, "the connection closed before the response: broken pipe"),
        (httpx.RemoteProtocolError(""), OutcomeUnknown, "the connection closed before the response: RemoteProtocol"),
    ],
    ids=lambda value: type(value).__name__ if isinstance(value, Exception) else "",
)
def test_only_a_request_that_was_sent_has_an_unknown_outcome(
    put: Put, ticking: Runtime, error: Exception, raised: type[ClientError], reason: str
) -> None:
    with pytest.raises(raised, match=f"http://a:9001: {reason}"):
        put(ScriptedHttpx([error]), runtime=ticking)


def test_a_write_is_repeated_with_its_idempotency_key(put: Put) -> None:
    done = httpx.Response(200, json={"revision": 12, "created": True})
    server = ScriptedHttpx([httpx.ReadError("connection reset"), done])
    assert put(server).revision == 12
    assert len({request.headers["idempotency-key"] for request in server.seen}) == 1
    assert len(server.seen) == 2


class EndlessBody(httpx.SyncByteStream, httpx.AsyncByteStream):
    """A body that never ends."""

    def __iter__(self) -> Iterator[bytes]:
        while True:
            yield b"x" * 100

    async def __aiter__(self) -> Any:
        while True:
            yield b"x" * 100


def test_a_response_must_be_complete_before_the_timeout(put: Put, ticking: Runtime) -> None:
    with pytest.raises(OutcomeUnknown, match="not complete before the timeout"):
        put(ScriptedHttpx([httpx.Response(200, stream=EndlessBody())]), runtime=ticking)


def test_a_response_that_is_too_long_is_not_read(put: Put, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(base_transport, "MAX_RESPONSE_BYTES", 1000)
    with pytest.raises(OutcomeUnknown, match="longer than 1000 bytes"):
        put(ScriptedHttpx([httpx.Response(200, stream=EndlessBody())]))


def test_a_response_of_another_program_is_an_error(put: Put) -> None:
    with pytest.raises(InvalidResponse, match="is that a minicloud node"):
        put(ScriptedHttpx([httpx.Response(200, text="hello")]))
