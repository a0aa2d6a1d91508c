"""``TwistedClient``, for ``cloudctl`` and other programs on Twisted."""

from __future__ import annotations

import json
import os
import random as random_module
from collections.abc import AsyncGenerator, Callable, Coroutine, Iterable, Mapping
from contextlib import aclosing
from typing import Any, BinaryIO, Self, TypeVar, cast

from twisted.internet.defer import CancelledError, Deferred, FirstError, gatherResults
from twisted.internet.interfaces import IReactorTime
from twisted.web.iweb import IAgent

from minicloud.addresses import DEFAULT_SERVER
from minicloud.backups import NDJSON_TYPE, BackupReader, BadBackup
from minicloud.client import responses
from minicloud.client.arguments import Duration
from minicloud.client.cluster import ClusterQuery
from minicloud.client.debug import NodeFiles, collect_files
from minicloud.client.errors import ClientError, FailedAttempt, LeaseLost, Unavailable
from minicloud.client.exchange import Exchange
from minicloud.client.keys import Keys, fence_text
from minicloud.client.leases import LeaseState
from minicloud.client.locks import LockState
from minicloud.client.requests import SLOWEST_UPLOAD, ClientRequest, query
from minicloud.client.results import RestoreResult
from minicloud.client.transport import BodyStream, NodeResponse
from minicloud.client.uploads import FileUpload
from minicloud.durations import DEFAULT_TIMEOUT_S
from minicloud.http.sender import NoResponse, NotSent, ResponseTooLong, Sender

_Result = TypeVar("_Result")


class _OnlyPages(ClientError):
    """A node of minicloud 0.1 has sent the first page of a listing instead of an export."""


class TreqTransport:
    """Sends requests with treq. ``reactor`` is the clock."""

    def __init__(self, exchange: Exchange, reactor: IReactorTime) -> None:
        self._exchange = exchange
        self._reactor = reactor

    def now(self) -> float:
        """Return a monotonic time in seconds."""
        return float(self._reactor.seconds())

    async def pause(self, seconds: float) -> None:
        """Sleep without blocking the reactor."""
        slept: Deferred[None] = Deferred(lambda _: timer.cancel())
        timer = self._reactor.callLater(seconds, slept.callback, None)
        await slept

    async def together(self, work: Iterable[Coroutine[Any, Any, _Result]]) -> list[_Result]:
        """Run several coroutines concurrently, and return their results.

        If one fails, cancel the others and raise its error. If the caller cancels, all are cancelled, and CancelledError is raised.
        """
        started = [Deferred.fromCoroutine(one) for one in work]
        try:
            return list(await gatherResults(started, consumeErrors=True))
        except FirstError as error:
            for other in started:
                other.cancel()
            error.subFailure.raiseException()

    async def send(
        self, server: str, request: ClientRequest, token: str, timeout_s: float, silence_s: float
    ) -> NodeResponse | FailedAttempt:
        """Send a request once. See :class:`Transport`."""
        try:
            return await self._exchange.send(server, request, token, timeout_s, silence_s)
        except NotSent as error:
            return FailedAttempt(server, str(error), reached=False)
        except NoResponse as error:
            return FailedAttempt(server, str(error), too_long=isinstance(error, ResponseTooLong))


class TwistedLease(LeaseState):
    """A lease that is held in an ``async with`` block. See :meth:`TwistedClient.lease`."""

    lost: Deferred[None]
    """Fires when the lease is lost inside the block."""

    async def __aenter__(self) -> Self:
        await self.acquire()
        self.lost = Deferred()
        self._keeping = Deferred.fromCoroutine(self._keep_and_tell())
        return self

    async def __aexit__(self, kind: object, error: BaseException | None, traceback: object) -> None:
        self._keeping.addErrback(lambda failure: failure.trap(CancelledError))
        if not self._not_held:  # Otherwise, the renewals have ended, and may be firing ``lost`` right now.
            self._keeping.cancel()
        try:
            await self.release()
        except LeaseLost:
            if error is None:  # Do not hide an error from the block.
                raise

    async def _keep_and_tell(self) -> None:
        try:
            await self.keep()
        except LeaseLost:
            self.lost.callback(None)


