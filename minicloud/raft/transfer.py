"""Leadership transfer to another voter (thesis, section 3.10)."""

from __future__ import annotations

from minicloud.raft.errors import Rejected
from minicloud.raft.messages import TimeoutNow
from minicloud.raft.state import Leadership, State, Transfer


def best_voter(raft: State) -> str | None:
    """Return the most up-to-date responsive voter other than this server, or None."""
    heard = [voter for voter in raft.configuration.voters if voter in raft.progress and raft.is_active(voter)]
    return max(heard, key=lambda voter: raft.progress[voter].match_index, default=None)


def begin(raft: State, target: str | None) -> str:
    """Begin a transfer, and return its target. No proposals are accepted during a transfer."""
    target = target or best_voter(raft)
    if target is None:
        raise Rejected("No other voter responds.")
    if target == raft.node_id:
        raise Rejected(f"{target} already leads.")
    if not raft.configuration.is_voter(target):
        raise Rejected(f"{target} is not a voter.")
    assert raft.lead is not None, "only a leader can begin a transfer"
    raft.lead.transfer = Transfer(target)
    return target


def has_work(raft: State) -> bool:
    """Return whether the target has the whole log, but was not told yet to start an election."""
    transfer = raft.lead.transfer if raft.lead is not None else None
    return (
        transfer is not None
        and not transfer.is_sent
        and raft.progress[transfer.target].match_index == raft.log.last_index
    )


def send_timeout_now(raft: State, lead: Leadership) -> None:
    if lead.transfer is not None and has_work(raft):
        lead.transfer.is_sent = True
        raft.send(lead.transfer.target, TimeoutNow(raft.current_term))


def tick(raft: State, lead: Leadership) -> None:
    """Abandon the transfer after an election timeout."""
    # A transfer blocks writes, and must not block them for longer than an election would.
    if lead.transfer is None:
        return
    lead.transfer.elapsed += 1
    if lead.transfer.elapsed >= raft.settings.election_timeout_ticks[0]:
        lead.transfer = None
