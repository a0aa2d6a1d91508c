"""A learner becomes a voter only if it is caught up at that moment (thesis, section 4.2.1).

Otherwise, writes may wait for it. The learner's last round of catching up took less than an election timeout, and ended less than
an election timeout ago. So the learner must have all entries that its leader had two election timeouts ago.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from attrs import Factory, define

from minicloud.raft.configuration import Configuration
from minicloud.raft.role import Role
from tests.sim.violation import Violation

if TYPE_CHECKING:
    from tests.sim.process import Process


@define
class _Term:
    """What was seen of a leader in one term."""

    number: int
    configuration: Configuration
    first_seen_tick: dict[int, int] = Factory(dict)
    """When its log first ended at each index."""


class Promotions:
    """Checks leaders."""

    def after(self, process: Process) -> None:
        raft = process.raft
        if raft.role is not Role.LEADER:
            return
        term = process.seen.get("promotions")
        if term is None or term.number != raft.current_term:
            term = process.seen["promotions"] = _Term(raft.current_term, raft.configuration)
        term.first_seen_tick.setdefault(raft.log.last_index, raft.tick_count)
        before, term.configuration = term.configuration, raft.configuration
        for node_id in raft.configuration.voters:
            if not before.is_voter(node_id):
                _check_promotion(process, term, node_id)


def _check_promotion(process: Process, term: _Term, node_id: str) -> None:
    raft = process.raft
    long_ago_tick = raft.tick_count - 2 * raft.settings.election_timeout_ticks[0]
    old_indexes = [index for index, tick in term.first_seen_tick.items() if tick <= long_ago_tick]
    needed_index = max(old_indexes, default=raft.leading.term_start_index - 1)
    match_index = raft.progress[node_id].match_index
    if match_index < needed_index:
        raise Violation(
            "only a learner that is caught up gets a vote",
            f"{process.name} promotes {node_id}, which has acknowledged entry {match_index}, but not {needed_index}",
        )
