"""``python -m tests.bench``: the speed and the fail-over time of three real nodes on this machine."""

from __future__ import annotations

import argparse
import os
import platform
import signal
import sys
import tempfile
from pathlib import Path
from statistics import median_low

from minicloud import __version__
from tests.bench import timed_node
from tests.bench.failover import Measured, kill_leaders, silence_leaders
from tests.bench.growth import measure_growth
from tests.bench.load import Wrk, load_driver, measure_load
from tests.bench.streams import measure_transfers, measure_watches
from tests.bench.systems import Minicloud, other_systems
from tests.support.cluster import cluster_in
from tests.support.processes import TWISTD

CONNECTIONS = (1, 16, 64, 256)
SILENCES = 5
"""Few, because each takes a whole election timeout."""


def positive(text: str) -> int:
    number = int(text)
    if number < 1:
        raise ValueError(text)
    return number


def connection_counts(text: str) -> tuple[int, ...]:
    return tuple(positive(part) for part in text.split(","))


def parse() -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="python -m tests.bench", description=__doc__)
    parser.add_argument("--seconds", type=positive, default=10, help="length of each load (default: %(default)s)")
    parser.add_argument(
        "--connections",
        type=connection_counts,
        default=CONNECTIONS,
        metavar="N[,N...]",
        help="keep-alive connections of each load (default: 1,16,64,256)",
    )
    parser.add_argument("--failovers", type=int, default=20, help="how often to kill the leader (default: %(default)s)")
    parser.add_argument("--driver", choices=("wrk", "treq"), help="load generator (default: wrk if it is installed)")
    parser.add_argument(
        "--keys", type=positive, help="only measure how the cluster changes while it is filled with keys"
    )
    parser.add_argument("--against", choices=("etcd",), help="also measure the etcd on PATH")
    parser.add_argument("--folder", type=Path, help="data folder of the nodes (default: a temporary folder)")
    return parser.parse_args()


def measure_failover(cluster: Measured, count: int) -> None:
    print("\nFail-over: milliseconds from the loss of the leader to the next acknowledged write.\n")
    print(f"{'':24}{'times':>7}{'median':>9}{'worst':>9}", flush=True)
    print_outages("leader killed (kill -9)", kill_leaders(cluster, count))
    silences = silence_leaders(cluster, min(count, SILENCES))
    if silences:
        print_outages("leader silent (SIGSTOP)", silences)
    lost = cluster.count_lost_writes()
    print(f"\nAcknowledged writes: {len(cluster.acknowledged)}, lost: {lost}.")
    if lost:
        raise SystemExit(1)


def print_outages(cause: str, outages_ms: list[float]) -> None:
    print(f"{cause:24}{len(outages_ms):>7}{median_low(outages_ms):>9.0f}{max(outages_ms):>9.0f}", flush=True)


def main() -> None:
    options = parse()
    print(f"minicloud {__version__}, Python {platform.python_version()}, {platform.system()}, {os.cpu_count()} cores")
    signal.signal(signal.SIGTERM, lambda number, _frame: sys.exit(128 + number))  # also stops the nodes
    command = timed_node.COMMAND if options.keys else TWISTD
    # On Windows, the removal of a file that was just closed may fail. The results are still valid.
    temporary = tempfile.TemporaryDirectory(dir=options.folder, ignore_cleanup_errors=True)
    with (
        temporary as folder,
        # wrk takes a redirect for a success, so a node that leads no longer must forward writes.
        cluster_in(Path(folder), Measured, command, follower_writes="forward") as cluster,
        other_systems(options.against, Path(folder)) as others,
    ):
        systems = (Minicloud(cluster), *others)
        if options.keys:
            measure_growth(systems, cluster, Wrk(), options.keys)
            return
        measure_load(systems, load_driver(options.driver), options.connections, options.seconds)
        measure_watches(systems, options.seconds)
        if options.failovers > 0:
            measure_failover(cluster, options.failovers)
        measure_transfers(systems[0].leader())


if __name__ == "__main__":
    main()
