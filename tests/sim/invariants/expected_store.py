"""Each store matches the model after each entry, and no key, lease or token expires early or much too late."""

from __future__ import annotations

from random import Random
from typing import TYPE_CHECKING

from minicloud.kv.commands import Expire
from minicloud.kv.ranges import KeyRange
from minicloud.raft.entries import Entry
from minicloud.raft.role import Role
from minicloud.wire.handshake import HISTORY_FORMAT
from tests.sim.history_model import check_history
from tests.sim.model import Model, others_of
from tests.sim.violation import Violation
from tests.support.stores import command_of

if TYPE_CHECKING:
    from tests.sim.invariants.state_machine_safety import StateMachineSafety
    from tests.sim.process import Process
    from tests.sim.world import World

FASTEST_CLOCK = 1.03
"""The highest clock rate, see World.add_machine."""

ELECTION_DELAY_S = 1.0
"""How much later a key may expire for each election."""

MAX_FAILED_ELECTIONS = 10
"""If a term is further ahead of the one before, a start has skipped terms."""

LATE_S = 0.5
"""How late a key may expire without an election."""

MAX_GAP_S = 0.25
"""How much of the time between two entries counts as time with a leader. In a longer gap, the leader may have been stalled."""


class ExpectedStore:
    """Applies to the model all entries that a node has applied, and compares each node with it."""

    def __init__(self, world: World, state_machine: StateMachineSafety) -> None:
        self.model = Model()
        self.applied_at_s = [0.0]
        """When the first node has applied each entry, by index."""
        self._world = world
        self._questions = Random(0)
        self._entries = state_machine.applied
        self._began: dict[int, tuple[float, float]] = {}
        """When the TTL of a key began, by ttl_revision. Also how far the clocks had leaped by then. Both in seconds."""
        self._led_s = 0.0
        """For how long the cluster has had a working leader."""
        self._led_at: dict[int, tuple[float, int]] = {}
        """That time and the number of elections before each entry, by revision."""
        self._term = self._elections = 0
        self._last: tuple[float, int] | None = None
        """When the newest entry was applied, and its term. None if the leader could not have proposed an Expire then."""

    def after(self, process: Process) -> None:
        model = self.model
        store = process.node.store
        known_index = model.applied_index
        while (entry := self._entries.get(model.applied_index + 1)) is not None:
            if isinstance(command_of(entry), Expire):
                self._check_time(process, command_of(entry))
            model.apply(entry.data, is_founding=entry.index == 1 and entry.configuration.format >= HISTORY_FORMAT)
            self._began[model.revisions[-1]] = self._now
            self.applied_at_s.append(self._world.clock.rightNow)
            self._check_delay(process, entry)
        if store.applied_index == process.seen.get("compared", 0):
            return
        process.seen["compared"] = store.applied_index
        if store.revision != (revision := model.revisions[store.applied_index]):
            raise Violation("stores match the model", f"{process.name} is at revision {store.revision}, not {revision}")
        found = dict(store.items(KeyRange()))
        expected = model.states[store.applied_index]
        if found != expected:
            what = self._entries[store.applied_index].data
            keys = [key for key in sorted({*found, *expected}) if found.get(key) != expected.get(key)]
            wrong = "; ".join(f"{key}: {found.get(key)}, not {expected.get(key)}" for key in keys)
            raise Violation("stores match the model", f"{process.name}, after {what}: {wrong}")
        if (others := others_of(store)) != model.others[store.applied_index]:
            detail = f"{process.name} has {others}, not {model.others[store.applied_index]}"
            raise Violation("stores match the model", detail)
        # This is costly. Runs with programs leave it to the first node: the others must have the same state anyway.
        if store.applied_index > known_index or not self._world.settings.has_programs:
            check_history(store, model, self._questions)

    @property
    def _now(self) -> tuple[float, float]:
        return self._world.clock.rightNow, self._world.leaped_s

    def _check_time(self, process: Process, command: Expire) -> None:
        """Compare the age of each key with its TTL. The leader measures the age with its own clock, which may leap."""
        now_s = max(process.busy_until, self._world.clock.rightNow)
        leases = [(f"lease {lease}", ttl_revision) for lease, ttl_revision in command.leases]
        tokens = [(f"token {name}", ttl_revision) for name, ttl_revision in command.tokens]
        timed = self.model.timed()
        names = [f"secret {digest.hex()}" for _name, digest in command.secrets]
        secrets = [(name, timed[name].ttl_revision) for name in names if name in timed]
        for key, ttl_revision in (*command.keys, *leases, *tokens, *secrets):
            record = timed.get(key)
            if record is None or record.ttl_revision != ttl_revision:
                continue
            began_s, leaped_s = self._began[ttl_revision]
            passed_s = (now_s - began_s) * FASTEST_CLOCK + self._world.leaped_s - leaped_s
            if passed_s < record.ttl_ms / 1000:
                detail = f"{key} of {record.ttl_ms} ms, written at {ttl_revision}, {passed_s:.3f} s later"
                raise Violation("no key expires early", f"{process.name} expires {detail}")

    def _check_delay(self, process: Process, entry: Entry) -> None:
        """Check that no key outlives its TTL by more than a second for each election, counting only time with a working leader."""
        raft = process.raft
        now_s = self._world.clock.rightNow
        is_working = (
            raft.role is Role.LEADER
            and raft.current_term == entry.term
            and process.node._parts.expiry._not_before_s <= process.clock.seconds()  # no Expire is under way
        )
        if is_working and self._last is not None and self._last[1] == entry.term:
            self._led_s += min(now_s - self._last[0], MAX_GAP_S)
        self._last = (now_s, entry.term) if is_working else None
        self._elections += min(entry.term - self._term, MAX_FAILED_ELECTIONS)
        self._term = entry.term
        self._led_at[self.model.revisions[-1]] = self._led_s, self._elections
        for key, record in self.model.timed().items():
            began_s, earlier_elections = self._led_at[record.ttl_revision]
            age_s = (self._led_s - began_s) / FASTEST_CLOCK
            elections = self._elections - earlier_elections
            if age_s > record.ttl_ms / 1000 + LATE_S + elections * ELECTION_DELAY_S:
                detail = f"{key} of {record.ttl_ms} ms is there after {age_s:.3f} s and {elections} elections"
                raise Violation("keys expire in time", f"{process.name}: {detail}")
