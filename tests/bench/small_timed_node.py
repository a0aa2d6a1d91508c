"""``python -m tests.bench.small_timed_node``: a node with the limits of ``small_node``, which records its turns like ``timed_node``."""

import runpy
import sys

from tests.bench.small_node import MEMORY_BYTES

COMMAND = (sys.executable, "-m", __spec__.name, "minicloud")

if __name__ == "__main__":
    from minicloud.service.runtime import memory_limit

    memory_limit.memory_limit = lambda: MEMORY_BYTES
    runpy.run_module("tests.bench.timed_node", run_name="__main__")
