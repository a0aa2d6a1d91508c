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
"""How long a user who has pressed Tab waits for a node, in seconds."""

MAX_KEYS: Final = 200
"""How many keys are suggested at most."""

_PLAIN_WORD = re.compile(r"[\w./][\w./%+@-]*")
"""Matches words that are safe in any shell without quotes. Tab must never insert a key such as ``$(reboot)`` into a command line."""


def suggest_keys(ctx: click.Context, param: click.Parameter, incomplete: str) -> list[str]:
    """Return the keys that begin with ``incomplete``, up to the next slash."""

    async def find(client: TwistedClient) -> list[str]:
        prefix = incomplete
        while True:
            page = await client.page(prefix, limit=MAX_KEYS, keys_only=True, delimiter="/", stale=True)
            found = [*(item.key for item in page.items), *page.prefixes]
            if len(found) != 1 or page.items:
                break
            # The only match is a folder. A shell would complete it and add a space, so suggest the folder's contents instead.
            prefix = page.prefixes[0]
        # A shell completes the word as far as all suggestions agree. That could rule out keys on later pages.
        # Suggesting ``prefix`` itself stops the shell from completing further.
        return [*found, prefix] if page.next_cursor else found

    return _ask(ctx, find)


def suggest_members(ctx: click.Context, param: click.Parameter, incomplete: str) -> list[str]:
    """Return the ids of the members that begin with ``incomplete``."""

    async def find(client: TwistedClient) -> list[str]:
        members = (await client.members()).members
        return [member.node_id for member in members if member.node_id.startswith(incomplete)]

    return _ask(ctx, find)


def _ask(ctx: click.Context, question: Callable[[TwistedClient], Awaitable[list[str]]]) -> list[str]:
    """Return the answer of a node, without words that a shell could misunderstand. If no node responds, there is nothing to suggest."""
    from minicloud.cli import session
    from minicloud.client import ClientError

    try:
        options = evolve(collect(ctx), timeout_s=TIMEOUT_S)
        found = session.run(options, lambda running: question(running.new_client()))
    except (ClientError, click.UsageError, session.Interrupted):
        return []
    return [word for word in found if _PLAIN_WORD.fullmatch(word)]
