"""Clients that watch keys at their own pace. When a connection ends, they continue at the same position on another node.

They act as ``minicloud.web.routes.watch`` and its clients do. A client waits until the node has applied everything that it has seen. It
remembers the id of the newest event or heartbeat. It only starts over if the watch buffer does not reach back so far.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from itertools import chain, zip_longest
from random import Random
from typing import TYPE_CHECKING

from attrs import define, field

from minicloud.kv.records import Change
from minicloud.kv.watch.buffer import Position, WatchedKeys
from minicloud.node.errors import ChangesCompacted, NodeError
from tests.sim.clients import read_barrier
from tests.sim.history_model import covers
from tests.sim.violation import Violation

if TYPE_CHECKING:
    from twisted.internet.defer import Deferred
    from twisted.python.failure import Failure

    from minicloud.node.watches import Watch
    from tests.sim.model import Model
    from tests.sim.plan import Request
    from tests.sim.process import Process
    from tests.sim.world import World

HEARTBEAT_S = 0.25
"""Interval of the heartbeats."""

IMPATIENCE = 0.2
"""Probability that a watcher switches to another node after a missing heartbeat. Heartbeats are missing while a node has no leader."""

BREAK_SHARE = 0.1
"""Probability that the connection breaks while changes arrive. Then some of the newest changes are lost."""

RECONNECT_S = 0.001
"""Pause before connecting to the next node. It is so short that this node may lag behind the watcher."""

RETRY_S = 0.05
"""The same if the node was down."""

PAUSES_S = (0.0, 0.0, 0.02, 0.4)
"""Time that a watcher needs for the changes that it has taken. Without a pause, it takes changes immediately."""

NODE_TIMEOUT_S = 1.5

MAX_CHANGES = 12
"""Limit on the changes in the watch buffer of a node."""

MAX_PART_CHANGES = 3
"""Limit on the changes that a watcher takes at once, and on those that the watch buffer drops at once."""


@define(eq=False)
class Stream:
    """The changes that a watcher has received since it started, or started over."""

    keys: WatchedKeys
    start: Position
    end: Position
    """The watcher has all changes up to this position. It can continue from here on any node."""
    changes: list[Change] = field(factory=list)
    compacted: tuple[int, int] | None = None
    """Set if a node could not continue the stream: the index of that node's newest snapshot, and of its newest applied entry."""
    heartbeat: tuple[int, Position] = field(init=False)
    """The number of changes before the newest heartbeat, and its position. All of these changes have arrived."""

    def __attrs_post_init__(self) -> None:
        """Begin at the start position, as after a heartbeat."""
        self.heartbeat = 0, self.start

    def add(self, changes: Sequence[Change]) -> None:
        """Receive changes."""
        if changes:
            self.changes += changes
            self.end = _resumable(self.changes[-1])

    def beat(self, position: Position) -> None:
        """Receive a heartbeat."""
        self.end = _resumable(position)
        self.heartbeat = len(self.changes), self.end

    def lose_tail(self, random: Random) -> None:
        """Break the connection. Some changes since the newest heartbeat are lost."""
        certain, position = self.heartbeat
        del self.changes[random.randint(certain, len(self.changes)) :]
        self.end = _resumable(self.changes[-1]) if len(self.changes) > certain else position


def _resumable(position: Change | Position) -> Position:
    """Return the position that a client knows from the id of a change or heartbeat."""
    return Position(position.revision, position.number) if position.number else Position(position.revision)


@define(eq=False)
class _Connection:
    """A request of a watcher to a node."""

    process: Process
    had_cluster: bool
    """Whether the node was in a cluster when the request arrived. If not, it may join another one while the request waits."""
    watch: Watch | None = None
    """Set once the node has applied everything that the watcher has seen."""
    is_busy: bool = False
    """Whether the watcher pauses before it takes more changes."""


