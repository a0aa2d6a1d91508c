"""Programs that follow keys with a watch or a mirror. Most go on until the run ends."""

from __future__ import annotations

from contextlib import suppress
from math import inf
from typing import TYPE_CHECKING

from minicloud.client import ClientClosed, ClientError, Compacted, WatchEvent
from minicloud.client.routing.timeouts import LONGEST_PAUSE_S
from minicloud.kv.records import Change
from tests.sim.programs.log import values_of
from tests.sim.programs.program import HAS_REASON, PREFIX, UPLOAD_S, MethodCall, Program, Unverifiable
from tests.sim.violation import Violation

if TYPE_CHECKING:
    from minicloud.client.mirrors import AsyncMirror

MIRROR_LAG_S = 8.5
"""For how long a mirror that is not stale may lack a change: the 8 s that the guide states, and a margin for the clocks."""

ON_A_SERVER_S = 10.0
"""How long a mirror or a watch stays with a server that is not up to date, according to the manual."""

LOOK_S = 0.5
"""A program looks at its watch or mirror at least this often."""

BEGIN_AGAIN_S = 0.3
"""Pause after a watch or a mirror has failed."""

SECOND_START_S = 0.001
"""Less than a mirror needs for its first listing."""

SYNCS = 6
"""How often the program ``sync_mirror`` calls ``sync``."""

SYNCED = "after sync, a mirror has all earlier writes"
MOVES_ON = "mirrors and watches move to a server that works"
NO_GAPS = "a watch has no gap or duplicate"
TRUE_STATES = "a mirror shows only states that existed"


class FollowingProgram:
    """What the run needs to know of such a program."""

    def __init__(self, program: Program) -> None:
        self.program = program
        self.log = program.log
        self.who = program.host.node_id
        self.has_begun = False
        """Whether its current watch or mirror has started."""
        self._progress_s = 0.0
        """When it last began, got an event, or was up to date, by the world's clock."""
        program.fleet.followers.append(self)

    @property
    def is_checked(self) -> bool:
        """Whether all that it sees must come from the simulated cluster."""
        return not self.program.fleet.servers.has_other_cluster_answered

    def lacks(self) -> str:
        """Return what it has not seen yet; empty if it is up to date."""
        raise NotImplementedError

    @property
    def is_excused(self) -> bool:
        """Whether it cannot catch up, and does not claim to be up to date."""
        return self.program.host.knows_no_member

    def note_progress(self) -> None:
        """Take note that it is not stuck now."""
        self._progress_s = self.program.fleet.world.clock.rightNow

    def check_progress(self, *, is_behind: bool) -> None:
        """Check that it does not stay behind while a majority serves, even if a fault goes on."""
        if not (is_behind and self.is_checked):
            self.note_progress()
            return
        health = self.program.fleet.health
        # Its connection may be dead although the server has recovered, as after a loss of power.
        extra_s = ON_A_SERVER_S + LONGEST_PAUSE_S
        if why := health.why_overdue(self.program.host, self._progress_s, each_server_s=ON_A_SERVER_S, extra_s=extra_s):
            raise Violation(MOVES_ON, f"{why}: {self.lacks()}")

    async def follow(self) -> None:
        """Follow the keys until the run ends, or until an error."""
        raise NotImplementedError

    async def run(self) -> None:
        """Follow the keys, and begin again after each error."""
        fleet = self.program.fleet
        while not fleet.is_ending:
            self.has_begun = False
            self.note_progress()
            try:
                await self.follow()
            except ClientError as error:
                fleet.world.note("must begin again", self.who, repr(error))
                fleet.world.counts[f"follower: {type(error).__name__}"] += 1
                if self.is_checked:
                    self.check_error(error)
                await self.program.pause(BEGIN_AGAIN_S)

    def check_error(self, error: ClientError) -> None:
        """Only the start may fail. After that, a watch or a mirror waits for the end of an outage."""
        if self.has_begun:
            raise Violation(HAS_REASON, f"{self.who} stops following keys: {error!r}")
        self.program.check_outage(f"{self.who} follows keys", error, self._progress_s)


