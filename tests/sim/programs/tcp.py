"""Connections to the nodes' HTTP servers. As with TCP, bytes arrive in order and in any pieces, and a cut only delays them.

Both ends have a buffer of ``Tcp.buffer_bytes``. A process that is paused receives that much. The rest waits at the sender, whose
producer is paused when its own buffer is full, too. The kernel sends what is in that buffer, also while the process waits for its disk.

A program that aborts a connection drops what it has not sent. Behind a proxy, those bytes still arrive when a cut ends, because the proxy
closes its connection to the node without a reset.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator
from contextlib import contextmanager
from math import inf
from random import Random
from typing import TYPE_CHECKING, Any, Protocol

from twisted.internet.address import IPv4Address
from twisted.internet.error import ConnectionAborted, ConnectionDone, ConnectionLost
from twisted.python.failure import Failure

from minicloud.web.forwarding.batches import BATCH_TYPE

if TYPE_CHECKING:
    from tests.sim.process import AnyProcess
    from tests.sim.world import World

HTTP_PORT = 9001

BALANCER = "balancer"
"""The host that passes each connection on to any member whose port is open."""

RETRY_S = 0.2
"""Pause before bytes are sent again that met a cut or a full buffer."""

PROXY_GIVES_UP_S = 0.01
"""When the client of a delayed request loses its connection. It has written the body by then."""

SPLIT_SHARE = 0.1
"""Share of the deliveries that bring only a part of what was sent."""

BUFFER_BYTES = (600, 4096, 65_536)
"""The sizes of buffers. A run has one of them. A single response fills the smallest."""


class Listener(Protocol):
    """An open port."""

    def accept(self, end: End) -> None:
        """Serve a new connection."""

    def sending(self, data: bytes) -> None:
        """Take note of bytes that the server sends."""


class Tcp:
    """All HTTP connections of a world."""

    def __init__(self, world: World, random: Random) -> None:
        self.world = world
        self.random = random
        self.buffer_bytes = random.choice(BUFFER_BYTES)
        self.listeners: dict[AnyProcess, Listener] = {}
        self.ends: dict[End, None] = {}
        """The ends that are open."""
        self.bytes_per_s: dict[str, float] = {}
        """For each machine behind a slow link: how fast each of its connections receives."""
        self.on_write: Callable[[End, bytes], object] | None = None
        """Is shown all bytes before they are sent."""
        self.delayed: dict[tuple[str, bytes], End | None] = {}
        """By the arguments of ``delaying``: the end that has sent the request, once there is one."""

    @contextmanager
    def delaying(self, host: str, mark: bytes) -> Iterator[None]:
        """Keep a host's next request that contains ``mark`` in a proxy's kernel, until the block ends."""
        self.delayed[host, mark] = None
        try:
            yield
        finally:
            del self.delayed[host, mark]

    def delay(self) -> float:
        """Return a random time that bytes travel, in seconds."""
        return self.random.uniform(*self.world.network.conditions.delay_s)

    def dial(self, process: AnyProcess, host: str, port: int, connected: Callable[[End | None], object]) -> None:
        """Call ``connected`` with the new end, or with None if the port is closed. A host that cannot be reached is silent."""
        self.world.clock.call_in(2 * self.delay(), self._accept, process, host, port, connected)

    def _accept(self, process: AnyProcess, host: str, port: int, connected: Callable[[End | None], object]) -> None:
        source = process.node_id
        target = self._machine_behind(host)  # Only now, because another machine may have got the address meanwhile.
        if not (process.is_up and target and self.reaches(source, target) and self.reaches(target, source)):
            return
        acceptor = self.world.machines[target].process
        listener = self.listeners.get(acceptor)
        if listener is None or port != HTTP_PORT:
            process.run("refused", connected, None)
            return
        ours = End(self, process)
        theirs = End(self, acceptor, listener.sending)
        ours.other = theirs
        theirs.other = ours
        acceptor.run("accept", listener.accept, theirs)
        process.run("connect", connected, ours)

    def balanced(self) -> list[str]:
        """Return the machines among which BALANCER chooses."""
        world = self.world
        members = [process for process in world.up if world.configuration.get(process.node_id) is not None]
        return [process.node_id for process in members if process in self.listeners] or sorted(world.machines)

    def _machine_behind(self, host: str) -> str:
        return self.random.choice(self.balanced()) if host == BALANCER else self.world.machine_at(host)

    def reaches(self, source: str, target: str) -> bool:
        """Return whether bytes can get from one machine to the other."""
        machine = self.world.machines.get(target)
        return self.world.network.passes(source, target) and (machine is None or machine.has_power)

    def reset(self, name: str) -> None:
        """Break all connections of a machine. Both ends notice it."""
        for end in list(self.ends):
            if name in (end.host, end.other.host):
                end.drop()

    def process_ended(self, process: AnyProcess, has_power: bool) -> None:
        """Close the port and the connections of a process. If its machine has lost power, the other ends do not notice it."""
        self.listeners.pop(process, None)
        for end in list(self.ends):
            if end.process is process:
                if has_power:
                    end.abortConnection()
                end.drop()


class End:
    """One end of a connection: a transport for Twisted's protocols. ``on_write`` is shown all that it sends."""

    def __init__(self, tcp: Tcp, process: AnyProcess, on_write: Callable[[bytes], object] = len) -> None:
        self.process = process
        self.host = process.node_id
        self.other: End
        self.disconnecting = False
        self._tcp = tcp
        self._world = tcp.world
        self._on_write = on_write
        self._protocol: Any = None
        self._producer: Any = None
        self._unsent = bytearray()
        self._written_at = 0.0
        """When the process last wrote or closed. That is later than the clock says if it had to wait for its disk first."""
        self._unread_bytes = 0
        """What has arrived while the process is paused."""
        self._is_sending = False
        self._is_reading = True
        self._is_full = False
        """Whether the producer was paused."""
        self._is_abandoned = False
        self._last_word: Exception | None = None
        """What the other end is told after all bytes."""
        tcp.ends[self] = None

    @property
    def is_open(self) -> bool:
        """Whether the process still has this end."""
        return self in self._tcp.ends

    @property
    def _is_aborted(self) -> bool:
        return isinstance(self._last_word, ConnectionLost)

    def begin(self, protocol: Any) -> None:
        """Connect the protocol."""
        self._protocol = protocol
        protocol.makeConnection(self)

    def drop(self) -> None:
        """Close this end at once, and discard what it has not sent."""
        self._unsent.clear()
        self._lose(ConnectionLost())

    def _lose(self, error: Exception) -> None:
        if self.is_open:
            del self._tcp.ends[self]
            self.disconnecting = True
            self.process.run("closed", self._tell_lost, error)

    def _tell_lost(self, error: Exception) -> None:
        if self._producer is not None:
            self._producer.stopProducing()
            self._producer = None
        if self._protocol is not None:
            self._protocol.connectionLost(Failure(error))

    # Sending

    def _send(self, pause_s: float = 0.0) -> None:
        if not self._is_sending:
            self._is_sending = True
            pause_s = max(pause_s, self._world.network.stalled_s(self.host, self.other.host))
            kernel_has_all = len(self._unsent) <= self._tcp.buffer_bytes
            ready_at = self._written_at if kernel_has_all else self.process.busy_until
            leaves_at = max(self._world.clock.rightNow, ready_at) + pause_s
            self._world.clock.call_at(leaves_at + self._tcp.delay(), self._arrive)

    def _arrive(self) -> None:
        self._is_sending = False
        other = self.other
        if not self._unsent and self._last_word is None:
            return
        if self in self._tcp.delayed.values() or not self._tcp.reaches(self.host, other.host):
            if not self._is_aborted:  # A reset is sent only once.
                self._send(RETRY_S)
        elif not other.is_open:
            self._world.clock.call_in(self._tcp.delay(), self.drop)
        elif self._is_aborted:
            other.drop()
        elif not self._unsent:
            other._lose(self._last_word)
        elif not other._room_bytes:
            self._send(RETRY_S)
        elif self._loses_response():
            self._world.counts["answer lost"] += 1
            other.drop()
            self.drop()
        else:
            self._deliver()

    def _loses_response(self) -> bool:
        share = self._world.clients.response_loss
        if not share:
            return False
        is_for_program = self.other.host not in self._world.machines
        is_for_batch = self._unsent.startswith(b"HTTP/") and BATCH_TYPE in self._unsent
        return (is_for_program or is_for_batch) and self._tcp.random.random() < share

    def _deliver(self) -> None:
        world = self._world
        other = self.other
        bytes_per_s = self._tcp.bytes_per_s.get(other.host, inf)
        count = int(min(len(self._unsent), other._room_bytes, bytes_per_s * RETRY_S))
        if self._tcp.random.random() < SPLIT_SHARE:
            count = self._tcp.random.randint(1, count)
        data = bytes(self._unsent[:count])
        del self._unsent[:count]
        if self._unsent or self._last_word is not None:
            self._send(count / bytes_per_s)
        world.trace_line(self.host, other.host, data)
        if world.timeline is not None:
            world.timeline.append(f"{world.clock.rightNow:9.4f} s  {self.host:4} to {other.host}: {data!r}")
        other._unread_bytes += count
        other.process.run("bytes", other._receive, data)
        if self._is_full and not self._unsent:
            self._is_full = False
            self.process.run("room", self._resume_producer)

    def _resume_producer(self) -> None:
        if self._producer is not None and not self._is_full:
            self._producer.resumeProducing()

    def _close(self, here: Exception, there: Exception) -> None:
        self.disconnecting = True
        self._last_word = there
        self._written_at = self.process.busy_until
        self._world.clock.call_in(0, self._lose, here)
        self._send()

    @property
    def _is_behind_proxy(self) -> bool:
        has_proxy = self._world.settings.has_proxy or self._is_abandoned
        return has_proxy and self.host not in self._world.machines

    def _abandon(self) -> None:
        """Close this end, but keep sending. A node serves a half-closed connection, so it notices nothing before it responds."""
        if not self.disconnecting:
            self._world.counts["request abandoned behind a proxy"] += 1
            self._is_abandoned = True
            self.disconnecting = True
            self._world.clock.call_in(0, self._lose, ConnectionAborted())

    # Receiving

    @property
    def _room_bytes(self) -> int:
        return self._tcp.buffer_bytes - self._unread_bytes if self._is_reading else 0

    def _receive(self, data: bytes) -> None:
        self._unread_bytes -= len(data)
        if self._last_word is None and not self._is_abandoned and self._protocol is not None:
            self._protocol.dataReceived(data)

    # ITransport, IConsumer and IPushProducer

    def write(self, data: bytes) -> None:
        if not data or self.disconnecting:
            return
        self._on_write(data)
        if self._tcp.on_write is not None:
            self._tcp.on_write(self, data)
        for (host, mark), end in self._tcp.delayed.items():
            if end is None and host == self.host and mark in data:
                self._tcp.delayed[host, mark] = self
                self._world.clock.call_in(PROXY_GIVES_UP_S, self._abandon)
        self._unsent += data
        self._written_at = self.process.busy_until
        self._send()
        if len(self._unsent) > self._tcp.buffer_bytes and self._producer is not None and not self._is_full:
            self._world.counts["send buffer full"] += 1
            self._is_full = True
            self._producer.pauseProducing()

    def writeSequence(self, parts: Iterable[bytes]) -> None:
        self.write(b"".join(parts))

    def loseConnection(self) -> None:
        if not self.disconnecting:
            self._close(ConnectionDone(), ConnectionDone())

    def abortConnection(self) -> None:
        if self._unsent and self._is_behind_proxy:
            self._abandon()
        elif self.is_open and not self._is_aborted:
            self._unsent.clear()
            self._close(ConnectionAborted(), ConnectionLost())

    def registerProducer(self, producer: Any, streaming: bool) -> None:
        assert streaming, "only a real socket gets a producer that must be asked for each piece"
        self._producer = producer

    def unregisterProducer(self) -> None:
        self._producer = None

    def pauseProducing(self) -> None:
        self._is_reading = False

    def resumeProducing(self) -> None:
        self._is_reading = True

    def stopProducing(self) -> None:
        self.loseConnection()

    def getPeer(self) -> IPv4Address:
        return IPv4Address("TCP", self.other.host, 1)

    def getHost(self) -> IPv4Address:
        return IPv4Address("TCP", self.host, 1)