class SimulatedWatcher:
    """A client that watches some keys."""

    def __init__(self, world: World, keys: WatchedKeys, node: int, random: Random) -> None:
        self.streams: list[Stream] = []
        """The last one is active."""
        self._world = world
        self._keys = keys
        self._random = random
        self._pause_s = random.choice(PAUSES_S)
        self._node = node
        """Number of the next node."""
        self._connection: _Connection | None = None
        self._starts_over = True
        """Whether the next connection must begin a new stream."""
        self._is_hurried = False
        self._is_over = False
        self._connect()
        world.clock.call_in(HEARTBEAT_S, self._beat)

    # The connection

    def _connect(self) -> None:
        if self._is_over:
            return
        machines = self._world.machines
        process = machines[sorted(machines)[self._node % len(machines)]].process
        self._node += 1
        if (
            process is None
            or process.is_foreign
            or (self._is_hurried and not self._world.configuration.get(process.node_id))
        ):
            self._world.clock.call_in(RETRY_S, self._connect)
            return
        self._connection = _Connection(process, bool(process.storage.identity.cluster_id))
        process.run("watcher", self._ask, self._connection)

    def _ask(self, connection: _Connection) -> None:
        """Wait until the node does not lag behind the watcher."""
        node = connection.process.node
        asked: Deferred[None] = (
            read_barrier(node, NODE_TIMEOUT_S)
            if self._starts_over
            else node.wait_applied(self.streams[-1].end.revision, NODE_TIMEOUT_S)
        )
        self._world.expect_response(connection.process, asked)
        asked.addCallback(self._begin, connection).addErrback(self._failed, connection)

    def _begin(self, _: None, connection: _Connection) -> None:
        if connection is not self._connection:
            return
        if connection.process.is_foreign and not connection.had_cluster:
            self._disconnect()
            return
        node = connection.process.node
        after = None
        if self._starts_over:
            start = Position(node.store.revision)
            self.streams.append(Stream(self._keys, start, start))
        if not self._starts_over or self._random.random() < 0.5:  # the watch begins at the same position in both cases
            after = self.streams[-1].end
            if not node.watch_buffer.covers(after):
                raise ChangesCompacted(node.watch_buffer.start.revision)
        self._starts_over = False
        connection.watch = node.watch(self._keys, lambda: self._on_changes(connection), after)
        self.streams[-1].beat(connection.watch.position)
        self._take(connection)

    def _failed(self, failure: Failure, connection: _Connection) -> None:
        failure.trap(NodeError)
        if connection is self._connection:
            self._disconnect(failure.value)

    def _break(self) -> None:
        if self.streams:
            self.streams[-1].lose_tail(self._random)
        self._disconnect()

    def _disconnect(self, error: Exception | None = None) -> None:
        """Connect to another node soon. Start over there if this node no longer had the next changes."""
        connection = self._connection
        self._connection = None
        if connection is not None:
            if isinstance(error, ChangesCompacted):
                self._starts_over = True
                snapshot = connection.process.raft.snapshot
                store = connection.process.node.store
                self.streams[-1].compacted = 0 if snapshot is None else snapshot.index, store.applied_index
            if connection.watch is not None:
                connection.process.run("watcher", connection.watch.stop)
            self._world.clock.call_in(RECONNECT_S, self._connect)

    # Taking changes

    def _on_changes(self, connection: _Connection) -> None:
        if not self._pause_s:
            self._take(connection)
        elif not connection.is_busy:
            connection.is_busy = True
            self._world.clock.call_in(self._pause_s, connection.process.run, "watcher", self._go_on, connection)

    def _go_on(self, connection: _Connection) -> None:
        connection.is_busy = False
        self._take(connection)

    def _take(self, connection: _Connection) -> None:
        """Take all available changes. With a pause, take only the next part."""
        watch = connection.watch
        try:
            while connection is self._connection and watch is not None and watch.has_more:
                self.streams[-1].add(watch.take())
                if self._random.random() < BREAK_SHARE:
                    self._break()
                elif self._pause_s:
                    self._on_changes(connection)
                    break
        except NodeError as error:
            self._disconnect(error)

    def _beat(self) -> None:
        """Receive a heartbeat, or switch to another node."""
        if self._is_over:
            return
        self._world.clock.call_in(HEARTBEAT_S, self._beat)
        connection = self._connection
        if connection is None:
            return
        process = connection.process
        is_silent = process.is_held or process.node.leader is None
        if not process.is_up or (is_silent and self._random.random() < IMPATIENCE):
            self._break()
        elif connection.watch is not None and not is_silent:
            self.streams[-1].beat(connection.watch.position)

    # The end

    def hurry(self) -> None:
        """Take changes without pauses from now on, and only from members: each removed node would cost a timeout."""
        self._is_hurried = True
        connection = self._connection
        self._pause_s = 0.0
        if connection is not None and connection.is_busy:
            connection.process.run("watcher", self._take, connection)

    def has_seen(self, revision: int) -> bool:
        """Return whether the watcher has all changes up to that revision. This includes a heartbeat at this moment."""
        connection = self._connection
        if connection is None or connection.watch is None or connection.process.is_held:
            return False
        self.streams[-1].beat(connection.watch.position)
        return self.streams[-1].end.revision >= revision

    def stop(self) -> None:
        """Stop watching."""
        self._is_over = True
        self._disconnect()


