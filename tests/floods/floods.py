"""Floods of requests and connections. Only the greedy application has a token."""

from __future__ import annotations

import asyncio
import contextlib
import os
import re
import socket
import sys
from collections.abc import Awaitable, Callable, Sequence

from attrs import frozen

from minicloud.config.settings import DEFAULT_MAX_VALUE_BYTES
from minicloud.service.runtime.open_files import allowance

NICENESS = 5
"""The flood has a lower priority than the nodes, so that it does not take their processor time."""

ADDRESSES = 50
"""The number of local addresses that a flood uses on Linux, so that a limit for each address does not stop it."""

START_TIMEOUT_S = 30.0
"""Timeout for the first connection, in seconds. On a busy machine, this process may wait long because of its priority."""

RETRY_S = 0.01
"""The delay before a client connects again, in seconds."""

FORGET_S = 5.0
"""How long an application keeps a connection on which it was refused, in seconds."""

HEADERS = b" HTTP/1.1\r\nHost: 127.0.0.1\r\n"
END = b"\r\n"
NEVER = 1 << 62
"""A revision that no store reaches."""


class FloodConnection:
    """A connection of a flood."""

    def __init__(self, connection: socket.socket, number: int, token: str) -> None:
        self.number = number
        self._token = token.encode("ascii")
        self._connection = connection
        self._loop = asyncio.get_running_loop()

    async def send(self, data: bytes) -> None:
        """Send these bytes."""
        await self._loop.sock_sendall(self._connection, data)

    async def request(self, line: bytes, body: bytes = b"", headers: bytes = b"") -> None:
        """Send a request with the token."""
        own = b"Authorization: Bearer %b\r\nContent-Length: %d\r\n" % (self._token, len(body))
        await self.send(line + HEADERS + own + headers + END + body)

    async def ask(self, line: bytes, body: bytes = b"", headers: bytes = b"") -> bytes:
        """Send a request with the token, and return the beginning of its response."""
        await self.request(line, body, headers)
        return await self.receive()

    async def receive(self) -> bytes:
        """Return the next bytes. Raises ConnectionError at the end."""
        data = await self._loop.sock_recv(self._connection, 1 << 20)
        if not data:
            raise ConnectionError("the node closed the connection")
        return data

    async def receive_responses(self, count: int) -> None:
        """Wait for the beginning of a number of responses."""
        while count > 0:
            count -= (await self.receive()).count(b"HTTP/1.1 ")


async def _send_nothing(client: FloodConnection) -> None:
    await client.receive()


async def _send_half_a_header(client: FloodConnection) -> None:
    await client.send(b"GET /kv/a" + HEADERS + b"X-")
    await client.receive()


async def _wait_for_a_revision(client: FloodConnection) -> None:
    await client.send(b"GET /kv/a?min_revision=%d&timeout=300s" % NEVER + HEADERS + END)
    await client.receive()


async def _abandon_a_read(client: FloodConnection) -> None:
    await client.send(b"GET /kv/a?min_revision=%d&timeout=300s" % NEVER + HEADERS + END)


async def _list_and_read_nothing(client: FloodConnection) -> None:
    await client.send((b"GET /kv?limit=1000" + HEADERS + END) * 20)
    await asyncio.Event().wait()


async def _list(client: FloodConnection) -> None:
    while True:
        await client.send(b"GET /kv?limit=1000" + HEADERS + END)
        await client.receive_responses(1)


async def _send_a_burst_of_heads(client: FloodConnection) -> None:
    while True:
        await client.send((b"HEAD /kv?limit=1000" + HEADERS + END) * 400)
        await client.receive_responses(400)


async def _send_one_byte_chunks(client: FloodConnection) -> None:
    """Send a value that is one byte too large, so that the node parses all chunks and stores nothing."""
    await client.send(b"PUT /kv/flood/chunks?forward" + HEADERS + b"Transfer-Encoding: chunked\r\n\r\n")
    await client.send(b"1\r\na\r\n" * (DEFAULT_MAX_VALUE_BYTES + 1))
    await client.receive()


async def _read_and_write(client: FloodConnection) -> None:
    while True:
        await client.send(b"GET /kv/flood/a" + HEADERS + END)
        await client.receive()
        await client.send(b"PUT /kv/flood/a?forward" + HEADERS + b"Content-Length: 1\r\n\r\na")
        await client.receive()


# The mistakes of an application, all at once

CACHE = b"".join(b'{"key": "greedy/cache/%d", "value": "x", "ttl": "10m"}\n' % number for number in range(10_000))
SESSION = b'{"Name": "%b"}' % (b"n" * 256)


async def _refresh_a_cache(client: FloodConnection) -> None:
    while True:
        await client.ask(b"POST /kv", CACHE, b"Content-Type: application/x-ndjson\r\n")


