"""Writes pairs of keys while leaders are killed, and checks every state of a mirror."""

import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from itertools import count

from minicloud.client import Client, OutcomeUnknown, Unavailable
from tests.support.cluster import TIMEOUT_S, wait_for

STATES = 10
"""How many states the mirror must show before each kill, and after the last."""


def check_mirror_through_kills(cluster, kills, value_bytes):
    states, stopped = [], threading.Event()

    def write():
        numbers = count(1)
        while True:
            value = b"%*d" % (value_bytes, next(numbers))
            with suppress(OutcomeUnknown, Unavailable):
                kv.txn(then=[{"put": {"key": key, "value": value}} for key in ("app/host", "other", "app/port")])
                if stopped.wait(0.01):
                    return value

    def read():
        while not stopped.is_set():
            if settings.wait(0.1):
                state = settings.snapshot()
                states.append((int(state.get("host", 0)), int(state.get("port", 0))))

    def see_more():
        goal = len(states) + STATES
        wait_for(lambda: len(states) >= goal, "the mirror changes")

    leader = cluster.members[cluster.leader()]
    servers = [f"127.0.0.1:{port}" for port in (leader.http_port, *cluster.ports)]
    with Client(servers, timeout_s=TIMEOUT_S) as kv, kv.mirror("app/") as settings, ThreadPoolExecutor() as threads:
        writing, reading = threads.submit(write), threads.submit(read)
        try:
            for _ in range(kills):
                see_more()
                cluster.kill(killed := cluster.leader())
                see_more()
                cluster.start(killed)
                cluster.wait_ready(killed)
        finally:
            stopped.set()
        reading.result()
        last = writing.result()
        wait_for(lambda: settings == {"host": last, "port": last} and not settings.is_stale, "the mirror catches up")
    assert [pair for pair in states if pair[0] != pair[1]] == []
    assert states == sorted(states)
