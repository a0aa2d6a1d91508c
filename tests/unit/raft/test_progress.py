"""The leader's record of each follower's progress."""

from __future__ import annotations

import pytest

from minicloud.raft.progress import Acknowledged, Mode, Progress


def replicating() -> Progress:
    progress = Progress(next_index=4, match_index=3)
    progress.become_replicate()
    return progress


def test_replicating_sends_messages_without_waiting() -> None:
    """Thesis, section 10.2.2."""
    progress = replicating()
    progress.sent(5, 100, 7)
    progress.sent(8, 50, 9)
    assert (progress.next_index, progress.inflight_bytes, progress.last_ack_tick) == (9, 150, 7)
    assert progress.acknowledged(6, 10)
    assert (progress.match_index, progress.inflight_bytes, progress.last_ack_tick) == (6, 50, 10)
    assert not progress.acknowledged(5, 11)
    assert progress.match_index == 6


def test_a_probe_waits_for_its_reply() -> None:
    """Paper, section 5.3."""
    progress = Progress(next_index=4)
    progress.sent(6, 100, 1)
    assert progress.paused and progress.next_index == 4 and not progress.inflight
    assert progress.acknowledged(6, 2) and progress.next_index == 7


def test_probing_starts_again_after_the_last_acknowledged_entry() -> None:
    """Paper, section 5.3: messages in flight may be lost."""
    progress = replicating()
    progress.sent(9, 100, 1)
    progress.become_probe()
    assert (progress.mode, progress.next_index, progress.inflight_bytes, progress.paused) == (Mode.PROBE, 4, 0, False)
    idle = replicating()
    idle.become_probe()
    assert idle.next_index == 4


def test_after_a_failed_snapshot_probing_starts_after_the_last_matching_entry() -> None:
    """Paper, section 7."""
    progress = replicating()
    progress.next_index = 7
    progress.become_snapshot(20)
    progress.become_probe()
    assert (progress.mode, progress.next_index) == (Mode.PROBE, 4)
    progress.become_snapshot(20)
    progress.acknowledged(20, 1)
    progress.become_probe()
    assert progress.next_index == 21


@pytest.mark.parametrize(
    ("current_term", "last_index", "is_missing"),
    [(3, 7, False), (3, 6, True), (2, 9, True), (4, 5, False), (4, 4, True)],
    ids=["all of it", "shorter", "older term", "replaced in a later term", "committed entries are gone"],
)
def test_a_log_may_lose_acknowledged_entries_only_to_a_later_leader(
    current_term: int, last_index: int, is_missing: bool
) -> None:
    assert Acknowledged(term=3, match_index=7, commit_index=5).is_missing_from(current_term, last_index) == is_missing
