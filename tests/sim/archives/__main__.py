"""``python -m tests.sim.archives``: checks the audit's answers for many random histories."""

from __future__ import annotations

import argparse
import random
import sys

from tests.sim.archives.stories import failure_of

MAX_FAILURES = 5


def main() -> int:
    parser = argparse.ArgumentParser(prog="python -m tests.sim.archives", description=__doc__)
    parser.add_argument("--seeds", type=int, default=5000, help="how many (5000)")
    parser.add_argument("--first", type=int, default=random.getrandbits(40), help="the first seed (a random one)")
    arguments = parser.parse_args()
    failures = 0
    for seed in range(arguments.first, arguments.first + arguments.seeds):
        if failure := failure_of(seed):
            print(failure, end="\n\n", flush=True)
            if (failures := failures + 1) == MAX_FAILURES:
                break
    print(f"{failures} of the seeds from {arguments.first} to {seed} have failed")
    return int(failures > 0)


if __name__ == "__main__":
    sys.exit(main())
