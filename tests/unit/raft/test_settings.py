"""The bounds of the settings for consensus."""

from __future__ import annotations

import pytest

from minicloud.raft.log import MAX_BATCH_ENTRIES
from minicloud.raft.settings import RaftSettings


@pytest.mark.parametrize(
    "wrong",
    [
        {"election_timeout_ticks": (0, 5)},
        {"election_timeout_ticks": (6, 5)},
        {"link_loss_delay_ticks": (3, 2)},
        {"heartbeat_ticks": 0},
        {"max_append_bytes": 0},
        {"max_inflight_bytes": 0},
        {"max_inflight_messages": 0},
        {"max_apply_entries": 0},
    ],
)
def test_settings_out_of_bounds_are_rejected(wrong: dict[str, object]) -> None:
    with pytest.raises(ValueError):
        RaftSettings(**wrong)


def test_a_range_may_be_a_single_tick() -> None:
    assert RaftSettings(link_loss_delay_ticks=(1, 1)).link_loss_delay_ticks == (1, 1)


def test_the_default_delays_are_random_and_a_closed_link_shortens_them() -> None:
    """Paper, section 5.2: with equal delays, the followers would split their votes."""
    settings = RaftSettings()
    shortest_delay, longest_delay = settings.link_loss_delay_ticks
    shortest_timeout, longest_timeout = settings.election_timeout_ticks
    assert shortest_delay < longest_delay < shortest_timeout < longest_timeout


def test_the_default_limits_allow_batching_and_pipelining() -> None:
    settings = RaftSettings()
    assert settings.max_apply_entries >= MAX_BATCH_ENTRIES
    assert settings.max_inflight_bytes >= 2 * settings.max_append_bytes
