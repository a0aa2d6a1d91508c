"""Chooses the cases that run with ``--sample NUMBER``.

A test that repeats one check over many values of a parameter can be marked like this:

    @pytest.mark.sampled("role", keep=1, always=("leader",))

It then runs with the values in ``always``, and with ``keep`` of the others, or more (see
``MOST_TURNS``). The number chooses those, and consecutive numbers take turns through all of them.

A whole test, or a whole file, can be marked ``takes_turns``. Each of its cases then runs in one of
``TURNS`` samples. In such a file, the first case and the tests marked ``always`` run every time.

A test without one of these marks always runs.
"""

from __future__ import annotations

import math
import zlib
from collections import defaultdict
from collections.abc import Collection, Iterator

import pytest

MOST_TURNS = 10
"""This many consecutive samples run all cases. If ``keep`` is too low for that, some samples have more."""

TURNS = 5
"""A case that takes turns runs once in this many consecutive samples."""


def outside_sample(items: list[pytest.Item], sample: int) -> Iterator[pytest.Item]:
    """Yield the cases that this sample leaves out."""
    yield from _other_values(items, sample)
    yield from _waiting_for_their_turn(items, sample)


def _waiting_for_their_turn(items: list[pytest.Item], sample: int) -> Iterator[pytest.Item]:
    cases_of_file = defaultdict(list)
    for item in items:
        if item.get_closest_marker("takes_turns"):
            cases_of_file[item.getparent(pytest.Module)].append(item)
    for file, cases in cases_of_file.items():
        if file.get_closest_marker("takes_turns"):
            del cases[0]
        optional = [case for case in cases if not case.get_closest_marker("always")]
        # Each file begins at another turn, so that the samples take about equally long.
        first_turn = sample + zlib.crc32(file.nodeid.encode())
        yield from (case for turn, case in enumerate(optional, start=first_turn) if turn % TURNS)


def _other_values(items: list[pytest.Item], sample: int) -> Iterator[pytest.Item]:
    cases_of_test = defaultdict(list)
    for item in items:
        if item.get_closest_marker("sampled") is not None:
            cases_of_test[item.parent, item.originalname].append(item)
    for cases in cases_of_test.values():
        mark = cases[0].get_closest_marker("sampled")
        yield from _left_out(cases, sample, *mark.args, **mark.kwargs)


def _left_out(
    cases: list[pytest.Item], sample: int, parameter: str, *, keep: int = 1, always: Collection[object] = ()
) -> Iterator[pytest.Item]:
    """Yield the cases of one test that are left out.

    If the test has further parameters, all their combinations run, and each begins at another
    value. For example, each guide runs in one surrounding, and the next guide in the next one.
    """
    rows = defaultdict(list)
    for case in cases:
        values = dict(case.callspec.params)
        if values.pop(parameter) not in always:
            rows[repr(values)].append(case)
    for turn, row in enumerate(rows.values(), start=sample):
        step = min(math.ceil(len(row) / keep), MOST_TURNS)
        chosen = row[turn % step :: step]
        yield from (case for case in row if case not in chosen)
