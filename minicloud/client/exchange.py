"""Sends requests with treq."""

from __future__ import annotations

from math import inf

from twisted.internet.defer import Deferred

from minicloud.client.requests import MAX_RESPONSE_BYTES, STREAM_SILENCE_S, ClientRequest
from minicloud.http.bodies import ArrivingBody
from minicloud.http.sender import ClientResponse, Sender


class Exchange:
    """Sends requests to servers, with a token if there is one."""

    def __init__(self, sender: Sender) -> None:
        self._sender = sender

    async def send(
        self,
        server: str,
        request: ClientRequest,
        token: str,
        timeout_s: float,
        silence_s: float = inf,
        upload: ArrivingBody | None = None,
    ) -> ClientResponse:
        """Send ``request`` to ``server`` (a base URL) and return the response, whatever its status. See :meth:`Sender.fetch`."""
        return await self._sender.fetch(
            request.method,
            server + request.target,
            request.all_headers(token),
            request.body if upload is None else upload,
            timeout_s=timeout_s,
            max_bytes=MAX_RESPONSE_BYTES,
            silence_s=silence_s,
            stream_silence_s=STREAM_SILENCE_S if request.streams else None,
        )

    def close(self) -> Deferred[None]:
        """Close the idle connections. Returns a Deferred that fires when they are closed."""
        return self._sender.close()
