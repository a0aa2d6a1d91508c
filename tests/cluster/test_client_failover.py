"""A TwistedClient changes keys while leaders are killed, and applies each change once. Real processes."""

from collections.abc import Iterator
from itertools import count
from pathlib import Path
from typing import Any

import pytest
import pytest_twisted
from attrs import define, field
from twisted.internet import reactor
from twisted.internet.defer import Deferred, gatherResults
from twisted.internet.threads import deferToThread
from twisted.python.failure import Failure

from minicloud.client import Item, OutcomeUnknown, PreconditionFailed, TwistedClient
from tests.support.cluster import TIMEOUT_S, Cluster, cluster_in

KILLS = 3
WRITERS = 8
"""So many that some requests are pending when the leader is killed."""

CHANGES = 5
"""The number of changes that each writer makes before a kill, and again after it."""


@define
class Changer:
    """Appends numbers to a key of its own. Each write has the condition that the key has not changed since it was read."""

    client: TwistedClient
    key: str
    acknowledged: list[bytes] = field(factory=list)
    unknown: list[bytes] = field(factory=list)
    """Numbers whose write had an unknown outcome."""
    rejected: list[bytes] = field(factory=list)
    """Numbers whose condition did not hold."""
    revision: int = 0
    """The revision of the last acknowledged write."""
    stopped: bool = False
    _waiting: list[tuple[int, Deferred[None]]] = field(factory=list)

    def start(self) -> Deferred[None]:
        """Start. The Deferred fires after the end. A failure also fires the Deferreds of ``more``."""
        return Deferred.fromCoroutine(self._run()).addErrback(self._fail)

    async def _run(self) -> None:
        self.revision = (await self.client.put(self.key, b"", if_absent=True)).revision
        for number in count(1):
            if self.stopped:
                return
            await self._append(b"%d" % number)
            self._fire_due()

    async def _append(self, number: bytes) -> None:
        found = await self.client.get(self.key)
        assert found.revision >= self.revision, "a read shows every write that was acknowledged before"
        try:
            done = await self.client.put(self.key, b"%b %b" % (found.value, number), if_revision=found.revision)
        except OutcomeUnknown:
            self.unknown.append(number)
        except PreconditionFailed:
            self.rejected.append(number)
        else:
            assert done.revision > found.revision
            self.acknowledged.append(number)
            self.revision = done.revision

    def more(self, changes: int) -> Deferred[None]:
        """Return a Deferred that fires after a number of further acknowledged changes."""
        waiting: Deferred[None] = Deferred()
        self._waiting.append((len(self.acknowledged) + changes, waiting))
        return waiting.addTimeout(TIMEOUT_S, reactor)

    def _fire_due(self) -> None:
        due = [waiting for goal, waiting in self._waiting if len(self.acknowledged) >= goal]
        self._waiting = [(goal, waiting) for goal, waiting in self._waiting if waiting not in due]
        for waiting in due:
            waiting.callback(None)

    def _fail(self, failure: Failure) -> Failure:
        for _goal, waiting in self._waiting:
            waiting.errback(failure)
        return failure

    def check(self, item: Item) -> None:
        """Fail unless each acknowledged change was applied once, and each unknown one at most once."""
        numbers = (item.value or b"").split()
        assert numbers == sorted(set(numbers), key=int), "no number is repeated, and all are in order"
        assert set(self.acknowledged) <= set(numbers) <= {*self.acknowledged, *self.unknown}
        assert self.rejected == [], "only a second copy of a request could violate the condition"
        assert item.version == 1 + len(numbers), "no other write was applied"


@pytest.fixture
def cluster(tmp_path: Path) -> Iterator[Cluster]:
    with cluster_in(tmp_path) as cluster:
        yield cluster


def kill_the_leader(cluster: Cluster) -> str:
    leader = cluster.leader()
    cluster.kill(leader)
    return leader


def restart(cluster: Cluster, name: str) -> None:
    cluster.start(name)
    cluster.wait_ready(name)


@pytest_twisted.ensureDeferred
async def test_a_client_continues_after_every_kill_and_applies_each_change_once(cluster: Cluster) -> None:
    client = TwistedClient([f"127.0.0.1:{port}" for port in cluster.ports], timeout_s=TIMEOUT_S, reactor=reactor)
    changers = [Changer(client, f"changed/{number}") for number in range(WRITERS)]
    running = [changer.start() for changer in changers]

    async def wait_for_more_changes() -> None:
        await gatherResults([changer.more(CHANGES) for changer in changers])

    await wait_for_more_changes()
    for _ in range(KILLS):
        killed = await deferToThread(kill_the_leader, cluster)
        await wait_for_more_changes()
        await deferToThread(restart, cluster, killed)
        await wait_for_more_changes()
    for changer in changers:
        changer.stopped = True
    await gatherResults(running)
    await check_all(client, changers)
    await client.close()


async def check_all(client: TwistedClient, changers: list[Changer]) -> None:
    items: Any = {item.key: item for item in (await client.page("changed/")).items}
    for changer in changers:
        changer.check(items[changer.key])
    assert all(len(changer.acknowledged) >= CHANGES * (1 + 2 * KILLS) for changer in changers)
