"""Decrypts a file by running the program ``age``."""

from __future__ import annotations

import os
import shutil
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from typing import BinaryIO

import click

from minicloud.cli.formats.files import PIPE_HINT, name_of, temporary_file
from minicloud.cli.processes import programs


@contextmanager
def open_decrypted(file: str, identity: str) -> Iterator[BinaryIO]:
    """Decrypt a file, or stdin for ``-``, with the private key in the file ``identity``.

    Yields the plain text only after age has succeeded, because age also prints the intact beginning
    of a damaged file. Raises click.ClickException.
    """
    age = shutil.which("age")
    if age is None:
        raise click.ClickException(
            "--identity needs the program age, which is not on the PATH. "
            "Install it from https://age-encryption.org. Nothing was sent."
        )
    with temporary_file() as plain_text:
        status = _run([age, "--decrypt", "--identity", identity, "--", file], plain_text)
        if status != 0:
            hint = f" {PIPE_HINT}" if file == "-" else ""
            raise click.ClickException(f"age could not decrypt {name_of(file)}. Nothing was sent.{hint}")
        plain_text.seek(0)
        yield plain_text


def _run(command: list[str], plain_text: BinaryIO) -> int:
    """Run age, copy its output into ``plain_text``, and return its exit status.

    age shares our stderr and our terminal, where it reports errors and may ask for a passphrase. It
    also inherits the files that the shell has opened for us, as in ``--identity <(pass show key)``.
    """
    process: subprocess.Popen[bytes] = programs.start(
        subprocess.Popen, command, os.environ, stdout=subprocess.PIPE, close_fds=False
    )
    assert process.stdout is not None, "stdout is a pipe"
    with process:
        try:
            shutil.copyfileobj(process.stdout, plain_text)
            return process.wait()
        finally:
            process.kill()  # After an error or a signal, age is still running.
