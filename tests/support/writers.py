"""Writers that record every acknowledged write."""

from __future__ import annotations

import contextlib
import threading
import time
from collections.abc import Iterator, Sequence
from urllib.parse import urlsplit

from attrs import define, evolve, field, frozen

from tests.support.cluster import TIMEOUT_S, Cluster, wait_for
from tests.support.plain_http import RESPONSE_TIMEOUT_S, Connection, NoResponse, NotSent, Request, Response

PAUSE_S = 0.004
"""Between two writes of a writer. It limits the number of writes, since the test reads all of them at the end."""

RETRY_S = 0.02
"""Before a request to the next node."""

ATTEMPT_TIMEOUT_S = 3.0
"""How long an attempt may take. A frozen node never responds."""


class FailoverConnection:
    """Connects to one of several nodes at a time. It calls itself curl, so a follower redirects its writes."""

    def __init__(self, ports: Sequence[int], timeout_s: float = RESPONSE_TIMEOUT_S) -> None:
        self._ports = list(ports)
        self._timeout_s = timeout_s
        self._connection: Connection | None = None

    def ask(self, request: Request) -> Response:
        """Send a request to the current node. Raises NotSent or NoResponse."""
        self._connection = self._connection or Connection(self._ports[0], self._timeout_s)
        response = self._connection.ask(evolve(request, headers=(*request.headers, ("User-Agent", "curl/8.5.0"))))
        if self._connection.is_ending:
            self.close()
        return response

    def use_next(self) -> None:
        """Use the next node after a short pause."""
        self.close()
        self._ports.append(self._ports.pop(0))
        time.sleep(RETRY_S)

    def follow(self, redirect: Response) -> None:
        """Use the node that a response redirects to."""
        self.close()
        port = urlsplit(redirect.headers["location"]).port
        assert port in self._ports
        self._ports.sort(key=lambda other: other != port)

    def close(self) -> None:
        """Close the connection. The next request opens another one."""
        if self._connection is not None:
            self._connection.close()
            self._connection = None


@frozen
class AcknowledgedWrite:
    """A write that a node acknowledged with 200."""

    key: str
    value: bytes
    revision: int
    attempts: int
    """How many requests may have written the key. After more than one, the key may also have a later revision."""


@define
class Record:
    """The results of writers."""

    written: list[AcknowledgedWrite] = field(factory=list)
    errors: list[Response] = field(factory=list)
    """Responses that are neither 200 nor a redirect, and not ``retryable``."""
    broken: list[str] = field(factory=list)
    """Errors of requests that were sent and got no response."""


class Writer(threading.Thread):
    """Writes one key after another. It repeats each write until a node acknowledges it."""

    def __init__(self, name: str, ports: Sequence[int]) -> None:
        super().__init__(name=f"writer {name}", daemon=True)
        self.record = Record()
        self.failure: BaseException | None = None
        self._prefix = name
        self._connection = FailoverConnection(ports, ATTEMPT_TIMEOUT_S)
        self._stopped = threading.Event()

    def run(self) -> None:
        number = 0
        try:
            while not self._stopped.wait(PAUSE_S):
                number += 1
                self._write(f"{self._prefix}/{number}", f"value {number} of {self._prefix}".encode())
        except BaseException as error:
            self.failure = error
        finally:
            self._connection.close()

    def stop(self) -> None:
        """Stop after the current write."""
        self._stopped.set()

    def finish(self) -> Record:
        """Stop, wait for the current write, and return the record."""
        self.stop()
        self.join(TIMEOUT_S)
        assert not self.is_alive(), f"{self.name} still waits for a response"
        if self.failure is not None:
            raise self.failure
        return self.record

    def _write(self, key: str, value: bytes) -> None:
        attempts = 0
        deadline = time.monotonic() + TIMEOUT_S
        while time.monotonic() < deadline:
            try:
                response = self._connection.ask(Request("PUT", f"/kv/{key}", value))
            except NotSent:
                self._connection.use_next()
                continue
            except NoResponse as error:
                attempts += 1
                self.record.broken.append(str(error))
                self._connection.use_next()
                continue
            if response.status == 200:
                self.record.written.append(AcknowledgedWrite(key, value, response.revision, attempts + 1))
                return
            if response.status == 307:
                self._connection.follow(response)
                continue
            attempts += response.status != 503
            if not response.json()["retryable"]:
                self.record.errors.append(response)
            self._connection.use_next()
        raise AssertionError(f"{key} was not acknowledged; errors: {self.record.errors}, {self.record.broken}")


class Load:
    """Several writers at the same time."""

    def __init__(self, cluster: Cluster, prefix: str, count: int) -> None:
        self.writers = [Writer(f"{prefix}{number}", cluster.ports) for number in range(count)]

    @property
    def acknowledged(self) -> int:
        """The number of acknowledged writes so far."""
        return sum(len(writer.record.written) for writer in self.writers)

    def wait_acknowledged(self, count: int) -> None:
        """Wait for a number of further acknowledged writes."""
        goal = self.acknowledged + count
        wait_for(lambda: self.acknowledged >= goal, f"{count} more writes are acknowledged")

    def finish(self) -> Record:
        """Stop all writers, and return their combined record."""
        records = [writer.finish() for writer in self.writers]
        for record in records:
            revisions = [write.revision for write in record.written]
            assert revisions == sorted(set(revisions)), "a later write of the same writer has a later revision"
        return Record(
            [write for record in records for write in record.written],
            [response for record in records for response in record.errors],
            [error for record in records for error in record.broken],
        )


@contextlib.contextmanager
def load_on(cluster: Cluster, prefix: str = "w", count: int = 3) -> Iterator[Load]:
    """Run writers until the end of the block, or until the load is finished."""
    load = Load(cluster, prefix, count)
    for writer in load.writers:
        writer.start()
    try:
        yield load
    finally:
        for writer in load.writers:
            writer.stop()


def assert_nothing_lost(cluster: Cluster, written: Sequence[AcknowledgedWrite]) -> None:
    """Read all writes from the local state of each running node, and about 200 of them with linearizable reads."""
    assert written
    newest = max(write.revision for write in written)
    for member in cluster.up:
        wait_for(lambda member=member: member.status()["applied_index"] >= newest, f"{member.name} has applied all")
        _check_values(member.http_port, written, "?stale")
    _check_values(cluster.up[0].http_port, written[:: max(1, len(written) // 200)], "")


def _check_values(port: int, written: Sequence[AcknowledgedWrite], query: str) -> None:
    with contextlib.closing(Connection(port)) as connection:
        responses = connection.ask_all(Request("GET", f"/kv/{write.key}{query}") for write in written)
    lost = [write for write, response in zip(written, responses, strict=True) if not _has_value(response, write)]
    assert not lost, f"port {port} has lost {len(lost)} of {len(written)} acknowledged writes: {lost[:5]}"


def _has_value(response: Response, write: AcknowledgedWrite) -> bool:
    if response.status != 200 or response.body != write.value:
        return False
    return response.revision == write.revision or (write.attempts > 1 and response.revision > write.revision)
