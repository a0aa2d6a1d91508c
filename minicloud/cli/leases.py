"""``lease``: creates, renews, revokes, lists and shows leases."""

from __future__ import annotations

from typing import TYPE_CHECKING

import click

from minicloud.cli import exits, output
from minicloud.cli.group import call_client, cli, write_result
from minicloud.cli.keys import check_lease, check_text
from minicloud.cli.options import SharedOptions, duration, shared_options
from minicloud.text import printable

if TYPE_CHECKING:
    from minicloud.client import LeaseInfo, LeaseResult, TwistedClient

_COLUMNS = ("id", "name", "ttl", "expires in", "keys")

_id_argument = click.argument("lease_id", metavar="ID", callback=check_lease)


@cli.group(short_help="Keep many keys alive with one renewal.")
@shared_options
def lease() -> None:
    """Manage leases. When a lease expires or is revoked, its keys are deleted.

    \b
    cloudctl lease create --ttl 30s --name web1
    cloudctl put services/web1 10.0.0.7 --lease 17
    cloudctl lease renew 17
    """


@lease.command(short_help="Create a lease, and print its id.")
@click.option(
    "--ttl",
    type=duration("1ms", "87600h"),
    default=10.0,
    metavar="TIME",
    help="It ends after this time without a renewal.  [default: 10s]",
)
@click.option("--name", default="", callback=check_text, help="It is only shown.")
@shared_options
@click.pass_context
def create(ctx: click.Context, ttl: float, name: str) -> int:
    """Create a lease, and print its id."""
    done, options = call_client(ctx, lambda client: client.create_lease(ttl, name=name))
    return _report(options, done, str(done.id))


@lease.command(short_help="Restart the TTL of a lease.")
@_id_argument
@shared_options
@click.pass_context
def renew(ctx: click.Context, lease_id: str) -> int:
    """Restart the TTL of the lease ID. The exit status is 3 if it has ended."""
    done, options = call_client(ctx, lambda client: client.renew_lease(lease_id))
    return _report(options, done, f"lease {done.id}: renewed")


@lease.command(short_help="End a lease, and delete its keys.")
@_id_argument
@shared_options
@click.pass_context
def revoke(ctx: click.Context, lease_id: str) -> int:
    """End the lease ID, and delete its keys."""
    done, options = call_client(ctx, lambda client: client.revoke_lease(lease_id))
    return _report(options, done, f"lease {done.id}: revoked, revision {done.revision}")


def _report(options: SharedOptions, done: LeaseResult, text: str) -> int:
    write_result(options, dict(done.document), text)
    return exits.OK


@lease.command("list", short_help="List the leases.")
@shared_options
@click.pass_context
def list_leases(ctx: click.Context) -> int:
    """List the leases, oldest first. As JSON, each is one line."""

    async def fetch(client: TwistedClient) -> list[LeaseInfo]:
        return [each async for each in client.leases()]

    found, options = call_client(ctx, fetch)
    if options.output == "json":
        for each in found:
            output.write_json(each.document)
    else:
        output.write_rows(options.output, _COLUMNS, [_row(each) for each in found])
    return exits.OK


@lease.command(short_help="Show a lease with its keys.")
@_id_argument
@shared_options
@click.pass_context
def show(ctx: click.Context, lease_id: str) -> int:
    """Show the lease ID, and then its keys."""
    found, options = call_client(ctx, lambda client: client.lease_info(lease_id))
    if options.output == "json":
        output.write_json(found.document)
    else:
        output.write_rows(options.output, _COLUMNS, [_row(found)])
        output.write_lines(map(printable, found.keys or ()))
    return exits.OK


def _row(found: LeaseInfo) -> tuple[object, ...]:
    return found.id, found.name, found.document.get("ttl"), output.time_left(found.expires_in_s), found.key_count
