"""Decides on the servers, the token and the CA, for ``cloudctl`` and the clients' ``from_env``.

The servers and the token each come from the first of these sources that has them:

1. an option or an argument
2. the folder of ``--client``
3. the variables MINICLOUD_SERVER and AUTH_TOKEN
4. the folder of MINICLOUD_CLIENT, unless ``--client`` names one

Two rules keep a token where it belongs:

- If the folder's servers use HTTPS, its token never goes over plain HTTP, and an address without a
  scheme means HTTPS.
- ``cloudctl`` passes its connection on to the programs that it starts, in the same variables. It
  marks what it has put there. If a program names another folder, the marked variables do not count.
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
"""A JSON object. It has the ``folder`` that cloudctl has used, and a checksum of each variable that
it has set. So a value that the program has changed since is the program's own. The checksum under
``https_token`` keeps that token off plain HTTP even if the program drops the folder.
``token_file`` says where the token with a certain checksum came from."""

OUTER_VARIABLE = "CLOUDCTL_OUTER_SERVER"
"""The servers of the cloudctl that has started this program without passing them on. It is only for
a warning, and is missing if they include the default."""

_DESCRIPTOR_PATHS = ("/dev/stdin", "/dev/fd/", "/proc/self/")
"""A path that begins like this means another file in each process."""

_CHECKSUM_DIGITS = 8
"""Enough to notice a change, and too few to give a token away."""


class HttpsToken(str):
    """A token that the clients send only over HTTPS."""

    __slots__ = ()


@frozen
class CredentialFile:
    """The file of a token or a CA, which a client may read again."""

    path: str
    """Absolute. Links are not resolved, because a mounted secret is replaced by changing one."""
    folder_servers: str = ""
    """If the file is part of a client folder: the servers which that named at the start."""


@frozen(kw_only=True)
class ChosenCluster:
    """How to reach a cluster."""

    servers: tuple[str, ...]
    """One address each. They are not checked yet."""
    token: str = field(default="", repr=False)
    folder: ClientFolder = NO_FOLDER
    """``servers`` and ``token`` already have what it gives."""
    servers_source: str = ""
    """For messages: the option, variable or folder that has named the servers. Empty for the default."""
    token_source: str = ""
    token_file: CredentialFile | None = None

    @property
    def ca_file(self) -> str | None:
        """The file with the CAs to trust. None stands for the system's, and for plain HTTP."""
        return self.folder.ca_file if any(map(is_https, self.servers)) else None

    @property
    def exposed_token(self) -> str:
        """The token if all servers may get it, else nothing."""
        is_held_back = isinstance(self.token, HttpsToken) and not all(map(is_https, self.servers))
        return "" if is_held_back else self.token

    @property
    def cluster_name(self) -> str:
        """The servers and their source, for a person."""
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
    """Return the connection for an environment and the options that are given. Raises ValueError."""
    variables = variables_that_count(environ, folder_name)
    path = folder_name or variables.get(CLIENT_VARIABLE)
    passed_file = _passed_token_file(environ, variables.get(TOKEN_VARIABLE, ""))
    # A job must not fail because the operator is just writing a file that it does not need yet.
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
    # The value decides, because a script may have copied the folder's token into AUTH_TOKEN.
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
    """Return the file that an option or an argument names, if any, unless it can be read only once."""
    if not name:
        return None
    path = Path(os.fsdecode(name)).absolute()
    if str(path).startswith(_DESCRIPTOR_PATHS) or not path.is_file():
        return None
    is_in_folder = str(path.parent) == folder.path
    return CredentialFile(str(path), folder.servers if is_in_folder else "")


def fallback_warning(environ: Mapping[str, str], connection: ChosenCluster) -> str:
    """Return a warning if this program falls back to the default server, unlike its cloudctl. Else ""."""
    outer_servers = environ.get(OUTER_VARIABLE)
    if connection.servers_source or not outer_servers:
        return ""
    return (
        f"this program uses the default, {DEFAULT_SERVER}, but the cloudctl that has started it uses "
        f"{outer_servers}. Give that cloudctl --pass-connection"
    )


def variables_that_count(environ: Mapping[str, str], folder_name: str | None = None) -> dict[str, str]:
    """Return those of VARIABLES that are set, but not those that were passed on with another folder."""
    variables = {name: environ[name] for name in VARIABLES if environ.get(name, "").strip()}
    marks = _marks_in(environ)
    path = folder_name or variables.get(CLIENT_VARIABLE)
    if not marks or not path or _real_path(path) == marks.get("folder"):
        return variables
    return {name: text for name, text in variables.items() if marks.get(name) != _checksum(text)}


def with_connection(environ: Mapping[str, str], connection: ChosenCluster) -> dict[str, str]:
    """Return a copy of the environment, in which a program finds this connection and no other."""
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
    # An empty variable names nothing, and a script under ``set -u`` fails without it.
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
    """Return the file of a token that cloudctl has passed on. None for any other token."""
    match _marks_in(environ).get("token_file"):
        case {"path": str(path), "folder_servers": str(servers), "checksum": checksum} if checksum == _checksum(token):
            return CredentialFile(path, servers)
    return None


def _marks_in(environ: Mapping[str, str]) -> Mapping[str, object]:
    try:
        marks = json.loads(environ.get(MARKS_VARIABLE) or "{}")
    except (ValueError, RecursionError):
        marks = None
    if not isinstance(marks, dict):  # To go on without the marks could mean the wrong cluster.
        raise ValueError(f"the environment variable {MARKS_VARIABLE} is not as cloudctl has set it; unset it")
    return marks


def _checksum(text: str) -> str:
    return sha256(os.fsencode(text)).hexdigest()[:_CHECKSUM_DIGITS]


def _real_path(folder: str) -> str:
    return os.path.normcase(os.path.realpath(os.path.expanduser(folder)))