class ChangeWatcher(FollowingProgram):
    """Watches the changes after a revision. From time to time, it closes its watch, and resumes after the last event with another."""

    def __init__(self, program: Program) -> None:
        super().__init__(program)
        self._key = program.key if program.random.random() < 0.2 else None
        self._start = 0
        """The index after which it watches."""
        self._count = 0
        """Number of events since then."""
        self._is_own = True
        """Whether the watch has begun in the simulated cluster. It must then fail rather than go on in another."""

    def _expected(self) -> list[Change]:
        changes = self.log.changes_after(self._start)
        if self._key is not None:
            return [change for change in changes if change.key == self._key]
        return [change for change in changes if change.key.startswith(PREFIX)]

    def lacks(self) -> str:
        missing = self._expected()[self._count :] if self._is_own else []
        return f"the watch of {self.who} lacks {missing[0]}" if missing else ""

    async def follow(self) -> None:
        program = self.program
        after: int | str = program.recent_revision()
        self._start = self.log.index_of(after)
        self._count = 0
        watched = {"prefix": PREFIX} if self._key is None else {"key": self._key}
        while not program.fleet.is_ending:
            self._is_own = True
            self.has_begun = False
            async with program.kv.watch(**watched, after=after) as watch:
                self.has_begun = True
                self._is_own = self.is_checked
                while not program.fleet.is_ending:
                    if (event := await watch.poll(LOOK_S)) is None:
                        self.check_progress(is_behind=bool(self.lacks()))
                        continue
                    self._check(event)
                    after = event.id
                    if program.random.random() < 0.1 and not program.fleet.is_catching_up:
                        await program.pause(program.ttl_s)  # A slow reader lets the buffers fill up.
                    self.note_progress()
                    if program.random.random() < 0.05 and self.is_checked:
                        break

    def check_error(self, error: ClientError) -> None:
        # ``tests.sim.watchers`` checks that a node has really dropped the changes.
        if not isinstance(error, Compacted):
            super().check_error(error)

    def _check(self, event: WatchEvent) -> None:
        if not self._is_own:
            return
        change, following, *_ = *self._expected()[self._count :], None, None
        self._count += 1
        found = (event.kind, event.key, event.revision, event.value, event.previous_revision)
        if change is None:
            raise Violation(NO_GAPS, f"{self.who} gets {found}, but has had all changes")
        expected = (
            change.kind,
            change.key,
            change.revision,
            change.record and change.record.value,
            change.previous_revision,
        )
        if found != expected:
            raise Violation(NO_GAPS, f"{self.who} gets {found}, not {expected}")
        began = self.log.model.revisions[self._start]
        if any(began < revision < event.revision for revision in self.log.model.restores):
            raise Violation(NO_GAPS, f"{self.who} gets {found}, and was not told of a restore before it")
        if event.ends_revision != (following is None or following.revision != event.revision):
            raise Violation(NO_GAPS, f"{self.who} gets {found} with ends_revision={event.ends_revision}")


class StateWatcher(FollowingProgram):
    """Builds the keys from a watch with ``initial``. After each whole revision, they must be in a state that the store had."""

    def __init__(self, program: Program) -> None:
        super().__init__(program)
        self._values: dict[str, bytes] | None = None

    def lacks(self) -> str:
        wanted = values_of(self.log.state, PREFIX)
        return "" if self._values == wanted else f"the watch of {self.who} has made {self._values}, not {wanted}"

    async def follow(self) -> None:
        values: dict[str, bytes] = {}
        revisions: dict[str, int] = {}
        index = self.log.newest
        async with self.program.kv.watch(PREFIX, initial=True) as watch:
            self.has_begun = True
            while not self.program.fleet.is_ending:
                if (event := await watch.poll(LOOK_S)) is None:
                    self.check_progress(is_behind=bool(self.lacks()))
                    continue
                self.note_progress()
                if self.is_checked and event.kind == "put" and event.revision <= revisions.get(event.key, 0):
                    raise Violation(NO_GAPS, f"{self.who} gets {event} after revision {revisions[event.key]}")
                revisions[event.key] = event.revision
                if event.value is None:
                    values.pop(event.key, None)
                else:
                    values[event.key] = event.value
                if event.kind == "synced":
                    self.program.note_listing(len(values))
                if event.ends_revision:
                    self._values = dict(values)
                    index = self._find(values, index) if self.is_checked else index

    def _find(self, values: dict[str, bytes], first: int) -> int:
        """Return the index of the first state from ``first`` on that has these values."""
        for index, state in enumerate(self.log.states_since(first), first):
            if values_of(state, PREFIX) == values:
                return index
        raise Violation(NO_GAPS, f"the events of {self.who} make {values}, which no state has since entry {first}")


