"""Recognizes two typos that would erase history for good, and leaves time to stop them.

``--age 6m`` may be meant as months, and the prefix ``api`` as the folder ``api/``. Both can also be
correct, and a terminal does not prove that a person is there. So the command waits instead of
asking, and never reads stdin.
"""

from __future__ import annotations

import re
from collections.abc import Sequence
from typing import TYPE_CHECKING

import click

from minicloud.cli import exits
from minicloud.cli.checks.optional_requests import OptionalRequests
from minicloud.cli.display import output
from minicloud.cli.invocation import Invocation
from minicloud.cli.reactor_thread import sleep

if TYPE_CHECKING:
    from minicloud.client import HistoryRule

PAUSE_S = 10
"""How long a person has to read the warning, and to press Ctrl+C."""

DAY_S = 24 * 3600

_LIKE_MONTHS = re.compile(r"[0-9]{1,2}(\.[0-9]+)?m|[0-9.]+M")


def is_watched() -> bool:
    """Return whether stdin, stdout and stderr are all terminals."""
    return output.is_interactive() and output.is_terminal() and output.messages_reach_terminal()


def pause() -> None:
    """Leave time for Ctrl+C, which ends the command."""
    try:
        output.write_message(
            f"This cannot be undone. It begins in {PAUSE_S} seconds, unless you press Ctrl+C. --yes skips the wait."
        )
        sleep(PAUSE_S)
    except KeyboardInterrupt:
        output.write_message("Nothing was changed.")
        raise click.exceptions.Exit(exits.INTERRUPTED) from None


def months_warning(typed: str, age_s: float, current: HistoryRule) -> str:
    """Return a warning if an age such as ``6m`` replaces a day or more, otherwise ``""``."""
    if not (_LIKE_MONTHS.fullmatch(typed) and age_s < DAY_S <= current.age_s):
        return ""
    return f"Warning: --age {typed} is in minutes, not months. For a month, write 30d."


def slash_warning(ctl: Invocation, prefix: str, spared: Sequence[str] = ()) -> str:
    """Return a warning if ``api/`` exists, and the prefix ``api`` also matches other names.

    An example of such a name is ``api-v2/``. Keys with a prefix in ``spared`` do not count. Return
    ``""`` if there is nothing to warn of.
    """
    if not prefix or prefix.endswith("/"):
        return ""
    client = ctl.client
    requests = OptionalRequests(ctl)
    folder = f"{prefix}/"
    if not requests.result(client.count(folder)):
        deleted = requests.result(client.history_page(prefix=folder, limit=1))
        if deleted is None or not deleted.versions:
            return ""

    # The history has the deleted keys, too. If time runs out, the listing still gives some names.
    names = set[str]()
    if (listed := requests.result(client.page(prefix, keys_only=True, delimiter="/"))) is not None:
        names.update(listed.prefixes)
    cursor = ""
    while (page := requests.result(client.history_page(prefix=prefix, cursor=cursor))) is not None:
        names.update(version.key for version in page.versions)
        if not (cursor := page.next_cursor):
            break
    others = {_first_level(name, prefix) for name in names - {prefix} if not name.startswith((folder, *spared))}
    if others:
        return f"Warning: {prefix!r} has no final slash, so it also matches {output.named_keys(sorted(others))}."
    if page is None:
        return f"Warning: {prefix!r} has no final slash, so it may also match keys outside of {folder!r}."
    return ""


def _first_level(key: str, prefix: str) -> str:
    """Return ``api-v2/`` for the key ``api-v2/db/host`` and the prefix ``api``."""
    name, slash, _ = key.removeprefix(prefix).partition("/")
    return prefix + name + slash
