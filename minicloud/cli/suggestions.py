"""Suggests keys and members when the user presses Tab."""

from __future__ import annotations

import re
from collections.abc import Awaitable, Callable
from typing import TYPE_CHECKING, Final

import click
from attrs import evolve

from minicloud.cli.options import collect

if TYPE_CHECKING:
    from minicloud.client import TwistedClient

TIMEOUT_S: Final = 1.0
"""Timeout for fetching suggestions, in seconds."""

MAX_KEYS: Final = 200
"""Maximum number of suggested keys."""

_PLAIN_WORD = re.compile(r"[\w./][\w./%+@-]*")
"""Matches words that are safe in any shell without quotes. Tab must never insert a key such as ``$(reboot)`` into a command line."""


def suggest_keys(ctx: click.Context, param: click.Parameter, incomplete: str) -> list[str]:
    """Return the keys that begin with ``incomplete``. As with file names, a suggestion ends at the next slash."""

    async def find(client: TwistedClient) -> list[str]:
        prefix = incomplete
        while True:
            page = await client.page(prefix, limit=MAX_KEYS, keys_only=True, delimiter="/", stale=True)
            found = [*(item.key for item in page.items), *page.prefixes]
            if len(found) != 1 or page.items:
                break
            # The only match is a prefix such as "users/". A shell would add a space after it, so suggest the keys below it instead.
            prefix = page.prefixes[0]
        if not page.next_cursor:
            return found
        # There are more pages. If all keys on this one begin with "user1", a shell would complete "u" to "user1",
        # although "user2" may follow. Adding ``prefix`` ("u") as a suggestion prevents that.
        return [*found, prefix] if prefix else []

    return _ask(ctx, find)


def suggest_members(ctx: click.Context, param: click.Parameter, incomplete: str) -> list[str]:
    """Return the member ids that begin with ``incomplete``."""

    async def find(client: TwistedClient) -> list[str]:
        members = (await client.members()).members
        return [member.node_id for member in members if member.node_id.startswith(incomplete)]

    return _ask(ctx, find)


def _ask(ctx: click.Context, question: Callable[[TwistedClient], Awaitable[list[str]]]) -> list[str]:
    """Run ``question``, and return the suggestions that are safe in a shell. On an error, return no suggestions."""
    from minicloud.cli import session
    from minicloud.client import ClientError

    try:
        options = evolve(collect(ctx), timeout_s=TIMEOUT_S)
        found = session.run(options, lambda running: question(running.new_client()))
    except (ClientError, click.UsageError, session.Interrupted):
        return []
    return [word for word in found if _PLAIN_WORD.fullmatch(word)]
