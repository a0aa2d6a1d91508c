"""The other applications of a busy cluster. Each has its own token."""

from __future__ import annotations

import threading
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager, suppress
from itertools import count

from minicloud import Client
from minicloud.client import LeaseLost, LockLost
from tests.support.cluster import TIMEOUT_S

KEPT_PREFIX = "zoo/"
UNKEPT_PREFIX = "sensors/"
"""Its keys keep no history."""

PREFIXES = (KEPT_PREFIX, UNKEPT_PREFIX)

PAUSE_S = 0.2
"""Between two rounds of an application. Every command of a guide takes longer."""

EARLIER_ROUNDS = 12
"""Before the first example. A key keeps ten earlier versions, so the history has lost some by then."""


def count_visits(kv: Client, number: int) -> None:
    kv.add(f"{KEPT_PREFIX}visits")


def announce(kv: Client, number: int) -> None:
    """Write keys that expire, by their own TTL and with a lease."""
    kv.put(f"{KEPT_PREFIX}alive/{number}", b"", ttl=1)
    with suppress(LeaseLost), kv.lease() as lease:  # A guide restores a backup, which ends leases and locks.
        kv.put(f"{KEPT_PREFIX}address", b"10.0.0.8", lease=lease)


def take_turns(kv: Client, number: int) -> None:
    with suppress(LockLost), kv.lock(f"{KEPT_PREFIX}keeper/{number}") as lock:
        kv.put(f"{KEPT_PREFIX}fed", str(number), fence=lock)


def work_off_queue(kv: Client, number: int) -> None:
    kv.put(f"{KEPT_PREFIX}queue/{number}", b"feed the lions")
    kv.delete(f"{KEPT_PREFIX}queue/{number - 1}")


def measure(kv: Client, number: int) -> None:
    kv.put(f"{UNKEPT_PREFIX}latest", str(number))
    kv.put(f"{UNKEPT_PREFIX}{number}", b"21 C")
    kv.delete(f"{UNKEPT_PREFIX}{number - 1}")


APPLICATIONS: tuple[Callable[[Client, int], None], ...] = (count_visits, announce, take_turns, work_off_queue, measure)


@contextmanager
def neighbours(admin: Client, servers: str) -> Iterator[None]:
    """Run the applications during the block. An error in one of them fails the test."""
    has_ended = threading.Event()
    have_begun = threading.Barrier(len(APPLICATIONS) + 1)

    def run(application: Callable[[Client, int], None]) -> None:
        token = admin.create_token(application.__name__, prefixes=PREFIXES)
        with Client(servers, token=token.secret, timeout_s=TIMEOUT_S) as kv:
            for number in count():
                application(kv, number)
                if number == EARLIER_ROUNDS:
                    have_begun.wait(TIMEOUT_S)
                if number >= EARLIER_ROUNDS and has_ended.wait(PAUSE_S):
                    return

    admin.set_history_rule(UNKEPT_PREFIX, versions=0)
    with ThreadPoolExecutor(len(APPLICATIONS)) as threads:
        running = [threads.submit(run, application) for application in APPLICATIONS]
        try:
            have_begun.wait(TIMEOUT_S)
            yield
        finally:
            has_ended.set()
            for each in running:
                each.result()
