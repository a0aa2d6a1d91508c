"""Every file operation counts as time on the disk."""

from itertools import count
from unittest.mock import Mock

import pytest

from minicloud.common.system.stopwatch import Stopwatch
from minicloud.storage.fs.files import AppendFile, Files, ReadFile
from minicloud.storage.fs.timed_files import TimedFiles


@pytest.mark.parametrize(
    ("protocol", "opener"),
    [(Files, None), (AppendFile, "create"), (AppendFile, "open_append"), (ReadFile, "open_read")],
)
def test_each_operation_is_passed_on_and_timed_even_if_it_fails(protocol, opener):
    stopwatch = Stopwatch(count().__next__)
    real = Mock()
    timed = TimedFiles(real, stopwatch)
    if opener:
        real, timed = getattr(real, opener).return_value, getattr(timed, opener)("path")
    for name in (name for name in vars(protocol) if not name.startswith("_") and name != "describe"):
        getattr(real, name).side_effect = OSError(name)
        before_s = stopwatch.total_s()
        with pytest.raises(OSError, match=f"^{name}$"):
            getattr(timed, name)("argument")
        assert stopwatch.total_s() == before_s + 1, name


def test_opening_a_file_still_insists():
    real = Mock()
    TimedFiles(real, Stopwatch(count().__next__)).open_append("path", insist=True)
    real.open_append.assert_called_once_with("path", insist=True)
