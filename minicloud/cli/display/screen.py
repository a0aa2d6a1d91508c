"""Tables and progress bars, drawn with rich. Importing rich is slow, so import this module only when it is needed."""

from __future__ import annotations

import sys
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager, suppress
from math import inf
from typing import TextIO

import click
from rich.cells import cell_len
from rich.console import Console, Group
from rich.live import Live
from rich.progress import BarColumn, Progress, TextColumn
from rich.table import Table
from rich.text import Text

UNLIMITED_WIDTH = 100_000
"""Console width if stdout is not a terminal. Large enough that no line wraps."""

GAP = 2
"""Spaces between columns."""

PROGRESS_INTERVAL_S = 0.2
"""Time between two updates of the progress bar, in seconds."""

_STYLES = {"good": "green", "bad": "red", "": ""}


def table(
    columns: Sequence[str],
    rows: Sequence[Sequence[str]],
    styles: Sequence[str] = (),
    *,
    widths: Sequence[int] = (),
    heading: bool = True,
) -> Table:
    """Return a table. ``styles``: the style of each row. ``widths``: the minimum width of each column."""
    drawn = Table(box=None, pad_edge=False, padding=(0, GAP, 0, 0), show_header=heading, header_style="bold")
    for position, column in enumerate(columns):
        # Wrap long cells instead of cutting them off: half an address is of no use.
        drawn.add_column(column, overflow="fold", min_width=widths[position] if widths else None)
    for position, row in enumerate(rows):
        style = _STYLES[styles[position]] if styles else ""
        drawn.add_row(*(Text(cell, style=style) for cell in row))
    return drawn


def fitted(
    columns: Sequence[str], rows: Sequence[Sequence[str]], styles: Sequence[str], optional: Sequence[str]
) -> Table:
    """Return a table for stdout. On a terminal, the columns in ``optional`` are dropped one by one until the others fit."""
    needed = dict(zip(columns, widths_of(columns, rows), strict=True))
    width = _console(sys.stdout).width if sys.stdout.isatty() else inf
    for column in optional:
        if sum(needed.values()) + GAP * (len(needed) - 1) <= width:
            break
        del needed[column]
    shown = [position for position, column in enumerate(columns) if column in needed]
    return table(list(needed), [[row[position] for position in shown] for row in rows], styles)


def widths_of(columns: Sequence[str], rows: Sequence[Sequence[str]]) -> list[int]:
    """Return the width that each column needs."""
    return [max(map(cell_len, column)) for column in zip(columns, *rows, strict=True)]


def write(drawn: Table) -> None:
    """Write a table to stdout. For a pipe or file, do not wrap lines, and strip trailing spaces."""
    if sys.stdout.isatty():
        _console(sys.stdout).print(drawn)
        return
    console = _console(sys.stdout, UNLIMITED_WIDTH)
    with console.capture() as captured:
        console.print(drawn)
    for line in captured.get().removesuffix("\n").split("\n"):
        click.echo(line.rstrip())


def _console(stream: TextIO, width: int | None = None) -> Console:
    return Console(file=stream, width=width, highlight=False, markup=False, emoji=False)


@contextmanager
def live() -> Iterator[Callable[[Table, str, str], None]]:
    """Show a table with a line of text below it, updated in place on the terminal. The last table stays there.

    The function replaces the table, the line and the line's style.
    """
    # rich starts no thread and redirects nothing: the table is drawn only by that function.
    with Live(console=_console(sys.stdout), auto_refresh=False, redirect_stdout=False, redirect_stderr=False) as shown:
        yield lambda drawn, line, style: shown.update(Group(drawn, Text(line, _STYLES[style] or "dim")), refresh=True)


@contextmanager
def progress_bar() -> Iterator[Callable[[str, float, str], None]]:
    """Show a progress bar on stderr during the block. If the terminal is closed, the command continues without it.

    The function updates the bar. Its arguments are the label, a fraction from 0 to 1, and the text that follows the bar.
    """
    bar = Progress(
        TextColumn("{task.description}"),
        BarColumn(complete_style="green", finished_style="green"),
        TextColumn("{task.fields[text]}"),
        console=_console(sys.stderr),
        auto_refresh=False,
        transient=True,
        redirect_stdout=False,
        redirect_stderr=False,
    )
    task = bar.add_task("", total=1.0, text="")
    due_at: dict[str, float] = {}

    def show(what: str, fraction: float, text: str) -> None:
        if time.monotonic() >= due_at.get(what, 0.0):
            due_at[what] = time.monotonic() + PROGRESS_INTERVAL_S
            with suppress(OSError):
                bar.update(task, description=what, completed=min(fraction, 1.0), text=text, refresh=True)

    bar.start()
    try:
        yield show
    finally:
        with suppress(OSError):
            bar.stop()