class TwistedClient(Keys):
    """A client for the keys and the members of a cluster. Its methods are coroutines.

    ``Client`` documents the methods for keys, and the arguments ``servers``, ``token`` and ``timeout_s``.

    - ``reactor``: by default the global one.
    - ``agent``: replaces real connections in tests.
    - ``random``: returns numbers from 0 to 1, for backoff jitter.
    """

    def __init__(
        self,
        servers: str | Iterable[str] = DEFAULT_SERVER,
        *,
        token: str = "",
        timeout_s: float = DEFAULT_TIMEOUT_S,
        reactor: IReactorTime | None = None,
        agent: IAgent | None = None,
        random: Callable[[], float] = random_module.random,
    ) -> None:
        if reactor is None:
            from twisted.internet import reactor as global_reactor

            reactor = cast(IReactorTime, global_reactor)
        self._reactor = reactor
        self._exchange = Exchange(Sender(reactor, agent))
        transport = TreqTransport(self._exchange, reactor)
        super().__init__(transport, servers, token=token, timeout_s=timeout_s, random=random)

    def lock(
        self, name: str, ttl: Duration = 10.0, *, value: bytes | str | None = None, timeout_s: float | None = None
    ) -> LockState:
        """Return the lock ``name``. Call its methods ``acquire``, ``keep`` and ``release``. The arguments are as in ``Client.lock``."""
        return LockState(self, self._transport, name, ttl, value, timeout_s)

    def lease(self, ttl: Duration = 10.0, *, name: str = "") -> TwistedLease:
        """Return a new lease, to be held in an ``async with`` block. See ``Client.lease``.

        If renewal fails, the Deferred ``lost`` fires, and the end of the block raises LeaseLost.
        """
        return TwistedLease(self, self._transport, ttl, name)

    async def export(self, prefix: str = "") -> AsyncGenerator[bytes, None]:
        """Export the keys that begin with ``prefix``, all at one revision. Yields chunks of newline-delimited JSON.

        Raises Unavailable if the connection breaks.
        """
        try:
            async with aclosing(self._download("/kv" + query({"prefix": prefix}))) as pieces:
                async for piece in pieces:
                    yield piece
        except _OnlyPages:
            async for piece in self._export_pages(prefix):
                yield piece

    async def _export_pages(self, prefix: str) -> AsyncGenerator[bytes, None]:
        revision = None
        async for page in self.pages(prefix):
            if revision not in (None, page.revision):
                raise ClientError(
                    "The keys changed during the export. Exporting under writes needs minicloud 0.2 or later."
                )
            revision = page.revision
            yield "".join(f"{json.dumps(item.document)}\n" for item in page.items).encode("ascii")

    def backup(self, *, stale: bool = False) -> AsyncGenerator[bytes, None]:
        """Iterate over pieces of a backup of the whole store.

        ``stale``: save the server's local copy, which may lag behind.
        Raises Unavailable if the connection breaks, and InvalidResponse if the backup is damaged.
        """
        return self._download("/raft/backup" + ("?stale" if stale else ""), BackupReader())

    async def _download(self, target: str, backup: BackupReader | None = None) -> AsyncGenerator[bytes, None]:
        """Iterate over pieces of a long response, and check them if it is a backup."""
        stream = await self._send(ClientRequest("GET", target, (("Accept", NDJSON_TYPE),), streams=True))
        responses.succeed_or_raise(stream)
        if not isinstance(stream, BodyStream):
            raise responses.invalid(stream, "is not a stream of keys")
        try:
            if stream.header("Content-Type") == "application/json":
                raise _OnlyPages
            while piece := await stream.read():
                if backup is not None:
                    backup.add_piece(piece)
                yield piece
            if stream.is_complete and backup is not None:
                backup.finish()
        except BadBackup as error:
            raise responses.invalid(stream, f"is damaged at {error}") from None
        finally:
            await stream.close()
        if not stream.is_complete:
            broken = FailedAttempt(stream.server, "the connection broke before the last key arrived")
            raise Unavailable((broken,), timed_out=False)

    async def import_lines(self, lines: bytes, *, fence: str | None = None) -> int:
        """Store the keys in ``lines``, and return how many were written. The format is that of :meth:`export`.

        ``fence``: a lock that must stay held. Raises LockLost if the lock is lost; some keys may already be written.

        If a line is invalid, raises ErrorResponse. In its ``problem.document``, ``line`` is the line number, and ``written`` is the number
        of keys written before the error.
        """
        headers = (("Content-Type", NDJSON_TYPE),)
        upload_s = len(lines) / SLOWEST_UPLOAD
        request = ClientRequest(
            "POST",
            "/kv" + query({"fence": fence_text(fence)}),
            headers,
            lines,
            writes=True,
            waits=True,
            overwrites=True,
            delay_s=upload_s,
        )
        return responses.imported(await self._send(request, upload_s))

    async def restore(self, backup: BinaryIO) -> RestoreResult:
        """Replace all keys by those in a backup file. A damaged file raises ErrorResponse and changes nothing."""
        upload_s = backup.seek(0, os.SEEK_END) / SLOWEST_UPLOAD
        request = ClientRequest(
            "POST",
            "/raft/restore",
            (("Content-Type", NDJSON_TYPE),),
            upload=lambda: FileUpload(backup, self._reactor).body,
            writes=True,
            waits=True,
            overwrites=True,
            delay_s=self._timeout_s,
        )
        return responses.restored(await self._send(request, upload_s))

    async def join(self, node_id: str, raft_addr: str, *, http_addr: str = "", voter: bool = True) -> None:
        """Add a node to the cluster. ``raft_addr``: its address for other nodes.

        ``http_addr``: its address for clients; by default, ``raft_addr`` with the port minus 10. ``voter``: whether the node
        becomes a voter once it has caught up. Repeating the call is not an error.
        """
        fields: dict[str, Any] = {"node_id": node_id, "raft_addr": raft_addr, "voter": voter}
        await self._change("/raft/join", fields | ({"http_addr": http_addr} if http_addr else {}))

    async def remove(self, node_id: str, *, force: bool = False) -> None:
        """Remove a member. Raises NotFound if the id is unknown.

        Unless ``force`` is set, raises Conflict if the healthy voters would lose their majority.
        """
        await self._change("/raft/remove", {"node_id": node_id, "force": force})

    async def transfer(self, node_id: str | None = None) -> None:
        """Make ``node_id`` the leader. By default, the cluster chooses the voter with the newest log."""
        await self._change("/raft/transfer", {} if node_id is None else {"node_id": node_id})

    async def dismiss(self, cluster_id: str) -> None:
        """Make the cluster ignore another cluster for good. That ends a suspension for it. Raises NotFound if no node has met it."""
        await ClusterQuery(self._router, self._transport, self._timeout_s).dismiss(cluster_id)

    async def debug(self) -> list[NodeFiles]:
        """Return what each server and each member tells for a bug report. A node that fails is no error: its entry says why."""
        return await collect_files(self._router, self._transport, self._timeout_s)

    async def close(self) -> None:
        """Close the idle connections."""
        await self._exchange.close()

    async def _change(self, path: str, fields: Mapping[str, Any]) -> None:
        body = json.dumps(fields).encode("ascii")
        headers = (("Content-Type", "application/json"),)
        request = ClientRequest("POST", path, headers, body=body, writes=True, waits=True)
        responses.succeed_or_raise(await self._send(request))
