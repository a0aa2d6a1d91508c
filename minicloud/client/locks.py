"""Locks. A client acquires a lock by creating a key with a ttl.

The holder renews the key, and sends the key's ``create_revision`` as ``fence`` with each write. Once the lock is lost, that revision no
longer matches, and nodes reject the write.
"""

from __future__ import annotations

import os
import platform

from minicloud.client.errors import (
    ClientError,
    LockLost,
    LockTaken,
    NotFound,
    NotModified,
    OutcomeUnknown,
    PreconditionFailed,
    Unavailable,
)
from minicloud.client.keys import Keys
from minicloud.client.transport import Transport
from minicloud.durations import DEFAULT_TIMEOUT_S

RENEW_AFTER = 1 / 3
"""A lock is renewed after this fraction of its ttl, which leaves time for retries."""

WAIT_S = 30.0
"""How long one request waits for the release of a lock, in seconds. Longer waits use several requests."""

RETRY_AFTER = 1 / 20
"""A failed renewal is retried after this fraction of the ttl."""


class LockState:
    """This client's state of one lock.

    ``ttl``: seconds until the lock expires if it is not renewed. ``value``: the key's value, for information only.
    ``timeout_s``: how long to wait for the lock; None waits forever.
    """

    def __init__(
        self,
        keys: Keys,
        transport: Transport,
        name: str,
        ttl: float,
        value: bytes | None = None,
        timeout_s: float | None = None,
    ) -> None:
        self._keys = keys
        self._transport = transport
        self.name = name
        self._ttl = ttl
        self._value = this_process() if value is None else value
        self.timeout_s = timeout_s
        self._create_revision = 0
        self._renewed_at = 0.0
        """When the last successful renewal was sent. The node starts the ttl later, so the lock lasts at least ``ttl`` from this time."""
        self._not_held = "it was not acquired yet"
        """Why the lock is not held; empty if it is."""

    @property
    def fence(self) -> str:
        """The ``fence`` for writes that need the lock. Raises LockLost if it is lost."""
        if self._not_held:
            raise LockLost(f"the lock {self.name!r} is not held: {self._not_held}")
        return f"{self.name}:{self._create_revision}"

    async def acquire(self) -> None:
        """Wait until the lock is free, and take it. Raises LockTaken if another client holds it for too long."""
        started_at = self._transport.now()
        while True:
            sent_at = self._transport.now()
            try:
                done = await self._keys.put(self.name, self._value, ttl=self._ttl, if_absent=True)
            except PreconditionFailed as error:
                await self._wait_for_release(error.current_revision or 0, started_at)
                continue
            self._create_revision, self._renewed_at = done.revision, sent_at
            if self._left_s() > 0:  # Otherwise, the response came so late that the lock may have expired.
                self._not_held = ""
                return

    async def _wait_for_release(self, revision: int, started_at: float) -> None:
        while True:
            wait_s = WAIT_S
            if self.timeout_s is not None:
                wait_s = min(WAIT_S, started_at + self.timeout_s - self._transport.now())
                if wait_s <= 0:
                    raise LockTaken(self.name)
            try:
                revision = (await self._keys.get(self.name, unless_revision=revision, wait_s=wait_s)).revision
            except NotModified:
                continue
            except NotFound:
                return

    async def renew(self) -> None:
        """Try to renew the lock. Raises LockLost if the lock is lost or has expired.

        Other errors are ignored; :meth:`renewal_in_s` says when to retry.
        """
        fence, sent_at = self.fence, self._transport.now()
        try:
            await self._keys.with_timeout(min(self._left_s(), DEFAULT_TIMEOUT_S)).put(
                self.name, self._value, ttl=self._ttl, fence=fence
            )
        except LockLost as error:
            self._not_held = error.reason
            raise
        except ClientError as error:
            if self._left_s() <= 0:
                self._not_held = f"it could not be renewed in time: {error}"
                raise LockLost(self._not_held) from error
        else:
            self._renewed_at = sent_at

    def renewal_in_s(self) -> float:
        """Return the time until the next renewal, in seconds."""
        due_in_s = self._renewed_at + self._ttl * RENEW_AFTER - self._transport.now()
        return due_in_s if due_in_s > 0 else self._ttl * RETRY_AFTER

    async def keep(self) -> None:
        """Renew the lock until cancelled. Raises LockLost."""
        while True:
            await self._transport.pause(self.renewal_in_s())
            await self.renew()

    async def release(self) -> None:
        """Delete the key. Raises LockLost if the lock was lost before. If no node can be reached, the lock expires by itself."""
        fence, self._not_held = self.fence, "it was released"
        try:
            await self._keys.delete(self.name, fence=fence)
        except (Unavailable, OutcomeUnknown):
            return

    def _left_s(self) -> float:
        return self._renewed_at + self._ttl - self._transport.now()


def this_process() -> bytes:
    """Return the name of this machine and the id of this process."""
    return f"{platform.node()} {os.getpid()}".encode()
