"""The lock with which the instances of a service take turns to restart."""

from __future__ import annotations

from twisted.internet.task import deferLater

from minicloud.cli import jitter
from minicloud.cli.reactor_thread import Task, reactor
from minicloud.cli.rollout.background_requests import Trouble
from minicloud.client import ClientError, TwistedClient, TwistedLock

LOCK_TTL_S = 10.0  # The lock of an instance that is killed expires after this time.


class RestartLock:
    """Holds the lock on the reactor for as long as the main thread wants it."""

    def __init__(self, client: TwistedClient, lock_name: str, instance_name: str) -> None:
        self.is_wanted = False
        self._client = client
        self._lock_name = lock_name
        self._instance_name = instance_name
        self._trouble = Trouble(f"the lock {lock_name!r} cannot be held")
        self._holding: Task[None] | None = None
        # The lock as it was last acquired. Each acquisition creates a new object.
        self._lock: TwistedLock | None = None

    def want(self, is_wanted: bool) -> None:
        """Queue for the lock and hold it, or give it up. Call this several times a second."""
        if is_wanted == self.is_wanted:
            return
        if is_wanted and not self.is_released:
            return  # The last acquisition is still being released.
        self.is_wanted = is_wanted
        if is_wanted:
            self._holding = Task(self._hold())
        elif self._holding is not None:
            self._holding.cancel()

    @property
    def held(self) -> TwistedLock | None:
        lock = self._lock
        return lock if self.is_wanted and lock is not None and not lock.is_lost else None

    @property
    def is_released(self) -> bool:
        return self._holding is None or self._holding.is_done()

    async def _hold(self) -> None:
        """Hold the lock until this is cancelled. If the lock is lost, queue for it again."""
        while self.is_wanted:
            lock = self._client.lock(self._lock_name, LOCK_TTL_S, value=self._instance_name)
            lock.logs_loss = False
            try:
                async with lock:
                    self._trouble.end()
                    self._lock = lock
                    await lock.lost
            except ClientError as error:
                self._trouble.warn(error)
                await deferLater(reactor(), jitter.retry_pause_s())
