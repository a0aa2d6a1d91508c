"""``python -m tests.floods``: floods real clusters, and checks that other clients are served."""

from __future__ import annotations

import argparse
import sys
import tempfile
from pathlib import Path

from tests.floods.clusters import SETUPS, attack


def main() -> int:
    """Run the floods. Returns 1 if a cluster failed a check."""
    parser = argparse.ArgumentParser(prog="python -m tests.floods", description=__doc__)
    parser.add_argument("--seconds", type=float, default=6.0, help="how long each flood takes (6)")
    parser.add_argument("--only", default="", help="only the floods with this in their name")
    parser.add_argument("--cluster", default="", help="only the clusters with this in their name")
    arguments = parser.parse_args()
    chosen = [
        (setup, floods)
        for setup in SETUPS
        if arguments.cluster in setup.name and (floods := [name for name in setup.floods if arguments.only in name])
    ]
    if not chosen:
        parser.error("no flood matches --only and --cluster; run it without them to see all names")
    print(f"{'cluster':17} {'flood':19} connections retries     /livez  memory, peak and after")
    passed = True
    for setup, floods in chosen:
        with tempfile.TemporaryDirectory() as folder:
            for result in attack(Path(folder), setup, floods, arguments.seconds):
                print(result, flush=True)
                passed = passed and not result.failures
    return 0 if passed else 1


if __name__ == "__main__":
    sys.exit(main())
