"""What all parts of the benchmark share: the options, the clusters of minicloud, alternating runs, and tables."""

from __future__ import annotations

import contextlib
import shutil
import tempfile
from collections.abc import Callable, Iterator, Mapping, Sequence
from pathlib import Path
from statistics import median_low
from typing import TypeVar

from attrs import define, field, frozen

from tests.bench.load import Load, cloudctl_bench, wrk
from tests.support.cluster import Cluster, cluster_in
from tests.support.processes import TWISTD

_Result = TypeVar("_Result")


@frozen
class Minicloud:
    """Three nodes of this checkout, or of another one."""

    name: str
    cluster: Cluster

    def leader(self) -> int:
        """Return the HTTP port of the leader."""
        return self.cluster.members[self.cluster.leader()].http_port

    def load(self, method: str, clients: int, seconds: int) -> Load:
        """Load the leader with PUTs or linearizable GETs."""
        if shutil.which("wrk") is None:
            return cloudctl_bench(method, self.leader(), clients, seconds)
        return wrk(method, [self.leader()], clients, seconds)


@define
class Run:
    """One run of the benchmark. ``__main__`` explains the options."""

    folder: Path
    seconds: int = 1
    rounds: int = 1
    clients: Sequence[int] = (1,)
    waiters: Sequence[int] = (1,)
    failovers: int = 1
    keys: int = 1000
    peers: bool = False
    checkout: Path | None = None
    failures: list[str] = field(factory=list)
    """What has made a figure doubtful."""

    def new_folder(self) -> Path:
        """Return an empty folder."""
        return Path(tempfile.mkdtemp(dir=self.folder))

    @contextlib.contextmanager
    def minicloud(
        self, name: str = "minicloud", command: tuple[str, ...] = TWISTD, **settings: object
    ) -> Iterator[Minicloud]:
        """Run a new cluster."""
        # wrk takes a redirect for a success, so a node that leads no longer must forward writes.
        with cluster_in(self.new_folder(), Cluster, command, follower_writes="forward", **settings) as cluster:
            yield Minicloud(name, cluster)

    @contextlib.contextmanager
    def versions(self) -> Iterator[list[Minicloud]]:
        """Run a new cluster of this checkout, and one of the other checkout if there is one."""
        with contextlib.ExitStack() as stack:
            found = [stack.enter_context(self.minicloud())]
            if self.checkout is not None:
                command = ("env", f"PYTHONPATH={self.checkout}", *TWISTD)
                found.append(stack.enter_context(self.minicloud(f"checkout {self.checkout.name}", command)))
            yield found

    def alternate(self, measures: Mapping[str, Callable[[], _Result]]) -> dict[str, list[_Result]]:
        """Take the measures in turns, so that they share the disturbances of the machine. Each round begins with another one."""
        names = list(measures)
        results: dict[str, list[_Result]] = {name: [] for name in names}
        for number in range(self.rounds):
            first = number % len(names)
            for name in names[first:] + names[:first]:
                results[name].append(measures[name]())
        return results

    def compare(self, what: str, measures: Mapping[str, Callable[[], Load]]) -> list[str]:
        """Return the cells of a row: the median rates, and the ratio of the first to the best of the others."""
        return self.rate_cells(what, self.alternate(measures))

    def rate_cells(self, what: str, loads: Mapping[str, Sequence[Load]]) -> list[str]:
        """Return the cells for loads that have alternated. See ``compare``."""
        for name, own in loads.items():
            if (failed := sum(load.failed for load in own)) or not all(load.succeeded for load in own):
                self.failures.append(
                    f"{what}, {name}: {failed} failed, {sum(load.succeeded for load in own)} succeeded"
                )
        ours, *others = rates = [[load.rate for load in own] for own in loads.values()]
        cells = [f"{median_low(own):,.0f}" for own in rates]
        if not others:
            return cells
        best = max(others, key=median_low)
        if not all(best):
            return [*cells, "", ""]
        ratios = [our / their for our, their in zip(ours, best, strict=True)]
        return [*cells, f"{median_low(ours) / median_low(best):.2f}", f"{min(ratios):.2f} to {max(ratios):.2f}"]


def rate_columns(names: Sequence[str]) -> list[str]:
    """Return the headings for the cells of ``Run.compare``."""
    ratio = "ratio to the best" if len(names) > 2 else "ratio"
    return [*names, ratio, "in single rounds"] if len(names) > 1 else [*names]


def print_head(*headings: str) -> None:
    """Begin a Markdown table."""
    print()
    print_row(*headings)
    print("|---" * len(headings) + "|")


def print_row(*cells: object) -> None:
    """Print a row of a Markdown table."""
    print("|", " | ".join(map(str, cells)), "|", flush=True)
