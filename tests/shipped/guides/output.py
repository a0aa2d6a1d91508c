"""Compares the output in a guide with the real one, and ignores differences of time and chance."""

from __future__ import annotations

import re
from collections.abc import Iterator
from itertools import accumulate, zip_longest

from tests.support.load_warnings import without_load_warnings

_TERMINAL_CODES = re.compile(r"\x1b\[[0-9;?]*[A-Za-z]|\x1b\]8;;.*?\x1b\\|\x1b\]0;.*?\x07|\x1b=")
"""Colours, links, titles, and the mode of the keypad."""

_PROGRESS_BAR = re.compile(r"[^\n]*\n(?:\x1b\[\?25h)?\r\x1b\[1A\x1b\[2K")
"""A progress bar that disappears at the end: its line, cursor up, erase."""

_HEARTBEAT = re.compile(r"^: heartbeat\nid: .*\n\n", re.MULTILINE)
"""In the stream of a watch, every 2 s."""

_POSITION = re.compile(r"(?:\A\n?|(?<=\n\n))id: .*\n\n")
"""A message that has only an id. The stream of a watch gets one whenever its node begins a snapshot."""

_SLOW_START = re.compile(r"^Still waiting for node.*\n", re.MULTILINE)
"""Of ``cloudctl dev``, on a busy machine."""

_UPTIME = re.compile(r"\d+[dhms](?: \d+[hms])?")
"""Such as 5s and 1m 5s."""

_ID = re.compile(r"\b[0-9a-f]{16,}(?:\.[0-9a-f]{8})?\b|(?<=bench/)[0-9a-f]{8}")
"""Of a cluster, a request or a benchmark, or a checksum."""

_NUMBER = re.compile(r"\d+(?:\.\d+)?")

_VARYING = re.compile(
    r"""
      (?:[Rr]evision|index|term)(?:":\ ?|\ )\d+
    | ^(?:id|ETag|Minicloud-Revision):\ .*
    # Times
    | "(?:expires_in|last_contact_ms|uptime_seconds)":"?[\d.]+
    | ^Minicloud-(?:Expires-In|Last-Contact-Ms):\ .*
    | \d{4}-\d\d-\d\dT[\d:.]+(?:Z|[-+]\d\d:\d\d)
    # The machine
    | "(?:memory|memory_limit|store|max_store|data_dir|disk_free|disk_total)_bytes":\ ?\d+
    # The size of the whole store, and metrics: they depend on the guides that ran before, and on keys that expire
    | "(?:keys|restored|history_bytes)":\d+
    | \d+\ keys\ (?:saved|restored)
    | (?<=^Keys\ in\ data/node\d):\ \d+
    | ^(?:kv_keys|\w+_total)\ .*
    """,
    re.VERBOSE,
)
"""The numbers in these texts may differ. All other numbers must be equal, except in ``_VARYING_COLUMNS``."""

_VARYING_COLUMNS = re.compile(
    r"revision|term|commit|applied|match|lag|leader|last contact|uptime|requests|per second|p\d+ ms|max ms"
)
_GAP = re.compile(r" {2,}|\t")
"""Between the cells of a table."""

_STORE_SIZE = re.compile(r"(?<=^Store: ).* of .* \(\d+ %\)")
"""In ``cloudctl status``. Even the units depend on the machine."""

_ROLE = re.compile(r"\b(?:Leader|Follower)\b")
"""Any node may lead, but only one."""

_ELLIPSIS = "…"


def matches(expected: str, output: str) -> bool:
    """Return whether an output is as expected. An expected … stands for the rest of a line, or for whole lines."""
    pattern = "\n".join(
        r"[\s\S]*" if line == _ELLIPSIS else re.escape(line).replace(_ELLIPSIS, ".*") for line in _lines(expected)
    )
    seen = "\n".join(_lines(output))
    complete = _ELLIPSIS not in expected
    return re.fullmatch(pattern, seen) is not None and (not complete or _leaders(expected) == _leaders(plain(output)))


def beginning(expected: str, output: str) -> str | None:
    """Return the first lines of an output if they are as expected. For commands that never end."""
    return next((lines for lines in accumulate(output.splitlines(keepends=True)) if matches(expected, lines)), None)


def plain(output: str) -> str:
    """Return an output without colours, finished progress bars, warnings about load, and the
    messages of a stream that are no events.
    """
    text = re.sub(r"\r+\n", "\n", _TERMINAL_CODES.sub("", _PROGRESS_BAR.sub("", output)))
    text = _POSITION.sub("", _HEARTBEAT.sub("", text))
    text = _SLOW_START.sub("", text)
    lines = (
        line.rpartition("\r")[2].rstrip() for line in text.strip().split("\n")
    )  # \r: a progress bar is overwritten
    return without_load_warnings("".join(f"{line}\n" for line in lines))


def _leaders(text: str) -> int:
    return sum(role == "Leader" for role in _ROLE.findall(text))


def _lines(text: str) -> Iterator[str]:
    """Yield the lines of a text, with 0 for each number that may differ."""
    heading: list[str] = []
    for line in plain(text).splitlines():
        text = _STORE_SIZE.sub("0", _ID.sub("0", line))
        cells = _GAP.split(_VARYING.sub(lambda found: _NUMBER.sub("0", found[0]), text).strip())
        if len(cells) == 1 or any(map(_VARYING_COLUMNS.fullmatch, cells)):
            heading = cells
        else:
            cells = [_cell(cell, column) for cell, column in zip_longest(cells, heading, fillvalue="")]
        yield _ROLE.sub("voter", " ".join(cells).strip())


def _cell(text: str, column: str) -> str:
    return _NUMBER.sub("0", _UPTIME.sub("0s", text)) if _VARYING_COLUMNS.fullmatch(column) else text
