"""Locks. A client acquires a lock by creating a key with a ttl.

The holder renews the key, and sends the key's ``create_revision`` as ``fence`` with each write. Once the lock is lost, that revision no
longer matches, and nodes reject the write.
"""

from __future__ import annotations

import logging
import os
import platform
from contextlib import suppress
from math import inf

from attrs import evolve

from minicloud.client import responses
from minicloud.client.arguments import Duration, seconds_of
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
from minicloud.client.requests import ClientRequest, condition, key_path, put_request, query
from minicloud.client.routing import LONGEST_PAUSE_S, SILENCE_S
from minicloud.client.transport import Transport
from minicloud.durations import DEFAULT_TIMEOUT_S, format_ttl

RENEW_AFTER = 1 / 3
"""A lock is renewed after this fraction of its ttl, which leaves time for retries."""

WAIT_S = 30.0
"""Longest time that one request waits for the release of a lock, in seconds. Longer waits use several requests."""

SILENT_AFTER = 1 / 6
"""After this fraction of the ttl without a response, the next server is tried. So a holder can try a few servers before its lock expires,
and a waiter soon leaves a frozen node."""

MIN_SILENCE_S = 0.25
"""Least time that a server gets, however short the ttl is. Otherwise, no request might succeed on a slow disk or link."""

RETRY_AFTER = 1 / 20
"""A failed renewal is retried after this fraction of the ttl."""


_log = logging.getLogger("minicloud")


class LockState:
    """This client's state of one lock.

    ``ttl``: seconds until the lock expires if it is not renewed. ``value``: the key's value, for information only.
    ``timeout_s``: how long to wait for the lock; None waits forever. ``urgent``: the client for renewals and the release, if ``keys``
    could make them wait.
    """

    def __init__(
        self,
        keys: Keys,
        transport: Transport,
        name: str,
        ttl: Duration,
        value: bytes | str | None = None,
        timeout_s: float | None = None,
        *,
        urgent: Keys | None = None,
    ) -> None:
        self._ttl = seconds_of("ttl", ttl)
        self._silence_s = min(SILENCE_S, max(self._ttl * SILENT_AFTER, MIN_SILENCE_S))
        self._keys = keys
        self._urgent = urgent or keys
        self._transport = transport
        self.name = name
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
        """Wait until the lock is free, and take it. Raises LockTaken if another client holds it for too long.

        It waits through an outage of the cluster, too. But if no server can be reached at the first attempt, the addresses may be wrong,
        so it raises Unavailable.
        """
        until = inf if self.timeout_s is None else self._transport.now() + self.timeout_s
        is_first = True
        while True:
            try:
                if await self._take():
                    return
                is_first = False
                await self._wait_for_release(until)
            except (Unavailable, OutcomeUnknown) as error:
                is_unreachable = isinstance(error, Unavailable) and not error.timed_out
                if (is_first and is_unreachable) or self._transport.now() >= until:
                    raise
                await self._transport.pause(min(self._silence_s, LONGEST_PAUSE_S))
            is_first = False

    async def _take(self) -> bool:
        """Try to create the key, and return whether the lock is held."""
        request = put_request(self.name, self._value, self._ttl, condition(None, if_absent=True), None)
        request = evolve(request, silence_s=self._silence_s)
        sent_at = self._transport.now()
        try:
            done = responses.put_result(self.name, await self._keys._send(request))
            if self._transport.now() - sent_at > self._ttl * (1 - RENEW_AFTER):
                # The request has waited, in a queue or for a leader. Only a renewal tells that the lock lasts a while longer.
                sent_at = self._transport.now()
                responses.put_result(self.name, await self._urgent._send(self._renewal(f"{self.name}:{done.revision}")))
        except (PreconditionFailed, LockLost):
            return False
        except (ClientError, GeneratorExit):
            raise
        except BaseException:
            # Cancelled, or Ctrl+C. The key may exist by now. With its Idempotency-Key, the same request tells whether it is ours.
            with suppress(ClientError):
                done = responses.put_result(self.name, await self._hasty._send(request))
                await self._delete_in_haste(f"{self.name}:{done.revision}")
            raise
        self._create_revision, self._renewed_at = done.revision, sent_at
        if self._left_s() > 0:  # Otherwise, the response came so late that the lock may have expired.
            self._not_held = ""
        return not self._not_held

    @property
    def _hasty(self) -> Keys:
        """The client for cleaning up after a cancellation, which must not take long."""
        return self._urgent.with_timeout(min(self._ttl, SILENCE_S))

    async def _delete_in_haste(self, fence: str) -> None:
        with suppress(ClientError):
            await self._hasty.delete(self.name, fence=fence)

    async def _wait_for_release(self, until: float) -> None:
        if self._transport.now() >= until:
            raise LockTaken(self.name)
        with suppress(NotFound):
            item = await self._keys.item(self.name)
            if item.expires_in_s is None:
                _log.warning("The key %r never expires, so it is not a lock. Waiting until it is deleted.", self.name)
            revision = item.revision
            while (left_s := until - self._transport.now()) > 0:
                wait_s = min(WAIT_S, left_s, max(self._ttl * RENEW_AFTER, MIN_SILENCE_S))
                target = key_path(self.name) + query({"wait": format_ttl(wait_s), "after": str(revision)})
                request = ClientRequest("GET", target, waits=True, delay_s=wait_s, silence_s=self._silence_s)
                with suppress(NotModified):
                    revision = responses.value(self.name, await self._keys._send(request, wait_s)).revision
            raise LockTaken(self.name)

    async def renew(self) -> None:
        """Try to renew the lock. Raises LockLost if the lock is lost or has expired.

        Other errors are ignored; :meth:`renewal_in_s` says when to retry.
        """
        fence, sent_at = self.fence, self._transport.now()
        request = self._renewal(fence)
        try:
            keys = self._urgent.with_timeout(min(self._left_s(), DEFAULT_TIMEOUT_S))
            responses.put_result(self.name, await keys._send(request))
        except LockLost as error:
            self._not_held = error.reason
            raise
        except ClientError as error:
            if self._left_s() <= 0:
                self._not_held = f"it could not be renewed in time: {error}"
                raise LockLost(self._not_held) from error
        else:
            self._renewed_at = sent_at

    def _renewal(self, fence: str) -> ClientRequest:
        return evolve(put_request(self.name, self._value, self._ttl, (), fence), silence_s=self._silence_s)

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
            await self._urgent.delete(self.name, fence=fence)
        except (Unavailable, OutcomeUnknown):
            return
        except (ClientError, GeneratorExit):
            raise
        except BaseException:
            await self._delete_in_haste(fence)
            raise

    def _left_s(self) -> float:
        return self._renewed_at + self._ttl - self._transport.now()


def this_process() -> bytes:
    """Return the name of this machine and the id of this process."""
    return f"{platform.node()} {os.getpid()}".encode()
