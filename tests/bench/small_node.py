"""``python -m tests.bench.small_node``: the same as ``twist``, but a node chooses its limits as in a container with 512 MiB."""

import runpy
import sys

COMMAND = (sys.executable, "-m", __spec__.name, "minicloud")

MEMORY_BYTES = 512 * 1024 * 1024

if __name__ == "__main__":
    from minicloud.service.runtime import memory_limit

    memory_limit.memory_limit = lambda: MEMORY_BYTES
    runpy.run_module("twisted", run_name="__main__")
