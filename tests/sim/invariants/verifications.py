"""The nodes' own verification finds no difference, and no damage that the simulator has not done."""

from __future__ import annotations

from typing import TYPE_CHECKING

import msgspec

from minicloud.health import Observed, replicas
from tests.sim.violation import Violation

if TYPE_CHECKING:
    from tests.sim.process import Process


class Verifications:
    """Judges each new result as ``cloudctl status`` would, beside those of all earlier processes."""

    def __init__(self) -> None:
        self._by_index: dict[int, list[Observed]] = {}

    def after(self, process: Process) -> None:
        verifier = process.node._driver.verifier
        _check_reported(process, verifier.damaged_files)
        results = verifier.results
        if not results or results[-1] is process.seen.get("verification"):
            return
        result = process.seen["verification"] = results[-1]
        status = {"verifications": [msgspec.to_builtins(result)]}
        nodes = self._by_index.setdefault(result.index, [])
        nodes.append(Observed(process.name, "Voter", status, responds=True))
        if len(nodes) > 1:
            process.world.reached.add("hashes compared")
        for finding in replicas.findings(nodes):
            raise Violation("verification finds no difference", finding.text)
        _check_reported(process, result.damaged_files)


def _check_reported(process: Process, paths: list[str]) -> None:
    if paths and (intact := set(paths) - process.disk.damaged_paths):
        raise Violation("verification finds only real damage", f"{process.name} reports {sorted(intact)}")
