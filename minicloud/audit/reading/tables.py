"""Keeps the lines that a question needs in a temporary SQLite database, and sorts and groups them.

An answer can have as many rows as the files have lines, which is more than fits into memory.

An unknown text is stored as "", and a line as a bytearray. Python binds None, bool and bytes
several times as slowly.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Callable, Iterable, Iterator, Sequence
from functools import lru_cache
from typing import Any

import msgspec

from minicloud.audit.reading.lines import ALWAYS, Line, decode_line

Row = dict[str, Any]

CACHE_KIB = 32 * 1024  # A larger database spills into a temporary file, which SQLite removes.

_SCHEMA = """
PRAGMA journal_mode = OFF;
CREATE TABLE changes (revision, time, fingerprint, action, text, UNIQUE (revision, fingerprint) ON CONFLICT IGNORE);
CREATE TABLE token_changes (token, revision, time, section, text);
CREATE INDEX token_changes_by_token ON token_changes (token, revision, time);
CREATE TABLE authors (author, address, time, action);
CREATE TABLE runs (author, address, time, action, claims);
CREATE TABLE reads (author, address, time, name, is_prefix, many, delimiter, revision);
CREATE TABLE refusals (author, address, time, name, is_prefix, many, route);
"""

_NO_REVISION = -1

_SUMMARY = "json_group_array(DISTINCT address), min(nullif(time, '')), nullif(max(time), '')"


class Tables:
    """The methods, and their iterators, raise ``sqlite3.Error`` if the temporary disk is full."""

    def __init__(self, cluster_of: Callable[[int], str]) -> None:
        """``cluster_of`` takes a section's number. It is called only after all lines were added."""
        import sqlite3  # A Python can be built without it, and 'audit --help' must still work.

        self._database = sqlite3.connect("")
        self._database.executescript(f"PRAGMA cache_size = -{CACHE_KIB}; {_SCHEMA}")
        self._database.create_function("cluster_of", 1, cluster_of)

    def close(self) -> None:
        self._database.close()

    def _insert(self, table: str, rows: Sequence[tuple[object, ...]]) -> None:
        if rows:
            self._database.executemany(f"INSERT INTO {table} VALUES ({', '.join('?' * len(rows[0]))})", rows)

    # Changes

    def add_changes(self, changes: Iterable[tuple[Line, bytes]]) -> None:
        """Take each line with its text, which is empty if the answer does not show it."""
        self._insert(
            "changes",
            [
                (line.revision, line.time or ALWAYS, _fingerprint(line), line.action, bytearray(text))
                for line, text in changes
            ],
        )

    def shown_changes(self, *, by_time: bool) -> Iterator[bytes]:
        query = f"SELECT text FROM changes WHERE length(text) ORDER BY {_order(by_time)}"
        return (text for (text,) in self._database.execute(query))

    def values(self, *, by_time: bool) -> Iterator[tuple[int, str]]:
        """Yield the revision and the time of each change that gives a key a value."""
        query = f"SELECT revision, time FROM changes WHERE action IN ('put', 'restore') ORDER BY {_order(by_time)}"
        return self._database.execute(query)

    # Changes of tokens

    def add_token_changes(self, changes: Iterable[tuple[Line, bytes]], section: int) -> None:
        self._insert(
            "token_changes",
            [(line.token, line.revision, line.time, section, bytearray(text)) for line, text in changes if line.token],
        )

    def token_changes_in(self, cluster: str, *, by_time: bool) -> Iterator[Line]:
        query = f"""
            SELECT text FROM token_changes WHERE cluster_of(section) = ?
            GROUP BY token, revision, time ORDER BY {_order(by_time)}
        """
        return (decode_line(text) for (text,) in self._database.execute(query, [cluster]))

    def changes_of_tokens(self, token: str | None) -> Iterator[tuple[str, Line]]:
        """Yield the clusters and the changes of one token, or else of all, by name and revision."""
        condition = "" if token is None else "WHERE token = :token"
        query = f"""
            SELECT cluster_of(section) AS cluster, text FROM token_changes {condition}
            GROUP BY token, revision, time, cluster ORDER BY token, revision, time, cluster
        """
        return ((cluster, decode_line(text)) for cluster, text in self._database.execute(query, {"token": token}))

    # Authors

    def add_authors(self, lines: Iterable[Line]) -> None:
        """Of the lines that differ only in their times, the first and the last suffice."""
        times = defaultdict(list)
        for line in lines:
            times[line.by, line.address, line.action].append(line.time or ALWAYS)
        self._insert(
            "authors",
            [
                (by or "", address or "", time, action)
                for (by, address, action), found in times.items()
                for time in {min(filter(None, found), default=ALWAYS), max(found)}
            ],
        )

    def authors(self) -> Iterator[Row]:
        for row, refused in self._by_author("authors", "max(action = 'refused')"):
            yield row | {"refused": bool(refused)}

    # Accesses

    def add_accesses(self, lines: list[Line]) -> None:
        reads = [
            (*_access(line), line.delimiter or "", _NO_REVISION if line.revision is None else line.revision)
            for line in lines
            if line.action == "read"
        ]
        self._insert("reads", reads)
        self._insert("refusals", [(*_access(line), line.route or "") for line in lines if line.action == "refused"])
        runs = [
            (line.by or "", line.address or "", line.time or ALWAYS, line.action, _claims_text(line))
            for line in lines
            if line.claims
        ]
        self._insert("runs", runs)

    def readers(self) -> Iterator[Row]:
        return (row for row, _ in self._by_author("reads", "NULL"))

    def reads(self) -> Iterator[tuple[str, str, int | None, str | None]]:
        """Yield each read's author, time, revision and key, in the order of :meth:`readers`."""
        columns = f"author, time, nullif(revision, {_NO_REVISION}), CASE WHEN NOT is_prefix THEN name END"
        return self._database.execute(f"SELECT {columns} FROM reads ORDER BY author, rowid")

    def readers_with_names(self) -> Iterator[Row]:
        name = "CASE WHEN is_prefix THEN name || '*' ELSE name END"
        for row, names in self._by_author("reads", f"json_group_array(DISTINCT {name})"):
            yield row | {"of": sorted(msgspec.json.decode(names))}

    def refused_authors(self) -> Iterator[Row]:
        for row, routes in self._by_author("refusals", "json_group_array(DISTINCT route)"):
            yield row | {"routes": _known(routes)}

    def names_read(self) -> Iterator[Row]:
        """A row has a ``delimiter`` only if all its lines have that one."""
        for row, delimiter in self._by_name(
            "reads", "CASE WHEN min(delimiter) = max(delimiter) THEN max(delimiter) END"
        ):
            yield row | {"delimiter": delimiter} if delimiter and "many" not in row else row

    def names_refused(self) -> Iterator[Row]:
        for row, routes in self._by_name("refusals", "json_group_array(DISTINCT route)"):
            yield row | {"routes": _known(routes)}

    def runs(self) -> Iterator[Row]:
        query = f"""
            SELECT author, claims, {_SUMMARY}, json_group_array(DISTINCT action) FROM runs
            GROUP BY author, claims ORDER BY author, min(time), claims
        """
        for by, claims, addresses, first, last, actions in self._database.execute(query):
            row = {"by": by, "claims": msgspec.json.decode(claims), "addresses": _known(addresses)}
            yield row | {"first": first, "last": last, "actions": list(_known(actions))}

    def _by_author(self, table: str, aggregate: str) -> Iterator[tuple[Row, Any]]:
        query = f"SELECT author, {_SUMMARY}, {aggregate} FROM {table} GROUP BY author ORDER BY author"
        for by, addresses, first, last, value in self._database.execute(query):
            yield {"by": by or None, "addresses": _known(addresses), "first": first, "last": last}, value

    def _by_name(self, table: str, aggregate: str) -> Iterator[tuple[Row, Any]]:
        """The table must have only one author."""
        query = f"""
            SELECT author, name, is_prefix, max(many), {_SUMMARY}, {aggregate} FROM {table}
            GROUP BY name, is_prefix ORDER BY name, is_prefix
        """
        for by, name, is_prefix, many, addresses, first, last, value in self._database.execute(query):
            key, prefix = (None, name) if is_prefix else (name or None, None)
            row = {"by": by, "key": key, "prefix": prefix, "addresses": _known(addresses), "first": first, "last": last}
            yield row | {"many": True} if many else row, value


def _fingerprint(change: Line) -> int:
    """Two releases may word a change differently, so repeats are not found by their text."""
    return hash((change.time, change.action, change.key, change.prefix, change.token, change.member))


def _access(line: Line) -> tuple[str, str, str, str, int, int]:
    """Return the columns that reads and refusals have in common."""
    name = line.key or line.prefix or ""
    return line.by or "", line.address or "", line.time or ALWAYS, name, int(line.prefix is not None), int(line.many)


def _claims_text(line: Line) -> str:
    """Two nodes may list the same claims in a different order."""
    return msgspec.json.encode(line.claims, order="sorted").decode()


@lru_cache(maxsize=64)  # Most rows have the same few addresses.
def _known(array: str) -> tuple[str, ...]:
    """Return the texts of a JSON array that are not empty, sorted."""
    return tuple(sorted(filter(None, msgspec.json.decode(array))))


def _order(by_time: bool) -> str:
    """The lines of one revision keep the order of their file."""
    return "time, revision, rowid" if by_time else "revision, rowid"
