"""``python -m tests.sim.planted``: plants bugs, and reports which invariant catches each, after how many seeds."""

from __future__ import annotations

import argparse
import functools
import multiprocessing
import re
import sys
from pathlib import Path

from tests.sim.campaign import quiet
from tests.sim.planted.hunt import Catch, hunt_by_name
from tests.sim.planted.promises import REQUIRED_CHECKS
from tests.sim.planted.table import BUGS, CAUGHT

TABLE = Path(__file__).with_name("table.py")


def with_catch(table: str, name: str, catch: Catch) -> str:
    """Return the source of ``table.py`` with a new seed and invariant for one bug."""
    return re.sub(rf'"{name}": \(\s*\d+,\s*".*",?\s*\)', f'"{name}": ({catch.seed}, "{catch.invariant}")', table)


def main() -> int:
    """Run the command line. Return 1 if a bug was not caught, otherwise 0."""
    parser = argparse.ArgumentParser(prog="python -m tests.sim.planted", description=__doc__)
    parser.add_argument("--seeds", type=int, default=10_000, help="limit on the seeds for each bug (10000)")
    parser.add_argument("--only", nargs="+", choices=BUGS, metavar="NAME", help="these bugs")
    parser.add_argument("--promises", action="store_true", help="only the bugs that promises.py names")
    parser.add_argument("--update", action="store_true", help="write the seeds that were found into table.py")
    parser.add_argument("--known-first", action="store_true", help="first try the seed that table.py has for the bug")
    parser.add_argument("--jobs", type=int, default=2, help="number of processes (2)")
    parser.add_argument("--details", action="store_true", help="also show what was wrong")
    arguments = parser.parse_args()
    names = arguments.only or (REQUIRED_CHECKS if arguments.promises else CAUGHT)
    missed = 0
    print(f"{'bug':<44} {'caught by':<30} {'seed':>6} {'tried':>6} {'seconds':>8}")
    hunt = functools.partial(hunt_by_name, seeds=arguments.seeds, known_first=arguments.known_first)
    with multiprocessing.Pool(arguments.jobs, initializer=quiet, maxtasksperchild=8) as pool:
        for name, catch in pool.imap_unordered(hunt, names):
            missed += catch is None
            if catch is None:
                check = REQUIRED_CHECKS.get(name, "any check")
                print(f"{name:<44} NOT CAUGHT in {arguments.seeds} seeds by: {check}", flush=True)
                continue
            figures = f"{catch.seed:>6} {catch.seeds:>6} {catch.seconds:>8.1f}"
            print(f"{name:<44} {catch.invariant:<30} {figures}", flush=True)
            if arguments.update and CAUGHT.get(name) != (catch.seed, catch.invariant):
                updated = with_catch(TABLE.read_text(encoding="utf-8"), name, catch)
                TABLE.write_text(updated, encoding="utf-8", newline="\n")
            if arguments.details:
                print(f"    {catch.detail[:300]}", flush=True)
    return 1 if missed else 0


if __name__ == "__main__":
    sys.exit(main())
