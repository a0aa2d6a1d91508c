"""``export`` and ``import``: many keys as lines of JSON."""

from __future__ import annotations

import os
from collections.abc import AsyncIterator, Callable
from contextlib import suppress
from typing import TYPE_CHECKING, BinaryIO

import click
from attrs import evolve

from minicloud.cli import exits, output
from minicloud.cli.files import open_input, open_output
from minicloud.cli.group import cli, write_result
from minicloud.cli.keys import check_text, fence_option
from minicloud.cli.options import collect, shared_options
from minicloud.cli.suggestions import suggest_keys

if TYPE_CHECKING:
    from minicloud.cli.session import Session
    from minicloud.client import TwistedClient

CHUNK_BYTES = 2 * 1024 * 1024
"""Approximate size of one import request, in bytes. Limits how much a retry must resend."""


@cli.command("export", short_help="Write keys as lines of JSON.")
@click.argument("prefix", default="", callback=check_text, shell_complete=suggest_keys)
@click.option(
    "--to",
    "file",
    type=click.Path(),
    default="-",
    metavar="FILE",
    help="Write to this file, not to stdout. Use it in Windows PowerShell, where > changes the encoding.",
)
@shared_options
@click.pass_context
def export_keys(ctx: click.Context, prefix: str, file: str) -> int:
    """Write all keys that begin with PREFIX, or all keys, as lines of JSON. They show the store at one revision.

    \b
    cloudctl export --to keys.ndjson
    cloudctl export users/ | gzip > users.ndjson.gz
    """
    save(ctx, file, lambda client: client.export(prefix), "exporting", prefix=prefix)
    return exits.OK


def save(
    ctx: click.Context,
    file: str,
    begin: Callable[[TwistedClient], AsyncIterator[bytes]],
    what: str,
    *,
    prefix: str = "",
    stale: bool = False,
    other_lines: int = 0,
) -> None:
    """Write an export or a backup to a file, or to stdout for ``-``.

    ``what``: the text beside the progress bar. ``prefix`` and ``stale``: passed to ``client.count``, which gives the total for the bar.
    ``other_lines``: how many lines of the file are not keys.
    """
    from minicloud.cli import progress, session

    is_on_terminal = file == "-" and output.is_terminal()
    written = total = 0

    async def write(running: Session) -> None:
        nonlocal written, total
        client = running.new_client()
        total = 0 if is_on_terminal else await client.count(prefix, stale=stale)
        with progress.ProgressTimer(running.reactor, show):
            async for piece in begin(client):
                stream.write(piece)
                written += piece.count(b"\n")

    def show() -> None:
        display.show(what, written / max(total, 1), f"{written:,}")

    with open_output(file) as stream, progress.display(hidden=is_on_terminal) as display:
        session.run(collect(ctx), write)
    if file != "-":
        output.write_message(f"{count_text(written - other_lines)} saved")


@cli.command("import", short_help="Store keys from lines of JSON.")
@click.argument("file", type=click.Path())
@fence_option
@shared_options
@click.pass_context
def import_keys(ctx: click.Context, file: str, fence: str | None) -> int:
    """Store the keys from FILE, or - for stdin. 'cloudctl export' writes such files. Other keys stay as they are.

    Each line needs "key", and "value" or "value_base64". "expires_in" is optional. The file is sent in requests of about 2 MiB, and
    --timeout applies to each.

    \b
    cloudctl import keys.ndjson
    gunzip -c users.ndjson.gz | cloudctl import -
    """
    from minicloud.backups import FORMAT, read_object
    from minicloud.cli import progress, session
    from minicloud.client import ClientError, ErrorResponse

    written = lines = read_bytes = 0

    async def write(running: Session) -> None:
        nonlocal written, lines, read_bytes
        client = running.new_client()
        with progress.ProgressTimer(running.reactor, show):
            while chunk := await running.in_thread(stream.readlines, CHUNK_BYTES):
                if lines == 0 and read_object(chunk[0]).get("format") == FORMAT:
                    raise click.ClickException("this is a backup; use 'cloudctl restore'")
                data = b"".join(chunk)
                try:
                    written += await client.import_lines(data, fence=fence)
                except ErrorResponse as error:
                    written += error.problem.document.get("written", 0)
                    line = error.problem.document.get("line")
                    if line is not None:
                        error.problem = evolve(error.problem, detail=f"Line {lines + line}: {error.problem.detail}")
                    raise
                lines += len(chunk)
                read_bytes += len(data)

    def show() -> None:
        display.show("importing", read_bytes / max(total_bytes, 1), f"{written:,}")

    options = collect(ctx)
    try:
        with open_input(file) as stream, progress.display() as display:
            total_bytes = _size(stream)
            session.run(options, write)
    except (ClientError, session.Interrupted):
        output.write_message(f"Keys written before this error: at least {written}.")
        raise
    write_result(options, {"written": written}, f"{count_text(written)} written")
    return exits.OK


def count_text(keys: int) -> str:
    """Return a number of keys as text."""
    return f"{keys} {'key' if keys == 1 else 'keys'}"


def _size(stream: BinaryIO) -> int:
    """Return the length of a file in bytes; 0 if it is unknown, as for a pipe."""
    with suppress(OSError):
        return os.fstat(stream.fileno()).st_size
    return 0
