"""The three clients behind one blocking interface, so that one test can hold all of them to the same contract."""

import asyncio
import inspect
from collections.abc import AsyncIterator, Iterator
from contextlib import ExitStack, contextmanager

from twisted.internet.defer import Deferred
from twisted.internet.selectreactor import SelectReactor

from minicloud.client import AsyncClient, Client, TwistedClient

CLIENTS = (Client, AsyncClient, TwistedClient)


class Synchronous:
    """An asynchronous client, or something that it has returned, whose methods block. ``run`` runs a coroutine."""

    def __init__(self, run, wrapped):
        self._run = run
        self.wrapped = wrapped

    def _blocking(self, result):
        if isinstance(result, AsyncIterator | AsyncClient | TwistedClient) or hasattr(result, "__aenter__"):
            return Synchronous(self._run, result)
        if not inspect.isawaitable(result):
            return result

        async def awaited():
            try:
                return (await result,)
            except StopAsyncIteration:
                return ()

        return self._blocking(next(iter(self._run(awaited()))))

    def __getattr__(self, name):
        found = getattr(self.wrapped, name)
        if not callable(found):
            return found
        return lambda *arguments, **options: self._blocking(found(*arguments, **options))

    def __enter__(self):
        return self._blocking(self.wrapped.__aenter__())

    def __exit__(self, *reason):
        return self._blocking(self.wrapped.__aexit__(*reason))

    def __iter__(self):
        return self

    def __next__(self):
        return self._blocking(anext(self.wrapped))


@contextmanager
def _own_reactor():
    """Yield a reactor, and a function that turns it until a coroutine ends. A test cannot do that with the one that it runs in."""

    def run(work):
        outcome = []
        Deferred.fromCoroutine(work).addBoth(outcome.append)
        while not outcome:
            reactor.iterate(0.005)
        return outcome[0] if isinstance(outcome[0], tuple) else outcome[0].raiseException()

    reactor = SelectReactor()
    reactor.startRunning(installSignalHandlers=False)
    try:
        yield reactor, run
    finally:
        reactor.stop()
        reactor.iterate()
        reactor.waker.connectionLost(None)


@contextmanager
def client_of(kind, *arguments, from_env=False, **options) -> Iterator:
    """Yield a client of that class, which is used like a ``Client``."""
    with ExitStack() as stack:
        if kind is TwistedClient:
            options["reactor"], run = stack.enter_context(_own_reactor())
        else:
            run = stack.enter_context(asyncio.Runner()).run
        client = (kind.from_env if from_env else kind)(*arguments, **options)
        with client if kind is Client else Synchronous(run, client) as kv:
            yield kv


def clear(kv, prefix):
    """Delete what earlier tests have left under a prefix, including held locks."""
    if kv.delete_prefix(prefix).kept_locks:
        for lock in list(kv.locks(prefix)):
            kv.delete(lock.key)
