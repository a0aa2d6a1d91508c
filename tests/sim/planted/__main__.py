"""``python -m tests.sim.planted``: plants bugs, and reports which invariant catches each, after how many seeds."""

from __future__ import annotations

import argparse
import functools
import multiprocessing
import sys

from tests.sim.campaign import quiet
from tests.sim.planted.hunt import hunt_by_name
from tests.sim.planted.table import BUGS, CAUGHT


def main() -> int:
    """Run the command line. Return 1 if a bug was not caught, otherwise 0."""
    parser = argparse.ArgumentParser(prog="python -m tests.sim.planted", description=__doc__)
    parser.add_argument("--seeds", type=int, default=10_000, help="limit on the seeds for each bug (10000)")
    parser.add_argument("--only", nargs="+", choices=BUGS, metavar="NAME", help="these bugs")
    parser.add_argument("--known-first", action="store_true", help="first try the seed that table.py has for the bug")
    parser.add_argument("--jobs", type=int, default=2, help="number of processes (2)")
    parser.add_argument("--details", action="store_true", help="also show what was wrong")
    arguments = parser.parse_args()
    missed = 0
    print(f"{'bug':<44} {'caught by':<30} {'seed':>6} {'tried':>6} {'seconds':>8}")
    hunt = functools.partial(hunt_by_name, seeds=arguments.seeds, known_first=arguments.known_first)
    with multiprocessing.Pool(arguments.jobs, initializer=quiet, maxtasksperchild=8) as pool:
        for name, catch in pool.imap_unordered(hunt, arguments.only or CAUGHT):
            missed += catch is None
            if catch is None:
                print(f"{name:<44} NOT CAUGHT{arguments.seeds:>34}", flush=True)
                continue
            figures = f"{catch.seed:>6} {catch.seeds:>6} {catch.seconds:>8.1f}"
            print(f"{name:<44} {catch.invariant:<30} {figures}", flush=True)
            if arguments.details:
                print(f"    {catch.detail[:300]}", flush=True)
    return 1 if missed else 0


if __name__ == "__main__":
    sys.exit(main())
