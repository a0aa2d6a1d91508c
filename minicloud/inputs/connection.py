"""Decides which servers, token and CA to use, for ``cloudctl`` and the clients' ``from_env``.

Together, these three are called the *connection*. A *client folder* is a folder that stores a
connection in files; ``cloudctl init`` writes one.

The servers and the token each come from the first of these sources that has them:

1. an option or an argument
2. the folder of ``--client``
3. the variables MINICLOUD_SERVER and AUTH_TOKEN
4. the folder of MINICLOUD_CLIENT, unless ``--client`` names one

Two rules keep a token from being sent to the wrong place:

- If the folder's servers use HTTPS, its token never goes over plain HTTP, and an address without a
  scheme means HTTPS.
- When ``cloudctl`` starts a program, it can hand its connection to that program in the environment
  variables above. It then records in MARKS_VARIABLE which variables it has set; these records are
  called *marks*. If the program selects a different client folder, the variables that ``cloudctl``
  has set are ignored.
"""

from __future__ import annotations

import json
import os
from collections.abc import Iterable, Mapping
from hashlib import sha256
from pathlib import Path

from attrs import asdict, field, frozen

from minicloud.common.addresses import DEFAULT_SERVER
from minicloud.common.limits import is_token
from minicloud.inputs.client_folder import NO_FOLDER, TOKEN_FILE, ClientFolder, read_client_folder
from minicloud.inputs.secret_lines import first_of
from minicloud.inputs.token_file import read_token_file

SERVER_VARIABLE = "MINICLOUD_SERVER"
TOKEN_VARIABLE = "AUTH_TOKEN"
CLIENT_VARIABLE = "MINICLOUD_CLIENT"
VARIABLES = (SERVER_VARIABLE, TOKEN_VARIABLE, CLIENT_VARIABLE)

MARKS_VARIABLE = "CLOUDCTL_PASSED"
"""The variable in which cloudctl records what it has passed to a program. It is a JSON object:

``folder`` is the client folder that cloudctl has used.

Each variable that cloudctl has set appears with a checksum of its value. If the checksum no longer
matches, the program has set that variable itself.

``https_token`` is the checksum of a token that must not be sent over plain HTTP. It is recorded
here so that the token stays protected even if the program unsets MINICLOUD_CLIENT.

``token_file`` has the path of the file from which the token came, and the token's checksum.
"""

OUTER_VARIABLE = "CLOUDCTL_OUTER_SERVER"
"""The variable that tells a child program which servers its parent cloudctl uses.

cloudctl sets it when it starts a program without handing over its connection, unless its servers
include the default server. Only ``fallback_warning`` reads it.
"""

_DESCRIPTOR_PATHS = ("/dev/stdin", "/dev/fd/", "/proc/self/")
"""A path with one of these prefixes refers to a different file in each process."""

_CHECKSUM_DIGITS = 8
"""The length of a checksum: enough to notice a change, but too short to reveal a token."""


class HttpsToken(str):
    """A token that the clients send only over HTTPS."""

    __slots__ = ()


@frozen
class CredentialFile:
    """A file that holds a token or a CA. A client may reread it to pick up a new value."""

    path: str
    """The absolute path. Symbolic links are not resolved, because a mounted secret is updated by
    changing a link.
    """
    folder_servers: str = ""
    """The servers that the client folder listed when it was first read. Empty if this file is not
    in a client folder.
    """


