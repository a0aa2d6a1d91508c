"""Large blocks are reused, and their memory is returned in short sweeps."""

import multiprocessing
import platform
from concurrent.futures import ProcessPoolExecutor
from mmap import PAGESIZE
from pathlib import Path
from random import Random

import pytest
from twisted.internet.task import Clock

from minicloud.service.runtime import heap

pytestmark = [pytest.mark.thorough, pytest.mark.skipif(platform.libc_ver()[0] != "glibc", reason="needs glibc")]

MB = 1_000_000


def in_new_process(function, **arguments):
    """Return the result of a function that changes the settings of malloc for good."""
    with ProcessPoolExecutor(1, multiprocessing.get_context("spawn")) as pool:
        return pool.submit(function, **arguments).result()


def start_sweeping():
    clock = Clock()
    heap.Heap(clock).start()
    return clock


def resident_bytes():
    return int(Path("/proc/self/statm").read_text(encoding="ascii").split()[1]) * PAGESIZE


def virtual_bytes():
    return int(Path("/proc/self/statm").read_text(encoding="ascii").split()[0]) * PAGESIZE


def kept_without_a_sweep():
    start_sweeping()
    before = resident_bytes()
    # Allocate nothing between these two lines: a block above the copies would keep their pages, too.
    copies = [b"v" * size for size in [2 * MB] * 5]
    copies.clear()
    return resident_bytes() - before


def test_the_pages_of_large_copies_are_kept_for_the_next_ones():
    assert in_new_process(kept_without_a_sweep) > 5 * MB


def returned_of_30_holes(**limits):
    vars(heap).update(limits)
    clock = start_sweeping()
    values = [b"v" * size for size in [MB] * 60]
    del values[::2]
    before = resident_bytes()
    clock.advance(heap.SWEEP_INTERVAL_S)
    return before - resident_bytes()


def test_a_sweep_returns_the_holes_between_values():
    assert in_new_process(returned_of_30_holes, MAX_SWEEP_S=60) > 24 * MB


@pytest.mark.parametrize("limit", [{"MAX_SWEEP_S": 0}, {"MAX_SWEPT_BLOCKS": 3}], ids=["time", "blocks"])
def test_a_sweep_stops_at_its_limits(limit):
    assert in_new_process(returned_of_30_holes, **limit) < 7 * MB


def freed_addresses_under_a_limit(kind):
    import resource  # Windows has no such module.

    resource.setrlimit(getattr(resource, kind), (2**40, 2**40))
    clock = start_sweeping()
    assert not clock.getDelayedCalls(), "a sweep is planned"
    bytes(8 * MB)  # Without a fixed threshold, glibc would raise its own to this size.
    values = [b"v" * size for size in [300_000] * 200]
    before = virtual_bytes()
    del values[::2]
    return before - virtual_bytes()


@pytest.mark.parametrize("kind", ["RLIMIT_DATA", "RLIMIT_AS"])
def test_under_a_ulimit_a_freed_value_gives_its_addresses_back(kind):
    assert in_new_process(freed_addresses_under_a_limit, kind=kind) > 24 * MB


def growth_while_values_are_replaced():
    clock = start_sweeping()
    random = Random(1)
    before = virtual_bytes()
    values = {}
    for _ in range(1000):
        size = random.choice([600, 5000, *heap.SWEPT_BLOCK_BYTES[2:]]) + random.randrange(64)
        values[random.randrange(40)] = b"v" * size
        clock.advance(heap.SWEEP_INTERVAL_S)
        assert not any(0 in value for value in values.values()), "a dropped page reads as zeros"
    return virtual_bytes() - before


def test_sweeps_neither_change_a_value_nor_let_the_heap_grow():
    assert in_new_process(growth_while_values_are_replaced) < 20 * MB + heap.SPARE_BYTES