class MirrorReader(FollowingProgram):
    """Reads a mirror after each change, and in between."""

    def __init__(self, program: Program) -> None:
        super().__init__(program)
        self._mirror: AsyncMirror | None = None
        self._index = 0
        """The mirror must not show a state before this entry."""

    def lacks(self) -> str:
        if self._mirror is None:
            return f"the mirror of {self.who} has not begun"
        wanted = values_of(self.log.state, PREFIX)
        if self._mirror.is_stale or self._shown() != wanted:
            return f"the mirror of {self.who} has {self._shown()}, not {wanted}; is_stale is {self._mirror.is_stale}"
        return ""

    @property
    def is_excused(self) -> bool:
        return super().is_excused and (self._mirror is None or self._mirror.is_stale)

    def _shown(self) -> dict[str, bytes]:
        return {PREFIX + key: value for key, value in self._mirror.snapshot().items()}

    async def follow(self) -> None:
        self._index = self.log.newest
        mirror = self.program.kv.mirror(PREFIX)
        if self.program.random.random() < 0.5:
            async with mirror:
                await self._read(mirror)
            return
        try:
            self.program.start(self._start_too(mirror, self._index))
            await self._read(await mirror.start())
        finally:
            await mirror.close()

    async def _start_too(self, mirror: AsyncMirror, began: int) -> None:
        """Call ``start`` while another task is starting the mirror. Both must return only with the keys."""
        await self.program.pause(SECOND_START_S)
        try:
            await mirror.start()
        except ClientError:
            return  # The other task checks the error.
        except RuntimeError:
            return  # The first start has failed already, and that has closed the mirror.
        self.program.fleet.world.reached.add("mirrors that start twice")
        snapshot = mirror.snapshot()
        if self.is_checked and self.log.index_of(snapshot.revision) < began:
            raise Violation(TRUE_STATES, f"{self.who} starts with the old revision {snapshot.revision}")

    async def _read(self, mirror: AsyncMirror) -> None:
        self._mirror = mirror
        self.has_begun = True
        self.program.note_listing(len(mirror))
        self.program.start(self._loop_slowly(mirror))
        while not self.program.fleet.is_ending:
            self._check()
            self.check_progress(is_behind=mirror.is_stale)
            await mirror.wait(LOOK_S)

    async def _loop_slowly(self, mirror: AsyncMirror) -> None:
        """Wait in the body of a loop over the keys. That must not make another task read old values."""
        while self._mirror is mirror and not self.program.fleet.is_ending:
            await self.program.pause(BEGIN_AGAIN_S)
            for _key in mirror:
                await self.program.pause(LOOK_S)

    def _check(self) -> None:
        if not self.is_checked:
            return
        shown = self._shown()
        revision = self._mirror.snapshot().revision
        index = self.log.index_of(revision)
        true = None if index is None else values_of(self.log.model.states[index], PREFIX)
        if shown != true:
            raise Violation(TRUE_STATES, f"{self.who} has {shown} at revision {revision}, not {true}")
        if index < self._index:
            raise Violation("a mirror never goes back", f"{self.who} shows entry {index} after entry {self._index}")
        self._index = index
        if old := [key for key, value in self._mirror.items() if self._mirror.get(key) != value]:
            raise Violation("a mirror never goes back", f"{self.who} reads old values of {old}")
        world = self.program.fleet.world
        due = self.log.newest_at(world.clock.rightNow - MIRROR_LAG_S - self.program.leaped_s)
        if self._mirror.is_stale or index >= due:
            return
        if all(values_of(state, PREFIX) != shown for state in self.log.states_since(due)):
            detail = f"{self.who} shows entry {index} and is not stale, but entry {due} is over {MIRROR_LAG_S} s old"
            raise Violation("a mirror is current or stale", detail)


async def watch(program: Program) -> None:
    """See ChangeWatcher."""
    await ChangeWatcher(program).run()


async def watch_initial(program: Program) -> None:
    """See StateWatcher."""
    await StateWatcher(program).run()


async def mirror(program: Program) -> None:
    """See MirrorReader."""
    await MirrorReader(program).run()


async def sync_mirror(program: Program) -> None:
    """Call ``sync`` after a put, a delete or a pause. At times, a second task calls it, too."""
    kv = program.kv
    random = program.random
    # With the prefix of one key, most writes are outside the mirror, but still raise the revision.
    prefix = random.choice((PREFIX, program.key))
    mirror = kv.mirror(prefix)

    async def sync(*refusals: type[ClientError]) -> None:
        call = await program.call("sync", mirror.sync(), refusals=refusals)
        if not call.has_failed:
            _check_synced(program, call, mirror, prefix)

    async def sync_too() -> None:
        await program.pause(SECOND_START_S)
        with suppress(Unverifiable):
            await sync(ClientClosed)  # The first task may end meanwhile.

    def put(note: str):
        return kv.put(program.key, program.new_value(), note=note)

    def delete(note: str):
        return kv.delete(program.key, note=note)

    if (await program.call("mirror", mirror.start(), extra_s=inf)).has_failed:
        return
    try:
        for _ in range(SYNCS):
            await program.pause(random.choice((0.0, 0.05, program.ttl_s)))
            if write := random.choice((put, delete, None)):
                await program.write(f"{write.__name__} {program.key}", write, extra_s=UPLOAD_S)
            if random.random() < 0.3:
                program.start(sync_too())
            await sync()
    finally:
        await mirror.close()


def _check_synced(program: Program, call: MethodCall, mirror: AsyncMirror, prefix: str) -> None:
    """Check that no change from before the call is still to come, even one that was taken back."""
    log = program.log
    snapshot = mirror.snapshot()
    shown = {prefix + key: value for key, value in snapshot.items()}
    index = log.index_of(snapshot.revision)
    if index is None or shown != values_of(log.model.states[index], prefix):
        raise Violation(TRUE_STATES, f"it has {shown} at revision {snapshot.revision}: {call}")
    for missed in range(index + 1, call.began + 1):
        applied = log.applied(missed)
        is_restore = applied.revision in log.model.restores
        if is_restore or any(key.startswith(prefix) for key in applied.changes):
            raise Violation(SYNCED, f"it shows entry {index}, and lacks entry {missed}: {call}")
    program.fleet.world.reached.add("mirrors that sync")
