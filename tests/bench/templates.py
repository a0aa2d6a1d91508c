"""What a template adds to the start of ``cloudctl run``, and how a loop grows with the number of keys."""

from __future__ import annotations

import time
from collections.abc import Callable
from functools import partial
from pathlib import Path
from statistics import median_low

from minicloud.cli.settings.variables import VariableRules
from minicloud.cli.templates.command_templates import CommandTemplates
from tests.bench.load import VALUE
from tests.bench.run import BenchmarkRun, print_head, print_row, ratio_of
from tests.bench.settings import SETTINGS, STARTS_PER_ROUND, start
from tests.support.processes import TOP

PRINTED_SETTINGS = 20

LOOP = '{% for name, value in folder("servers/").items() %}server {{ value | nginx }};  # {{ name }}\n{% endfor %}'
LOOP_KEYS = (500, 5000)


def measure_templates(run: BenchmarkRun) -> None:
    """the processor time of cloudctl run with and without a template, and of a loop over many keys"""
    _measure_starts(run)
    _measure_loops(run)


def _measure_starts(run: BenchmarkRun) -> None:
    """With ``--checkout``, the first row is that checkout's ``cloudctl``."""
    folder = run.new_folder()
    lines = [f"setting{number}: {{{{ SETTING{number} | tojson }}}}\n" for number in range(PRINTED_SETTINGS)]
    (folder / "app.j2").write_text("".join(lines))
    commands = {} if run.checkout is None else {f"in the checkout {run.checkout.name}": (run.checkout, ())}
    commands["without a template"] = (TOP, ())
    commands[f"with a template that prints {PRINTED_SETTINGS}"] = (TOP, ("--template", "app.j2", "app.yaml"))
    with run.lone_node() as system:
        system.import_keys([f"shop/setting{number}" for number in range(SETTINGS)])

        def start_ms(checkout: Path, options: tuple[str, ...]) -> float:
            (folder / "app.yaml").unlink(missing_ok=True)
            return start(system.leader(), ("run", "shop/", *options, "--", "true"), checkout, folder).processor_ms

        measures = {name: partial(start_ms, *command) for name, command in commands.items()}
        _compare(run, f"`cloudctl run` with {SETTINGS} settings", measures)


def _measure_loops(run: BenchmarkRun) -> None:
    """Only the rendering is measured, because the start of ``cloudctl`` would hide its growth."""
    source = run.new_folder() / "loop.j2"
    source.write_text(LOOP)
    templates = CommandTemplates([(str(source), "-")], (), None)
    rules = VariableRules(name_prefix="", allows_empty=False, templates=templates)

    def render_ms(count: int) -> float:
        values = {"shop/": {f"shop/servers/s{number}": VALUE for number in range(count)}}
        variables = rules.variables(values)
        began = time.process_time()
        content = rules.files(values, variables)["-"]
        elapsed_s = time.process_time() - began
        assert content.count(b"\n") == count
        return elapsed_s * 1000

    _compare(run, "rendering a loop over", {f"{count:,} keys": partial(render_ms, count) for count in LOOP_KEYS})


def _compare(run: BenchmarkRun, heading: str, measures: dict[str, Callable[[], float]]) -> None:
    for measure in measures.values():
        measure()  # The first call compiles modules.
    rounds = [run.alternate(measures) for _ in range(STARTS_PER_ROUND)]
    times = {name: [each for some in rounds for each in some[name]] for name in measures}
    first = next(iter(times.values()))
    print_head(heading, "processor time", "ratio to the first row")
    for name, own in times.items():
        print_row(name, f"{median_low(own):.1f} ms", f"{ratio_of(own, first):.2f}")
