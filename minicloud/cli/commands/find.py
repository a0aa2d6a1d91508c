"""``find``: lists the keys whose name or value contains a text."""

from __future__ import annotations

import sys
from collections.abc import Iterable, Iterator
from typing import TYPE_CHECKING

import click
from attrs import evolve

from minicloud.cli import exits
from minicloud.cli.completion import suggest_keys
from minicloud.cli.display import output
from minicloud.cli.display.excerpts import excerpt
from minicloud.cli.display.listing import Listing
from minicloud.cli.display.masks import Masks, wants_masks
from minicloud.cli.group import cli
from minicloud.cli.invocation import Invocation, with_invocation
from minicloud.cli.options import check_key, check_text, hide_secrets_option, show_secrets_option
from minicloud.cli.reactor_thread import each

if TYPE_CHECKING:
    from minicloud.client import Page


@cli.command(short_help="Search the names and the values of keys.")
@click.argument("text", callback=check_key)
@click.argument("prefix", default="", callback=check_text, shell_complete=suggest_keys)
@click.option("--values", is_flag=True, help="Show the part of each value around the match, too.")
@show_secrets_option
@hide_secrets_option
@with_invocation
def find(ctl: Invocation, text: str, prefix: str, values: bool, show_secrets: bool, hide_secrets: bool) -> int:
    """List the keys whose name or value contains TEXT, among those that begin with PREFIX, or among all keys.

    TEXT is literal, without wildcards, and case is ignored. The exit status is 3 if nothing is found.
    Do not search for a password: TEXT travels in the URL, which proxies log.

    \b
    cloudctl find db-old
    cloudctl find db-old shop/ --values
    """
    from minicloud.client import ErrorResponse

    masks_wanted = wants_masks(show_secrets=show_secrets, hide_secrets=hide_secrets)
    masks = Masks.for_stream(sys.stdout, masks_wanted, hide_values=False)
    pages = each(ctl.client.pages(prefix, keys_only=not values, containing=text))
    listing = Listing(_masked(pages, masks) if values else pages, limit=None)
    chosen = output.list_format(ctl.options.output)
    try:
        if values and chosen != "json":
            _write_excerpts(listing, text, as_table=chosen == "table")
        else:
            listing.write(chosen, values)
    except ErrorResponse as error:
        if error.problem.code == "bad_parameter" and error.problem.detail.startswith("contains:"):
            raise click.UsageError("TEXT must be one line of up to 1024 bytes of UTF-8, without tabs") from None
        raise
    masks.write_remark()

    where = f" under {prefix!r}" if prefix else ""
    if not listing.count:
        output.write_message(f"No key{where} has {text!r} in its name or value.")
        return exits.NOT_FOUND
    if output.is_terminal():
        advice = "" if values else " To see the values, add --values."
        output.write_message(f"Found in the name or value of {output.count_text(listing.count)}{where}.{advice}")
    return exits.OK


def _masked(pages: Iterable[Page], masks: Masks) -> Iterator[Page]:
    """Mask whole values. An excerpt alone does not show that it is a part of a secret."""
    for page in pages:
        yield evolve(page, items=tuple(map(masks.item, page.items)))


def _write_excerpts(listing: Listing, text: str, *, as_table: bool) -> None:
    for page_number, items in enumerate(listing):
        rows = [(item.key, excerpt(item.value or b"", text)) for item in items]
        if as_table:
            from minicloud.cli.display import screen

            screen.write(screen.table(("key", "value"), output.cells(rows), heading=page_number == 0))
        else:
            output.write_keys("".join(f"{output.key_cell(key)}\t{shown}\n" for key, shown in rows))
