"""Reads an audit log that was written to MemoryFiles."""

import json


def names_in(files, stem="changes"):
    """Return the names of a file's pieces, the oldest first, and then its own."""
    return [name for name in files.list("") if name.startswith(stem) and name.endswith(".jsonl")]


def lines_in(files, stem="changes", with_starts=False):
    """Return the lines of a file and its pieces, the oldest first."""
    lines = [json.loads(line) for name in names_in(files, stem) for line in files.content(name).splitlines()]
    return [line for line in lines if with_starts or line.get("action") != "start"]
