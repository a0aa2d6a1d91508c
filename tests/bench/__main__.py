"""``python -m tests.bench``: measures three real nodes on this machine, and prints Markdown tables."""

from __future__ import annotations

import argparse
import os
import platform
import shutil
import signal
import sys
import tempfile
import time
import traceback
from pathlib import Path

from minicloud import __version__
from tests.bench import (
    applying,
    bulk,
    callers,
    clients,
    distance,
    encryption,
    failover,
    finding,
    growth,
    idle,
    locks,
    merging,
    production,
    rates,
    retries,
    routes,
    services,
    settings,
    streams,
    templates,
    typed_settings,
    undoing,
    verifying,
)
from tests.bench.load import Missing
from tests.bench.run import BenchmarkRun

PARTS = {
    "production": production.measure_production,
    "large-values": production.measure_large_values,
    "audit": production.measure_audit,
    "encryption": encryption.measure_encryption,
    "idle": idle.measure_idle,
    "costs": production.measure_costs,
    "tls-costs": production.measure_tls_costs,
    "requests": rates.measure_requests,
    "other-requests": rates.measure_other_requests,
    "consul-routes": rates.measure_consul_routes,
    "tokens": rates.measure_tokens,
    "idempotency": retries.measure_idempotency,
    "sustained": retries.measure_sustained,
    "clients": clients.measure_clients,
    "callers": callers.measure_callers,
    "locks": locks.measure_locks,
    "run": settings.measure_run,
    "templates": templates.measure_templates,
    "typed-settings": typed_settings.measure_typed_settings,
    "services": services.measure_services,
    "distance": distance.measure_distance,
    "watches": streams.measure_watches,
    "transfers": streams.measure_transfers,
    "bulk": bulk.measure_bulk,
    "apply": applying.measure_apply,
    "directory": applying.measure_directory,
    "undo": undoing.measure_undo,
    "find": finding.measure_find,
    "move": routes.measure_move,
    "merge": merging.measure_merge,
    "failover": failover.measure_failover,
    "store": growth.measure_store,
    "history": growth.measure_history,
    "full-history": growth.measure_full_history,
    "ageing": growth.measure_ageing,
    "recovery": growth.measure_recovery,
    "verify": verifying.measure_verify,
    "routes": routes.measure_routes,
}


def positive(text: str) -> int:
    number = int(text)
    if number < 1:
        raise ValueError(text)
    return number


def counts(text: str) -> tuple[int, ...]:
    return tuple(positive(part) for part in text.split(","))


def checkout(text: str) -> Path:
    if not Path(text, "minicloud", "__init__.py").is_file():
        raise argparse.ArgumentTypeError(f"{text} is not a checkout of minicloud")
    return Path(text).resolve()


def parse() -> argparse.Namespace:
    parser = argparse.ArgumentParser(
        prog="python -m tests.bench",
        description=__doc__,
        epilog="parts:\n" + "\n".join(f"  {name:16}{measure.__doc__}" for name, measure in PARTS.items()),
        formatter_class=argparse.RawDescriptionHelpFormatter,
    )
    parser.add_argument("parts", nargs="*", metavar="PART", help="what to measure (default: all parts)")
    parser.add_argument(
        "--peers",
        action="store_true",
        help="also measure the etcd and the Consul on PATH, in the parts that compare with them",
    )
    parser.add_argument("--checkout", type=checkout, metavar="FOLDER", help="also measure the nodes of that checkout")
    for name, kind, default, meaning in (
        ("seconds", positive, "2", "how long each measurement takes"),
        ("rounds", positive, "5", "how often each measurement is repeated"),
        ("clients", counts, "1,64,256", "requests at a time, in the parts requests and clients"),
        ("waiters", counts, "1,10,100", "threads that wait for the lock, in the part locks"),
        ("failovers", positive, "20", "how often to kill the leader, in the part failover"),
        ("keys", positive, "1000000", "how many keys a full store has"),
    ):
        parser.add_argument(f"--{name}", type=kind, default=default, help=f"{meaning} (default: {default})")
    parser.add_argument("--folder", type=Path, help="data folder of the nodes (default: a temporary folder)")
    options = parser.parse_args()
    if unknown := [name for name in options.parts if name not in PARTS]:
        parser.error(f"there is no part {unknown[0]!r}: choose from {', '.join(PARTS)}")
    return options


def measure(name: str, folder: Path | None, options: dict[str, object]) -> bool:
    """Run a part on clusters of its own, and return whether its figures are valid."""
    print(f"\n## {name}", flush=True)
    began = time.monotonic()
    # On Windows, the removal of a file that was just closed may fail. The results are still valid.
    with tempfile.TemporaryDirectory(dir=folder, ignore_cleanup_errors=True) as own:
        run = BenchmarkRun(Path(own), **options)
        try:
            PARTS[name](run)
        except Missing as error:
            run.failures.append(str(error))
        except Exception:  # The other parts can still be measured.
            run.failures.append(traceback.format_exc())
    for failure in run.failures:
        print(f"\nFAILED: {failure}")
    print(f"\n({time.monotonic() - began:.0f} s)", flush=True)
    return not run.failures


def main() -> None:
    options = vars(parse())
    parts, folder = options.pop("parts") or PARTS, options.pop("folder")
    print(f"minicloud {__version__}, Python {platform.python_version()}, {platform.system()}, {os.cpu_count()} cores.")
    generator = "wrk" if shutil.which("wrk") else "cloudctl bench"
    print(f"Medians of {options['rounds']} x {options['seconds']} s. Plain HTTP load made by {generator}.")
    signal.signal(signal.SIGTERM, lambda number, _frame: sys.exit(128 + number))  # also stops the nodes
    if failed := [name for name in parts if not measure(name, folder, options)]:
        raise SystemExit(f"failed: {', '.join(failed)}")


if __name__ == "__main__":
    main()