async def _wait_for_a_long_list(client: FloodConnection) -> None:
    index = re.search(rb"Minicloud-Revision: (\d+)", await client.ask(b"GET /kv/greedy/none"))
    await client.request(b"GET /v1/kv/greedy/cache/?keys&index=%b" % (index[1] if index else b"1"))
    while True:
        await client.receive()


async def _leak_sessions(client: FloodConnection) -> None:
    while True:
        await client.ask(b"PUT /v1/session/create", SESSION)


async def _leave_lock_delays(client: FloodConnection) -> None:
    while created := re.search(rb'"ID":"(.*)"', await client.ask(b"PUT /v1/session/create", b'{"LockDelay": "60s"}')):
        await client.ask(b"PUT /v1/kv/greedy/delayed/%b?acquire=%b" % (created[1], created[1]))
        await client.ask(b"PUT /v1/session/destroy/%b" % created[1])


def _leak(line: bytes, headers: bytes = b"") -> Callable[[FloodConnection], Awaitable[None]]:
    """Return a client that leaves a request open, and reads no more than its first bytes. It forgets a refused one only later."""

    async def leak(client: FloodConnection) -> None:
        if (await client.ask(line, headers=headers)).startswith(b"HTTP/1.1 200"):
            await asyncio.Event().wait()
        await asyncio.sleep(FORGET_S)

    return leak


async def _abandon_a_large_read(client: FloodConnection) -> None:
    line = b"GET /kv/greedy/a?min_revision=%d&timeout=300s" % NEVER
    await client.request(line, headers=b"Cookie: %b\r\n" % (b"x" * 15_000))


MISTAKES = (
    *[_refresh_a_cache] * 4,
    *[_wait_for_a_long_list] * 60,
    *[_leak_sessions] * 3,
    *[_leave_lock_delays] * 3,
    *[_abandon_a_large_read] * 6,
    *[_leak(b"GET /kv?prefix=greedy/", b"Accept: application/x-ndjson\r\n")] * 30,
    *[_leak(b"POST /locks/greedy/job?ttl=1h")] * 450,
    *[_leak(b"GET /watch?prefix=greedy/quiet/")] * 1050,
)
"""One for each client. The leaks are more than three nodes with 1,024 open files have room for."""

GREEDY = "greedy application"


@frozen
class Flood:
    """A number of clients that connect and do the same again and again."""

    clients: int
    use: Callable[[FloodConnection], Awaitable[None]]
    is_for_peers: bool = False
    """Whether the clients connect to the Raft ports."""


FLOODS = {
    "silent connections": Flood(3000, _send_nothing),
    "half headers": Flood(3000, _send_half_a_header),
    "waiting reads": Flood(3000, _wait_for_a_revision),
    "abandoned reads": Flood(300, _abandon_a_read),
    "unread listings": Flood(850, _list_and_read_nothing),
    "listings": Flood(100, _list),
    "bursts of HEAD": Flood(9, _send_a_burst_of_heads),
    "one-byte chunks": Flood(20, _send_one_byte_chunks),
    "busy clients": Flood(900, _read_and_write),
    "silent peers": Flood(3000, _send_nothing, is_for_peers=True),
    GREEDY: Flood(len(MISTAKES), lambda client: MISTAKES[client.number](client)),
}


def flood(name: str, ports: Sequence[int], seconds: float, token: str) -> int:
    """Run a flood in a new process. Returns the number of its connections. With a token, it has the address of all other clients."""
    if sys.platform != "win32":
        os.nice(NICENESS)
    allowance()  # raises the limit of open files
    return asyncio.run(_flood(FLOODS[name], ports, seconds, token))


async def _flood(wanted: Flood, ports: Sequence[int], seconds: float, token: str) -> int:
    connected = 0
    has_begun = asyncio.Event()

    async def connect_repeatedly(port: int, number: int) -> None:
        nonlocal connected
        while True:
            with socket.socket() as connection, contextlib.suppress(OSError):
                connection.setblocking(False)
                if sys.platform == "linux" and not token:
                    connection.bind((f"127.0.0.{2 + number % ADDRESSES}", 0))
                await asyncio.get_running_loop().sock_connect(connection, ("127.0.0.1", port))
                connected += 1
                has_begun.set()
                await wanted.use(FloodConnection(connection, number, token))
            await asyncio.sleep(RETRY_S)

    clients = asyncio.gather(
        *(connect_repeatedly(ports[number % len(ports)], number) for number in range(wanted.clients))
    )
    with contextlib.suppress(TimeoutError):
        await asyncio.wait_for(has_begun.wait(), START_TIMEOUT_S)
    with contextlib.suppress(TimeoutError):
        await asyncio.wait_for(clients, seconds)
    return connected
