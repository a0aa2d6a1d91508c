"""``cloudctl audit`` tells the truth about random histories. ``python -m tests.sim.archives`` tries more of them."""

import pytest

from minicloud.audit.reading.lost_reads import LostReads
from tests.sim.archives.stories import failure_of

QUICK_SEEDS = 60
SEEDS_IN_A_TEST = 4


@pytest.mark.parametrize("first", range(0, QUICK_SEEDS, SEEDS_IN_A_TEST))
def test_the_answer_is_true(first):
    for seed in range(first, first + SEEDS_IN_A_TEST):
        assert not (failure := failure_of(seed)), failure


@pytest.mark.parametrize("seed", [150, 832, 3965, 171820186766, 629983026582, 653978699016])
def test_a_history_that_has_found_a_fault(seed):
    assert not (failure := failure_of(seed)), failure


@pytest.mark.thorough
@pytest.mark.sampled("first", keep=1)
@pytest.mark.parametrize("first", range(1000, 3000, 200))
def test_the_answer_is_true_in_many_more_histories(first):
    for seed in range(first, first + 200):
        assert not (failure := failure_of(seed)), failure


@pytest.mark.medium
def test_a_reader_that_overlooks_a_loss_gets_a_short_story(monkeypatch):
    monkeypatch.setattr(LostReads, "_add_between", lambda *_: None)
    failure = next(filter(None, map(failure_of, range(QUICK_SEEDS))))
    assert "a lost read" in failure and failure.count("min later") <= 6
