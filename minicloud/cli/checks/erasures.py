"""The checks with which ``delete``, ``forget`` and ``history-rule`` begin."""

from __future__ import annotations

import click

from minicloud.cli.display import output
from minicloud.cli.display.suggestions import quoted, suggested_command
from minicloud.cli.invocation import Invocation
from minicloud.cli.options import RAW_PREFIX
from minicloud.cli.reactor_thread import wait
from minicloud.common.prefixes import is_open_ended, neighbour_problem


def can_ask() -> bool:
    """Return whether a person would see a question, and could answer it. A script is not asked."""
    return output.is_interactive() and output.messages_reach_terminal()


def check_neighbours(ctl: Invocation, prefix: str) -> None:
    """Raise click.ClickException if a prefix matches a key outside its folder."""
    # The node refuses such a prefix, too, so a preview or a question must not offer it.
    if not is_open_ended(prefix):
        return
    # Only two entries are no neighbours: the key that equals the prefix, and the folder.
    page = wait(ctl.client.page(prefix, limit=3, keys_only=True, delimiter="/"))
    if problem := neighbour_problem(prefix, [*page.prefixes, *(item.key for item in page.items)], RAW_PREFIX):
        raise click.ClickException(problem)


def folder_error(folder: str, command: str) -> click.ClickException:
    suggested = suggested_command(f"{command} --prefix {quoted(folder)}")
    return click.ClickException(f"{folder!r} is a folder, so nothing was changed. For its keys, run '{suggested}'.")
