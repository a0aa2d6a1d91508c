"""The record of what ``cloudctl`` has passed to a program that it starts.

``cloudctl`` passes its connection in the same environment variables that a user can set. With this
record, a client in the program can tell the two apart. Other releases read the record, too, so the
names in its JSON must not change.
"""

from __future__ import annotations

import json
import os
from collections.abc import Mapping
from hashlib import sha256

from attrs import asdict, define, field

from minicloud.client_config.client_folder import CredentialFile

INHERITED_VARIABLE = "CLOUDCTL_PASSED"

FENCE_VARIABLE = "CLOUDCTL_FENCE"  # The variable in which ``cloudctl lock`` gives its job the default fence for writes.

_CHECKSUM_DIGITS = 8  # enough to notice a change, but too short to reveal a token


@define
class InheritedConnection:
    """The content of INHERITED_VARIABLE. It holds checksums in place of tokens and other values."""

    _fields: dict[str, object] = field(factory=dict)

    @classmethod
    def read(cls, environ: Mapping[str, str]) -> InheritedConnection:
        """Return the parent's record, which is empty if there is none. Raises ValueError."""
        try:
            fields = json.loads(environ.get(INHERITED_VARIABLE) or "{}")
        except (ValueError, RecursionError):
            fields = None
        if not isinstance(fields, dict):  # Ignoring a damaged record could lead to the wrong cluster.
            raise ValueError(f"the environment variable {INHERITED_VARIABLE} is not as cloudctl has set it; unset it")
        return cls(fields)

    def as_variable(self) -> dict[str, str]:
        return {INHERITED_VARIABLE: json.dumps(self._fields)}

    def add_variable(self, name: str, value: str) -> None:
        self._fields[name] = checksum(value)

    def has_variable(self, name: str, value: str) -> bool:
        return self._fields.get(name) == checksum(value)

    def add_folder(self, path: str) -> None:
        """Record cloudctl's client folder. ``path`` is empty if it has none."""
        self._fields["folder"] = path and _real_path(path)
        self._fields["folder_as_named"] = path

    def has_folder(self, path: str) -> bool:
        """Return whether this is cloudctl's client folder, even if it is a link that changed."""
        return path == self._fields.get("folder_as_named") or _real_path(path) == self._fields.get("folder")

    def add_https_token(self, token: str) -> None:
        """Keep a token off plain HTTP, even if the program unsets MINICLOUD_CLIENT."""
        self._fields["https_token"] = checksum(token)

    def has_https_token(self, token: str) -> bool:
        return self._fields.get("https_token") == checksum(token)

    def add_token_file(self, token: str, file: CredentialFile) -> None:
        self._fields["token_file"] = {**asdict(file), "checksum": checksum(token)}

    def token_file(self, token: str) -> CredentialFile | None:
        match self._fields.get("token_file"):
            case {"path": str(path), "folder_servers": str(servers), "checksum": found} if found == checksum(token):
                return CredentialFile(path, servers)
        return None

    def add_ca_file(self, path: str) -> None:
        self._fields["ca_file"] = path

    def ca_file(self) -> str | None:
        return str(self._fields.get("ca_file", "")) or None

    def add_withheld_token(self) -> None:
        self._fields["withheld_token"] = True

    def has_withheld_token(self) -> bool:
        return "withheld_token" in self._fields

    def add_folder_servers(self, servers: str) -> None:
        self._fields["folder_servers"] = checksum(servers)

    def has_folder_servers(self, servers: str) -> bool:
        return self._fields.get("folder_servers") == checksum(servers)

    def add_known_credentials(self, checksums: frozenset[str]) -> None:
        self._fields["known_credentials"] = " ".join(sorted(checksums))

    def known_credentials(self) -> frozenset[str]:
        return frozenset(str(self._fields.get("known_credentials", "")).split())


def checksum(value: str | bytes) -> str:
    return sha256(os.fsencode(value)).hexdigest()[:_CHECKSUM_DIGITS]


def _real_path(folder: str) -> str:
    return os.path.normcase(os.path.realpath(os.path.expanduser(folder)))
