"""Lets glibc reuse large blocks of memory, and returns the unused ones to the system.

A large value is copied about ten times on its way to the log. If each copy gets fresh pages from
the system, the page faults cost as much as all other work. So we keep such blocks in the heap.

But glibc never returns a *hole*: freed memory that lies below a block in use. Its ``malloc_trim``
would, but that visits every hole in one call, and so stalls a node with a large store. Instead, we
*sweep* the heap: we allocate the largest holes, tell the system to drop their pages, and free them
again. A sweep can stop at any point. The holes that it leaves out remain available for new values.

A swept hole still counts against ``ulimit -d`` and ``ulimit -v``, because it keeps its addresses.
Under such a limit, we accept the page faults: large blocks stay out of the heap, and no sweep runs.
"""

from __future__ import annotations

import ctypes
import mmap
import platform
import time
from typing import Any

from minicloud.common.tasks import RepeatingTask
from minicloud.service.runtime.memory_limit import has_address_limit

# A freed block below this size stays in the heap. That covers 1 MiB in base64, in a buffer with
# room to grow. A larger block gets its own pages, which glibc returns as soon as the block is
# freed.
REUSED_BLOCK_BYTES = 4 * 1024 * 1024

# Replaces REUSED_BLOCK_BYTES under a ``ulimit``. Unless we set such a threshold, glibc raises its
# own over time, and then keeps tens of megabytes after many key listings.
LIMITED_BLOCK_BYTES = 256 * 1024

SPARE_BYTES = 16 * 1024 * 1024  # glibc shrinks the heap only if this much is free at its end.

SWEEP_INTERVAL_S = 1.0

# The sizes of the blocks that a sweep allocates, in this order.
SWEPT_BLOCK_BYTES = tuple(kib * 1024 for kib in (2048, 1024, 512, 256, 128))

# A sweep allocates no more blocks after this much processor time. The next sweep gets further,
# because pages that are already dropped take almost no time.
MAX_SWEEP_S = 0.01

MAX_SWEPT_BLOCKS = 1000  # Limit on the blocks of one sweep, so that an idle node with many holes uses little time.

# From malloc.h and sys/mman.h.
_M_TRIM_THRESHOLD = -1
_M_MMAP_THRESHOLD = -3
_MADV_DONTNEED = 4


class Heap:
    """The heap of this process. Does nothing without glibc."""

    def __init__(self, reactor: Any) -> None:
        self._sweeping = RepeatingTask(self._sweep, SWEEP_INTERVAL_S, "sweeping the heap", reactor)

    def start(self) -> None:
        """Unless a ``ulimit`` is set, keep large blocks in the heap, and begin to sweep."""
        if platform.libc_ver()[0] != "glibc":
            return
        self._libc = _load_libc()
        if has_address_limit():
            self._libc.mallopt(_M_MMAP_THRESHOLD, LIMITED_BLOCK_BYTES)
        else:
            self._libc.mallopt(_M_MMAP_THRESHOLD, REUSED_BLOCK_BYTES)
            self._libc.mallopt(_M_TRIM_THRESHOLD, SPARE_BYTES)
            self._sweeping.start(now=False)

    def stop(self) -> None:
        self._sweeping.stop()

    def _sweep(self) -> None:
        """All blocks are freed in the same turn of the reactor.

        Otherwise, new values would find no hole meanwhile, and the heap would grow with each sweep.
        """
        libc = self._libc
        heap_end = libc.sbrk(0)
        until_s = time.thread_time() + MAX_SWEEP_S
        blocks: list[int] = []
        for size_bytes in SWEPT_BLOCK_BYTES:
            while len(blocks) < MAX_SWEPT_BLOCKS and time.thread_time() < until_s:
                block = libc.malloc(size_bytes)
                if block is None or block + size_bytes > heap_end:  # no hole of this size is left
                    libc.free(block)
                    break
                blocks.append(block)
                self._drop_pages(block, size_bytes)
        for block in blocks:
            libc.free(block)

    def _drop_pages(self, block: int, size_bytes: int) -> None:
        """Drop only the pages that lie wholly within the block.

        The others hold its neighbours' data, too.
        """
        begin = (block // mmap.PAGESIZE + 1) * mmap.PAGESIZE
        end = (block + size_bytes) // mmap.PAGESIZE * mmap.PAGESIZE
        self._libc.madvise(begin, end - begin, _MADV_DONTNEED)


def _load_libc() -> ctypes.CDLL:
    """Return the C library. Without these types, ctypes would cut addresses to 32 bits."""
    libc = ctypes.CDLL(None)
    libc.sbrk.argtypes = [ctypes.c_ssize_t]
    libc.sbrk.restype = ctypes.c_void_p
    libc.malloc.argtypes = [ctypes.c_size_t]
    libc.malloc.restype = ctypes.c_void_p
    libc.free.argtypes = [ctypes.c_void_p]
    libc.free.restype = None
    libc.madvise.argtypes = [ctypes.c_void_p, ctypes.c_size_t, ctypes.c_int]
    return libc
