"""``backup`` and ``restore``: the whole store."""

from __future__ import annotations

import os
from collections.abc import Callable
from typing import TYPE_CHECKING, BinaryIO

import click

from minicloud.cli import exits, output
from minicloud.cli.files import open_input, temporary_file
from minicloud.cli.group import cli, write_result
from minicloud.cli.keys import count_text
from minicloud.cli.options import collect, shared_options
from minicloud.cli.streams import is_interactive
from minicloud.cli.transfers import save
from minicloud.inputs.text import BadInput, TextFile, is_seekable

if TYPE_CHECKING:
    from minicloud.backups import BackupStart
    from minicloud.cli.session import Session
    from minicloud.client.results import RestoreResult

_LOWER_REVISIONS = (
    "The revisions are now lower than in the backup, so old ETags, fences and watch positions may match other writes. "
    "Upgrade all members and restore again, or restart all clients."
)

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
    with open_input(file) as given, temporary_file() as copy:
        if not is_seekable(given):
            raise click.UsageError("give a file, not a pipe: it is checked before anything is sent")
        size = max(given.seek(0, os.SEEK_END), 1)
        with progress.display() as display:
            start, stream = _check(file, given, copy, lambda: display.show("checking", given.tell() / size, ""))
        size = stream.seek(0, os.SEEK_END)
        if not yes and not _is_confirmed(start, options.servers):
            output.write_message("Nothing was changed.")
            return exits.ERROR

        async def send(running: Session) -> RestoreResult:
            with progress.ProgressTimer(running.reactor, lambda: display.show("restoring", stream.tell() / size, "")):
                return await running.new_client().restore(stream)

        with progress.display() as display:
            done = session.run(options, send)
    # A leader of version 0.2 gives no warning, but it shows if the revisions have gone back.
    if warning := done.warning or (_LOWER_REVISIONS if done.revision <= start.revision else ""):
        output.write_message(f"Warning: {warning}")
    document = {"restored": done.restored, "revision": done.revision}
    write_result(options, document, f"{count_text(done.restored)} restored, revision {done.revision}")
    return exits.OK


def _check(file: str, stream: BinaryIO, copy: BinaryIO, show: Callable[[], object]) -> tuple[BackupStart, BinaryIO]:
    """Check the whole backup. Raises click.ClickException if the file is not an intact backup.

    Returns its first line, and what to send. Older nodes accept a backup only as it was written, so any other form is converted
    into ``copy``.
    """
    from minicloud.backups import REPAIRED, BadBackup, as_written, read_object, verify

    size = stream.seek(0, os.SEEK_END)
    stream.seek(0)
    text = TextFile(stream)
    try:
        if "key" in read_object(next((line for batch in text.batches() for line in batch if line.strip()), b"")):
            raise click.ClickException("this is an export; use 'cloudctl import'")
        start = verify(text, show)
    except (BadBackup, BadInput) as error:
        raise click.ClickException(f"{file} is damaged at {error}. Nothing was sent.") from None
    if text.undone_code_page:
        output.write_message(f"Warning: {REPAIRED}")
    if not text.is_resaved and sum(map(len, as_written(text))) == size and _ends_with_newline(stream):
        return start, stream
    for piece in as_written(text):
        copy.write(piece)
    return start, copy


def _ends_with_newline(stream: BinaryIO) -> bool:
    stream.seek(-1, os.SEEK_END)
    return stream.read(1) == b"\n"


def _is_confirmed(start: BackupStart, servers: tuple[str, ...]) -> bool:
    """Ask the user. Raises click.UsageError if stdin is not a terminal."""
    if not is_interactive():
        raise click.UsageError("this replaces all keys of the cluster; use --yes to skip the confirmation")
    made = f" from {start.time}" if start.time else ""
    question = f"Replace all keys at {','.join(servers)} with the {count_text(start.keys)} in this backup{made}?"
    return click.confirm(question, err=True)