@frozen(kw_only=True)
class ChosenCluster:
    """How to reach a cluster."""

    servers: tuple[str, ...]
    """The address of each server. The addresses have not been validated yet."""
    token: str = field(default="", repr=False)
    folder: ClientFolder = NO_FOLDER
    """The client folder, or NO_FOLDER. If the folder's servers or token were chosen, they have
    already been copied into ``servers`` and ``token``.
    """
    servers_source: str = ""
    """The option, variable or folder from which the servers come, for messages. Empty if the
    default server is used.
    """
    token_source: str = ""
    token_file: CredentialFile | None = None

    @property
    def ca_file(self) -> str | None:
        """The file with the CAs to trust. None if the system's CAs apply, or if no server uses
        HTTPS.
        """
        return self.folder.ca_file if any(map(is_https, self.servers)) else None

    @property
    def exposed_token(self) -> str:
        """The token that may be sent to these servers.

        It is empty if the token is restricted to HTTPS and one of the servers uses plain HTTP.
        """
        is_held_back = isinstance(self.token, HttpsToken) and not all(map(is_https, self.servers))
        return "" if is_held_back else self.token

    @property
    def cluster_name(self) -> str:
        """The servers and where they come from, for use in a message."""
        addresses = ",".join(self.servers)
        return f"{addresses} (from {self.servers_source})" if self.servers_source else addresses


def choose(
    environ: Mapping[str, str],
    *,
    servers: str | Iterable[str] | None = None,
    token: str | None = None,
    token_path: str | None = None,
    folder_name: str | None = None,
) -> ChosenCluster:
    """Choose the connection from the environment and the given options. Raises ValueError."""
    variables = variables_that_count(environ, folder_name)
    path = folder_name or variables.get(CLIENT_VARIABLE)
    passed_file = _passed_token_file(environ, variables.get(TOKEN_VARIABLE, ""))
    # If a parent cloudctl has handed us the token, tolerate an invalid token file in the folder.
    # The operator may be rewriting that file right now, and we already have a token to work with.
    needs_valid_token = passed_file is None or bool(folder_name)
    folder = read_client_folder(path, needs_valid_token=needs_valid_token) if path else NO_FOLDER
    preferred = folder if folder_name else NO_FOLDER

    if servers is not None:
        servers_source = "--server"
    elif SERVER_VARIABLE in variables and not preferred.servers:
        servers, servers_source = variables[SERVER_VARIABLE], SERVER_VARIABLE
    else:
        servers, servers_source = folder.servers or DEFAULT_SERVER, folder.path

    if token is not None:
        token_source = "an argument"
        token_file = None
    elif token_path is not None:
        token = read_token_file(token_path)
        token_source = "--token-file"
        token_file = named_file(token_path, folder)
    elif TOKEN_VARIABLE in variables and not preferred.token:
        token = _token_in_variable(variables[TOKEN_VARIABLE])
        token_source = TOKEN_VARIABLE
        token_file = passed_file
    else:
        token = folder.token
        token_source = folder.path
        token_file = CredentialFile(os.path.join(folder.path, TOKEN_FILE), folder.servers) if path else None

    addresses = _addresses_in(servers)
    uses_https = any(map(is_https, _addresses_in(folder.servers)))
    if uses_https:
        addresses = tuple(each if "://" in each else f"https://{each}" for each in addresses)
    # Decide by the token's value, not by its source, because a script may have copied the folder's
    # token into AUTH_TOKEN.
    if token and ((uses_https and token == folder.token) or _marks_in(environ).get("https_token") == _checksum(token)):
        token = HttpsToken(token)
    return ChosenCluster(
        servers=addresses,
        token=token,
        folder=folder,
        servers_source=servers_source,
        token_source=token_source,
        token_file=token_file,
    )


def named_file(name: str | os.PathLike[str] | None, folder: ClientFolder) -> CredentialFile | None:
    """Return the file that an option or an argument names, so that it can be reread later.

    Return None if no file is named, or if it can be read only once, like a pipe.
    """
    if not name:
        return None
    path = Path(os.fsdecode(name)).absolute()
    if str(path).startswith(_DESCRIPTOR_PATHS) or not path.is_file():
        return None
    is_in_folder = str(path.parent) == folder.path
    return CredentialFile(str(path), folder.servers if is_in_folder else "")