def begin_watching(world: World, request: Request) -> SimulatedWatcher:
    """Watch a key, a prefix or all keys, beginning at some node."""
    random = Random(request.amount)
    key = request.key
    keys = random.choice(
        (WatchedKeys(key, is_prefix=False), *(WatchedKeys(key[:size], is_prefix=True) for size in (0, 1, 2)))
    )
    return SimulatedWatcher(world, keys, int(request.pick * 1000), random)


def check_streams(streams: Iterable[Stream], model: Model) -> None:
    """Check the changes that watchers have received. Raises Violation.

    Each stream must have all changes of its keys exactly once and in order. It may only end for a reason, and must end at a restore.
    """
    for stream in streams:
        start = stream.start
        end = stream.end
        keys = stream.keys
        if any(start.revision < restored_at <= end.revision for restored_at in model.restores):
            raise Violation("watchers start over after a restore", f"{keys} continues from {start} to {end}")
        expected = [
            change
            for changes in model.changes[model.index_of(start.revision) : model.index_of(end.revision) + 1]
            for change in changes
            if start < (change.revision, change.number) <= end and _concerns(change, keys)
        ]
        if stream.changes != expected:
            pairs = zip_longest(stream.changes, expected)
            found, missed = next(pair for pair in pairs if pair[0] != pair[1])
            detail = f"from {start} to {end}, {keys} gets {found} instead of {missed}"
            raise Violation("watchers see every change once and in order", detail)
        if stream.compacted is not None:
            snapshot_index, applied_index = stream.compacted
            later = chain.from_iterable(model.changes[model.index_of(end.revision) : applied_index + 1])
            missed = sum((change.revision, change.number) > end for change in later)
            is_restored = any(
                end.revision < restored_at <= model.revisions[applied_index] for restored_at in model.restores
            )
            forgettings = model.history.states[applied_index].forgettings
            is_forgotten = any(
                (change.revision, change.number) > end and _concerns(change, keys) and change.record is not None
                for each in forgettings
                for change in chain.from_iterable(model.changes[: model.index_of(each.revision) + 1])
                if covers(each, change.key)
            )
            is_after_snapshot = Position(model.revisions[snapshot_index]) <= end
            if not is_restored and not is_forgotten and is_after_snapshot and missed <= MAX_CHANGES - MAX_PART_CHANGES:
                detail = f"{keys} has everything up to {end}, the snapshot is at {snapshot_index}, and {missed} changes come after it"
                raise Violation("watchers start over only if necessary", detail)


def _concerns(change: Change, keys: WatchedKeys) -> bool:
    return change.key[: len(keys.name) if keys.is_prefix else None] == keys.name
