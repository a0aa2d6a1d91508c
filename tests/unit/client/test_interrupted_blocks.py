"""Locks and leases whose ``with`` is interrupted by a signal handler, or waits for another caller."""

import asyncio
import gc
import sys
import threading
from contextlib import ExitStack, contextmanager, suppress
from itertools import count

import httpx
import pytest
from twisted.internet.defer import Deferred

from minicloud.client import AsyncClient, Client, LockTaken, blocking
from minicloud.client.guards import forks, with_statements
from minicloud.client.renewals import Renewed
from minicloud.client.runtime import Runtime
from tests.support.scripted_servers import document, problem
from tests.unit.client.accepting_node import DONE, SERVER, TIMEOUT_S, TTL_S, AcceptingNode

INTERRUPTED_FILES = {module.__file__ for module in (blocking, forks, with_statements)}
TAKEN = {"status": 409, "code": "lock_taken"}


class TimeIsUp(BaseException):
    """What the signal handler raises."""


@pytest.fixture
def renewals(monkeypatch):
    """Make renewals due at once, and count them in a semaphore instead of sending them."""
    counted = threading.Semaphore(0)

    async def renew(_held):
        counted.release()

    monkeypatch.setattr(Renewed, "renewal_in_s", lambda _held: 0.002)
    monkeypatch.setattr(Renewed, "renew", renew)
    return counted


@contextmanager
def interrupted_at(step):
    """Raise TimeIsUp where Python runs handlers: as a function begins, or after a built-in call."""
    steps = count()

    def profile(frame, event, _argument):
        is_ours = frame.f_code.co_filename in INTERRUPTED_FILES
        is_called_by_us = event == "call" and frame.f_back.f_code.co_filename in INTERRUPTED_FILES
        if event in ("call", "c_return") and (is_ours or is_called_by_us) and next(steps) == step:
            raise TimeIsUp

    gc.disable()  # A finalizer would swallow the exception.
    sys.setprofile(profile)
    try:
        with suppress(TimeIsUp):
            yield
    finally:
        sys.setprofile(None)
        gc.enable()


# An interruption can come between creating a coroutine and running it.
@pytest.mark.filterwarnings("ignore:coroutine .* was never awaited")
@pytest.mark.parametrize("kind", ["lock", "lease"])
def test_a_block_is_released_and_can_be_used_again_wherever_it_is_interrupted(renewals, kind):
    node = AcceptingNode()
    kv = node.client()
    held = kv.lock("lock", TTL_S, timeout_s=0) if kind == "lock" else kv.lease(TTL_S)
    known_threads = set(threading.enumerate())
    for step in count():
        with held:
            assert not held.is_lost
            known_threads.add(held._renewing)  # Freeing it would run a finalizer.
        with interrupted_at(step):
            with held:
                pass
            break
        for thread in set(threading.enumerate()) - known_threads:
            thread.join(TIMEOUT_S)
            assert not thread.is_alive(), step
        assert held.is_lost, step
        assert node.requests[-1].method == "DELETE", step
    assert step > 20


def test_a_lock_that_was_entered_without_a_with_statement_is_renewed(renewals):
    kv = AcceptingNode().client()
    lock = kv.lock("lock", TTL_S)
    with ExitStack() as stack:
        assert hasattr(lock, "__exit__")
        stack.enter_context(lock)
        assert all(renewals.acquire(timeout=TIMEOUT_S) for _ in range(3))
        assert not lock.is_lost


def test_a_lock_outlives_a_reference_to_its_exit_method(renewals):
    """Under gevent, that reference can be another greenlet's call, which is just releasing the lock."""
    lock = AcceptingNode().client().lock("lock", TTL_S)
    exit_method = lock.__exit__
    lock.__enter__()
    del exit_method
    assert all(renewals.acquire(timeout=TIMEOUT_S) for _ in range(3))
    lock.__exit__(None, None, None)


def test_a_lock_in_a_suspended_generator_is_renewed(renewals):
    @contextmanager
    def locked():
        with AcceptingNode().client().lock("lock", TTL_S):
            yield

    with locked():
        assert all(renewals.acquire(timeout=TIMEOUT_S) for _ in range(3))


def test_a_refused_second_entry_leaves_the_first_alone():
    kv = AcceptingNode().client()
    for held, refusal in ((kv.lock("lock", TTL_S, timeout_s=0), LockTaken), (kv.lease(TTL_S), RuntimeError)):
        with held:
            with pytest.raises(refusal), held:
                pass
            assert not held.wait_lost(0)


# Callers that share a lock object. In each test, the caller waits 50 of its 60 s for the object.


class TakenLock:
    """A node that refuses the lock, and takes one second of its own clock for each response."""

    def __init__(self):
        self.now = 0

    def respond(self, request):
        self.now += 1
        return AcceptingNode(TAKEN).respond(request)

    def lock_of(self, kind):
        kv = kind(SERVER, transport=httpx.MockTransport(self.respond), runtime=Runtime(now=lambda: self.now))
        return kv.lock("lock", TTL_S, timeout_s=60)


def test_the_wait_for_another_thread_counts_against_the_timeout():
    class BusyMutex(threading.Semaphore):
        def acquire(self, timeout):
            node.now += 50
            return True

    node = TakenLock()
    lock = node.lock_of(Client)
    lock._in_use.current = BusyMutex
    with pytest.raises(LockTaken), lock:
        pass
    assert node.now == 60


def test_the_wait_for_another_task_counts_against_the_timeout():
    async def wait():
        lock = node.lock_of(AsyncClient)
        async with lock._in_use:
            entering = asyncio.create_task(lock.__aenter__())
            await asyncio.sleep(0)
            node.now += 50
        await entering

    node = TakenLock()
    with pytest.raises(LockTaken):
        asyncio.run(wait())
    assert node.now == 60


def test_the_wait_for_another_twisted_caller_counts_against_the_timeout(network):
    def refuse(request):
        network.clock.rightNow += 1
        return problem(**TAKEN)(request)

    async def outcome():
        await entering

    network.serve(SERVER, document(DONE), document(DONE), always=refuse)
    lock = network.result(network.client(SERVER).lock("lock", TTL_S, timeout_s=60).__aenter__())
    entering = Deferred.fromCoroutine(lock.__aenter__())
    network.clock.advance(50)
    network.result(lock.__aexit__(None, None, None))
    with pytest.raises(LockTaken):
        network.result(outcome())
    assert network.clock.seconds() == pytest.approx(60, abs=1)