def fallback_warning(environ: Mapping[str, str], connection: ChosenCluster) -> str:
    """Return a warning if this program uses the default server, but its parent cloudctl does not.

    Otherwise, return an empty string.
    """
    outer_servers = environ.get(OUTER_VARIABLE)
    if connection.servers_source or not outer_servers:
        return ""
    return (
        f"this program uses the default, {DEFAULT_SERVER}, but the cloudctl that has started it uses "
        f"{outer_servers}. Give that cloudctl --pass-connection"
    )


def variables_that_count(environ: Mapping[str, str], folder_name: str | None = None) -> dict[str, str]:
    """Return the connection variables that are set, except those that must be ignored.

    A variable is ignored if a parent cloudctl has set it, and this program has since selected a
    different client folder.
    """
    variables = {name: environ[name] for name in VARIABLES if environ.get(name, "").strip()}
    marks = _marks_in(environ)
    path = folder_name or variables.get(CLIENT_VARIABLE)
    if not marks or not path or _real_path(path) == marks.get("folder"):
        return variables
    return {name: text for name, text in variables.items() if marks.get(name) != _checksum(text)}


def with_connection(environ: Mapping[str, str], connection: ChosenCluster) -> dict[str, str]:
    """Return a copy of the environment that gives a child program exactly this connection."""
    ours = {
        SERVER_VARIABLE: ",".join(connection.servers),
        TOKEN_VARIABLE: connection.exposed_token,
        CLIENT_VARIABLE: connection.folder.path,
    }
    ours = {name: text for name, text in ours.items() if text}
    earlier_marks = _marks_in(environ)
    marks: dict[str, object] = {"folder": connection.folder.path and _real_path(connection.folder.path)}
    if isinstance(connection.token, HttpsToken):
        marks["https_token"] = _checksum(connection.token)
    if connection.token_file is not None and connection.exposed_token:
        marks["token_file"] = {**asdict(connection.token_file), "checksum": _checksum(connection.token)}
    for name, text in ours.items():
        is_users_own = environ.get(name) == text and earlier_marks.get(name) != _checksum(text)
        if not is_users_own:
            marks[name] = _checksum(text)
    # Keep empty variables. They select nothing, and a script under ``set -u`` would fail if they
    # were unset.
    others = {name: text for name, text in environ.items() if name not in VARIABLES or not text}
    return others | ours | {MARKS_VARIABLE: json.dumps(marks)}


def is_https(server: str) -> bool:
    """Return whether an address has the scheme of HTTPS."""
    return server.lower().startswith("https://")


def _addresses_in(servers: str | Iterable[str]) -> tuple[str, ...]:
    lists = [servers] if isinstance(servers, str) else servers
    return tuple(address.strip() for each in lists for address in each.split(",") if address.strip())


def _token_in_variable(text: str) -> str:
    token = first_of(text.strip())
    if not is_token(token):
        expected = "a token: one line of printable ASCII without spaces"
        raise ValueError(f"the environment variable {TOKEN_VARIABLE} must contain {expected}")
    return token


def _passed_token_file(environ: Mapping[str, str], token: str) -> CredentialFile | None:
    """Return the file that ``token`` came from, if a parent cloudctl supplied the token,
    or None.
    """
    match _marks_in(environ).get("token_file"):
        case {"path": str(path), "folder_servers": str(servers), "checksum": checksum} if checksum == _checksum(token):
            return CredentialFile(path, servers)
    return None


def _marks_in(environ: Mapping[str, str]) -> Mapping[str, object]:
    try:
        marks = json.loads(environ.get(MARKS_VARIABLE) or "{}")
    except (ValueError, RecursionError):
        marks = None
    if not isinstance(marks, dict):  # Ignoring damaged marks could lead to the wrong cluster.
        raise ValueError(f"the environment variable {MARKS_VARIABLE} is not as cloudctl has set it; unset it")
    return marks


def _checksum(text: str) -> str:
    return sha256(os.fsencode(text)).hexdigest()[:_CHECKSUM_DIGITS]


def _real_path(folder: str) -> str:
    return os.path.normcase(os.path.realpath(os.path.expanduser(folder)))
