"""Calls all invariants."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

from minicloud.raft.role import Role
from tests.sim.invariants.commit_rule import CommitRule
from tests.sim.invariants.commit_safety import CommitSafety
from tests.sim.invariants.configuration_safety import ConfigurationSafety
from tests.sim.invariants.configurations import Configurations
from tests.sim.invariants.election_safety import ElectionSafety
from tests.sim.invariants.expected_store import ExpectedStore
from tests.sim.invariants.first_commit import FirstCommit
from tests.sim.invariants.indexes import Indexes
from tests.sim.invariants.leader_completeness import LeaderCompleteness
from tests.sim.invariants.log_matching import LogMatching
from tests.sim.invariants.match_index import MatchIndex
from tests.sim.invariants.monotonic import Monotonic
from tests.sim.invariants.one_vote import OneVote
from tests.sim.invariants.order import Order
from tests.sim.invariants.promises import Promises
from tests.sim.invariants.promotions import Promotions
from tests.sim.invariants.results import Results
from tests.sim.invariants.saved_first import SavedFirst
from tests.sim.invariants.state_machine_safety import StateMachineSafety
from tests.sim.invariants.verifications import Verifications

if TYPE_CHECKING:
    from minicloud.raft.messages import Message
    from tests.sim.clients import Call
    from tests.sim.process import Process
    from tests.sim.world import World


class Invariants:
    """All invariants. They are checked after each step of a process."""

    def __init__(self, world: World) -> None:
        self.election_safety = ElectionSafety()
        self.commit_safety = CommitSafety()
        self.state_machine_safety = StateMachineSafety()
        self.verifications = Verifications()
        self._promises = Promises()
        self._saved_first = SavedFirst()
        self._one_vote = OneVote()
        self.expected_store = ExpectedStore(world, self.state_machine_safety)
        """Only used in runs with all operations."""
        has_all = world.settings.all_operations
        self._results = Indexes() if has_all else Results(world, self.state_machine_safety)
        self._each = (
            Order(),
            Monotonic(),
            self.election_safety,
            LogMatching(),
            self.commit_safety,
            LeaderCompleteness(self.commit_safety),
            self.state_machine_safety,
            Configurations(),
            ConfigurationSafety(),
            FirstCommit(),
            Promotions(),
            CommitRule(world),
            MatchIndex(world),
            self._promises,
            *([self.expected_store] if has_all else ()),
        )

    def after(self, process: Process) -> None:
        """Check the state of a process after a step. Raises Violation."""
        raft = process.raft
        log = raft.log
        fingerprint = (
            raft.role,
            raft.current_term,
            raft.voted_for,
            raft.commit_index,
            process.node.store.applied_index,
            log.last_index,
            log.last_term,
            log.stable_index,
            log.base_index,
            log.configuration_index,
            sum([each.match_index for each in raft.progress.values()]) if raft.role is Role.LEADER else 0,
        )
        if fingerprint != process.fingerprint:
            process.fingerprint = fingerprint
            for invariant in self._each:
                invariant.after(process)
        self.verifications.after(process)

    def sending(self, process: Process, to: str, message: Message) -> None:
        """Check a message before it is sent. Raises Violation."""
        self._saved_first.sending(process, to, message)
        self._promises.sending(process, message)
        self._one_vote.sending(process, to, message)

    def acknowledging(self, process: Process, call: Call, outcome: Any) -> None:
        """Check the outcome of a write before the client gets it. Raises Violation."""
        self._results.acknowledging(process, call, outcome)

    def reading(self, process: Process, call: Call, record: Any) -> None:
        """Check the result of any read before the client gets it. Raises Violation."""
        self._results.reading(process, call, record)
