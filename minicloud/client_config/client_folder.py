"""Reads a client folder, for ``cloudctl`` and the Python clients.

``cloudctl init`` writes this folder under the name ``client``. It holds the addresses of the
servers, and optionally a token and a CA certificate, each in its own file.
"""

from __future__ import annotations

import os
from pathlib import Path

from attrs import field, frozen

from minicloud.parsing.secret_lines import secrets_in
from minicloud.parsing.text import BadInput, decode, to_utf8

SERVERS_FILE = "servers"
TOKEN_FILE = "token"
CA_FILE = "ca.pem"

MAX_FILE_BYTES = 1024 * 1024  # four times the size of a typical system CA bundle


@frozen
class ClientFolder:
    path: str  # absolute
    servers: str  # URLs, separated by commas
    token: str = field(repr=False)  # empty if the folder has no file ``token``
    ca_file: str | None  # None if the folder has no ``ca.pem``; the system's CAs are then trusted


NO_FOLDER = ClientFolder("", "", "", None)


@frozen
class CredentialFile:
    """A file that holds a token or a CA. A client may reread it to pick up a new value."""

    # The path is absolute. Symbolic links are not resolved, because a mounted secret is updated by
    # changing a link.
    path: str
    # The servers that the client folder listed when it was first read. Empty if this file is not in
    # a client folder.
    folder_servers: str = ""


def read_client_folder(folder: str | Path, *, needs_valid_token: bool = True) -> ClientFolder:
    """Raises ValueError if a file is invalid. The message names it, but never shows the token.

    If ``needs_valid_token`` is False, an invalid token file is treated as if it were missing.
    """
    path = Path(os.path.expanduser(folder)).absolute()
    token_file = path / TOKEN_FILE
    ca_file = path / CA_FILE
    servers = ",".join(read_values(path / SERVERS_FILE))
    try:
        token = read_values(token_file)[0] if token_file.exists() else ""
    except ValueError:
        if needs_valid_token:
            raise
        token = ""
    return ClientFolder(str(path), servers, token, str(ca_file) if ca_file.exists() else None)


def read_content(path: Path) -> bytes:
    """Raises OSError and BadInput."""
    with path.open("rb") as file:
        content = file.read(MAX_FILE_BYTES + 1)
    if len(content) > MAX_FILE_BYTES:
        raise BadInput(f"expected at most {MAX_FILE_BYTES} bytes")
    return content


def read_values(path: Path) -> list[str]:
    """Return the lines of the file ``servers`` or ``token``. Raises ValueError if it is empty."""
    try:
        if values := secrets_in(decode(to_utf8(read_content(path))), "auth_token"):
            return values
        raise BadInput("expected one value on each line, found none")
    except OSError as error:
        raise ValueError(
            f"{path}: {error.strerror or error}; expected the directory 'client' of 'cloudctl init'"
        ) from None
    except BadInput as error:
        raise ValueError(f"{path}: {error}") from None
