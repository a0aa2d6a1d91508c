"""Reads an audit log that was written to MemoryFiles."""

import json


def lines_in(files, stem="changes"):
    """Return the lines of a file and its pieces, the oldest first."""
    names = [name for name in files.list("") if name.startswith(stem) and name.endswith(".jsonl")]
    return [json.loads(line) for name in names for line in files.content(name).splitlines()]
