"""Shows what ``undo`` or ``apply`` will change, asks, and then makes exactly those changes."""

from __future__ import annotations

import difflib
from collections.abc import Awaitable, Callable, Iterator
from typing import TYPE_CHECKING

import click

from minicloud.cli import exits
from minicloud.cli.display import output
from minicloud.cli.display.output import count_text
from minicloud.cli.invocation import Invocation
from minicloud.cli.waiting import wait
from minicloud.text import printable

if TYPE_CHECKING:
    from minicloud.client import KeyChange, RewriteResult

MAX_SHOWN_CHANGES = 200
"""More changes than this would scroll out of sight before the question. Without a question, all that the node sends are shown."""

MAX_VALUE_CHARACTERS = 200
"""A longer value is cut."""

MAX_DIFF_LINES = 40
"""Limit on the lines that show how a value of several lines changes."""

MAX_COMPARED_BYTES = 64 * 1024
"""Longer values are not compared line by line, which may take quadratic time."""

_SIGNS = {"add": "+", "change": "~", "delete": "-"}


def review(ctl: Invocation, call: Callable[..., Awaitable[RewriteResult]], yes: bool) -> int:
    """Carry out ``call``, which takes ``dry_run`` and ``if_plan``, and return the exit status. The changes go to stderr."""
    done = planned = wait(call(dry_run=True))
    if lines := list(_lines(planned, MAX_SHOWN_CHANGES)):
        output.write_message("\n".join(lines))
    if planned:
        question = f"Write {count_text(planned.written)} and delete {planned.deleted}?"
        if not (yes or output.is_interactive()):
            raise click.UsageError("nothing was changed; use --yes to skip the confirmation")
        if not (yes or click.confirm(question, err=True)):
            output.write_message("Nothing was changed.")
            return exits.ERROR
        done = wait(call(if_plan=planned.plan))
    result = f"{count_text(done.written)} written, {done.deleted} deleted, revision {done.revision}"
    document = {"written": done.written, "deleted": done.deleted, "revision": done.revision}
    ctl.write(document, result if done else "Nothing to change.")
    return exits.OK


def preview(ctl: Invocation, call: Callable[..., Awaitable[RewriteResult]]) -> bool:
    """Write what ``call`` would change to stdout. Return whether that is anything."""
    planned = wait(call(dry_run=True))
    if ctl.options.output == "json":
        output.write_json(planned.document)
    else:
        output.write_keys("".join(f"{line}\n" for line in _lines(planned, len(planned.changes))))
    would = f"{count_text(planned.written)} would be written, and {planned.deleted} deleted. Nothing was changed."
    output.write_message(would if planned else "Nothing to change.")
    return bool(planned)


def _lines(planned: RewriteResult, limit: int) -> Iterator[str]:
    shown = planned.changes[:limit]
    for change in shown:
        yield from _describe(change)
    if more := planned.written + planned.deleted - len(shown):
        yield f"... and {more} more"
    for key in planned.skipped[:limit]:
        yield f"! {printable(key)} is left alone: it now expires or is held"


def _describe(change: KeyChange) -> Iterator[str]:
    start, old, new = f"{_SIGNS[change.action]} {printable(change.key)}", change.previous_value, change.value
    if old is None or new is None:
        value = new if old is None else old
        yield start if value is None else f"{start} = {shortened(value)}"
    elif old == new:
        yield f"{start}: only its flags change"
    elif b"\n" not in (old + new).rstrip() or max(len(old), len(new)) > MAX_COMPARED_BYTES:
        yield f"{start}: {shortened(old)} -> {shortened(new)}"
    else:
        yield f"{start}:"
        lines = list(difflib.diff_bytes(difflib.unified_diff, old.split(b"\n"), new.split(b"\n"), n=1, lineterm=b""))[
            2:
        ]
        yield from (f"    {shortened(line)}" for line in lines[:MAX_DIFF_LINES])
        if len(lines) > MAX_DIFF_LINES:
            yield f"    ... and {len(lines) - MAX_DIFF_LINES} more lines"


def shortened(value: bytes, limit: int = MAX_VALUE_CHARACTERS) -> str:
    """Return a value as one line of at most ``limit`` characters."""
    text = output.value_cell(value[: 4 * limit + 4])
    return text if len(text) <= limit else text[: limit - 3] + "..."
