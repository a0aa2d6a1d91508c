"""The wait for the processor is no time on the disk."""

from contextlib import closing

import pytest
from twisted.internet.task import Clock

from minicloud.common.system.run_queue import RunQueue
from minicloud.common.system.stopwatch import Stopwatch


def measured_s(schedstat, after, awake_s):
    """Time a sync of 3 s, after which the file ``schedstat`` has the text ``after``."""
    real = Clock()
    awake = Clock()

    def sync():
        real.advance(3)
        awake.advance(awake_s)
        schedstat.write_text(after, encoding="ascii")

    with closing(RunQueue(real.seconds)) as run_queue:
        run_queue.open(str(schedstat))
        stopwatch = Stopwatch(awake.seconds, run_queue)
        stopwatch.timed(sync)()
    return stopwatch.total_s()


@pytest.mark.parametrize(
    ("waited_s", "awake_s", "expected_s"),
    [
        pytest.param(0, 3, 3, id="slow disk"),
        pytest.param(2, 3, 1, id="main thread starved"),
        pytest.param(2, 1, 1, id="both threads starved"),
        pytest.param(0, 1, 1, id="process stopped"),
        pytest.param(4, 3, 0, id="clocks disagree"),
    ],
)
def test_the_wait_for_the_processor_is_left_out_once(tmp_path, waited_s, awake_s, expected_s):
    schedstat = tmp_path / "schedstat"
    schedstat.write_text(f"5 {70 * 10**9} 8\n", encoding="ascii")
    assert measured_s(schedstat, f"6 {(70 + waited_s) * 10**9} 9\n", awake_s) == expected_s


@pytest.mark.parametrize("text", [None, "", "not numbers"])
def test_the_whole_time_counts_if_the_system_reports_no_wait(tmp_path, text):
    schedstat = tmp_path / "schedstat"
    if text is not None:
        schedstat.write_text(text, encoding="ascii")
    assert measured_s(schedstat, text or "", awake_s=3) == 3
