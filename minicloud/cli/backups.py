"""``backup`` and ``restore``: the whole store."""

from __future__ import annotations

import os
import sys
from collections.abc import Callable
from typing import TYPE_CHECKING, BinaryIO

import click

from minicloud.cli import exits, output
from minicloud.cli.files import open_input
from minicloud.cli.group import cli, write_result
from minicloud.cli.options import collect, shared_options
from minicloud.cli.transfers import count_text, save

if TYPE_CHECKING:
    from minicloud.backups import BackupStart
    from minicloud.cli.session import Session
    from minicloud.client.results import RestoreResult

PIECE_BYTES = 1024 * 1024
"""Size of each read while a backup is checked."""

_LINES_WITHOUT_KEYS = 2
"""A backup's first and last lines hold no key."""


@cli.command(short_help="Save all keys to a file.")
@click.argument("file", type=click.Path())
@click.option("--stale", is_flag=True, help="Save the keys of one node, which may lag behind. Needs no quorum.")
@shared_options
@click.pass_context
def backup(ctx: click.Context, file: str, stale: bool) -> int:
    """Write a backup of all keys to FILE, or - for stdout. Clients can write meanwhile: the backup shows the store at one revision.

    FILE appears, or changes, only when the backup is complete.

    \b
    cloudctl backup backup.ndjson
    cloudctl backup - | gzip > backup.ndjson.gz
    """
    save(
        ctx,
        file,
        lambda client: client.backup(stale=stale),
        "backing up",
        stale=stale,
        other_lines=_LINES_WITHOUT_KEYS,
    )
    return exits.OK


@cli.command(short_help="Replace all keys by those of a backup.")
@click.argument("file", type=click.Path())
@click.option("--yes", is_flag=True, help="Skip the confirmation.")
@shared_options
@click.pass_context
def restore(ctx: click.Context, file: str, yes: bool) -> int:
    """Replace all keys of the cluster by those in FILE, which 'cloudctl backup' has written.

    All clients lose their locks. FILE is checked first: if it is incomplete or damaged, nothing is sent.
    --timeout is extended by the time to send FILE at 1 Mbit/s.

    \b
    cloudctl restore backup.ndjson
    """
    from minicloud.cli import progress, session

    options = collect(ctx)
    with open_input(file) as stream:
        if not stream.seekable():
            raise click.UsageError("give a file, not a pipe: it is checked before anything is sent")
        size = max(stream.seek(0, os.SEEK_END), 1)
        with progress.display() as display:
            start = _check(file, stream, lambda: display.show("checking", stream.tell() / size, ""))
        if not yes and not _is_confirmed(start, options.servers):
            output.write_message("Nothing was changed.")
            return exits.ERROR

        async def send(running: Session) -> RestoreResult:
            with progress.ProgressTimer(running.reactor, lambda: display.show("restoring", stream.tell() / size, "")):
                return await running.new_client().restore(stream)

        with progress.display() as display:
            done = session.run(options, send)
    document = {"restored": done.restored, "revision": done.revision}
    write_result(options, document, f"{count_text(done.restored)} restored, revision {done.revision}")
    return exits.OK


def _check(file: str, stream: BinaryIO, show: Callable[[], object]) -> BackupStart:
    """Check the whole backup, and return its first line. Raises click.ClickException if the file is not an intact backup."""
    from minicloud.backups import BackupReader, BadBackup, read_object

    reader = BackupReader()
    stream.seek(0)
    if "key" in read_object(stream.readline()):
        raise click.ClickException("this is an export; use 'cloudctl import'")
    stream.seek(0)
    try:
        while piece := stream.read(PIECE_BYTES):
            reader.add_piece(piece)
            show()
        return reader.finish()
    except BadBackup as error:
        raise click.ClickException(f"{file} is damaged at {error}. Nothing was sent.") from None


def _is_confirmed(start: BackupStart, servers: tuple[str, ...]) -> bool:
    """Ask the user. Raises click.UsageError if stdin is not a terminal."""
    if not sys.stdin.isatty():
        raise click.UsageError("this replaces all keys of the cluster; use --yes to skip the confirmation")
    made = f" from {start.time}" if start.time else ""
    question = f"Replace all keys at {','.join(servers)} with the {count_text(start.keys)} in this backup{made}?"
    return click.confirm(question, err=True)
