"""What ``recover`` advises."""

import re

from tests.unit.cli.in_process import Cloudctl


def test_the_help_keeps_the_other_survivors_data(cloudctl: Cloudctl) -> None:
    """Another survivor may have the only copy of an acknowledged write."""
    shown = " ".join(cloudctl("recover", "--help").out.decode().split())
    assert "choose the survivor with the newest log" in shown
    assert "Move the other data directories aside" in shown
    assert not re.search("delete|remove|erase|wipe", shown, re.IGNORECASE)


def test_the_help_says_that_locks_and_leases_end(cloudctl: Cloudctl) -> None:
    assert "All locks and leases end" in " ".join(cloudctl("recover", "--help").out.decode().split())
