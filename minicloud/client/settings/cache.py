"""The file of ``run --cache`` and ``settings(cache=)``: the last settings that were good.

The file holds keys, not variables or fields. So its contents go through the same conversion and
the same checks as keys from the cluster.
"""

from __future__ import annotations

import logging
import os
import time
from collections.abc import Callable, Sequence
from threading import Lock

import msgspec

from minicloud.client.servers import parse_servers
from minicloud.client.services.prefix_reader import PrefixState
from minicloud.common.system.private_files import replace_private

_FORMAT = "minicloud-settings-cache"

# Every cache file begins with these bytes, even a damaged one. We never overwrite a file that
# begins differently, because it may be one of the user's own files.
_BEGINNING = b'{"format":"%b"' % _FORMAT.encode()

ADVICE = "Choose another file, or delete this one."

_log = logging.getLogger("minicloud")


class _CacheDocument(msgspec.Struct, frozen=True, kw_only=True):
    format: str
    servers: tuple[str, ...]
    saved_at: float  # as a Unix time
    revision: int
    written_at: int
    values: dict[str, dict[str, bytes]]


class SettingsCache:
    """The constructor raises ValueError if the file exists, but is not a cache.

    ``log`` gets the level and the text of each message.
    """

    def __init__(
        self, file: str, servers: Sequence[str], prefixes: Sequence[str], log: Callable[[int, str], object] = _log.log
    ) -> None:
        self.file = file
        self._log = log
        self._prefixes = prefixes
        # Set if the file is for other prefixes or servers. It is then not used, and ``save``
        # replaces it.
        self.mismatch = ""
        self._servers = parse_servers(servers)
        # The contents of the file at the start. If this is None, ``why_empty`` has the reason.
        self.state: PrefixState | None = None
        # An unreadable file is never overwritten, because it may belong to another user, or may not
        # be a cache file.
        self.is_readable = True
        self._saved_at = 0.0
        self._contents: _CacheDocument | None = None
        self._is_outdated = False  # Whether the last write has failed, so that the file lacks ``_contents``.
        self._writing = Lock()  # In cloudctl, both the main thread and the reactor's thread write the file.
        if (contents := self._read()) is None:
            return
        if list(contents.values) != list(prefixes):
            self.mismatch = f"is for other prefixes: {', '.join(map(repr, contents.values))}"
            return
        # One server in common is enough. If the lists had to be equal, adding a node to the server
        # list would stop every program with a cache from starting.
        if set(self._servers).isdisjoint(parse_servers(contents.servers)):
            self.mismatch = f"is for other servers: {', '.join(map(repr, contents.servers))}"
            return
        self.state = PrefixState(contents.values, revision=contents.revision, written_at=contents.written_at)
        self._saved_at = contents.saved_at
        self._contents = contents

    @property
    def age_s(self) -> float:
        return max(time.time() - self._saved_at, 0.0)

    @property
    def why_empty(self) -> str:
        if self.mismatch:
            return f"it {self.mismatch}"
        return "it is missing, empty or damaged" if self.is_readable else "it cannot be read"

    def read_again(self) -> PrefixState | None:
        """Return what the file has now. This takes no lock, so a forked child may call it."""
        try:
            return SettingsCache(self.file, self._servers, self._prefixes, log=lambda _level, _text: None).state
        except ValueError:
            return None

    def save(self, state: PrefixState) -> None:
        """Replace the file, or warn if that fails."""
        if not self.is_readable:
            return
        if self.mismatch:
            self._log(logging.WARNING, f"Replacing the cache {self.file!r}, which {self.mismatch}.")
            self.mismatch = ""
        contents = _CacheDocument(
            format=_FORMAT,
            servers=self._servers,
            saved_at=time.time(),
            revision=state.revision,
            written_at=state.written_at,
            values={prefix: dict(by_key) for prefix, by_key in state.values.items()},
        )
        with self._writing:
            self._write(contents)

    def retry(self) -> None:
        with self._writing:
            if self._is_outdated and self._contents is not None:
                self._write(self._contents)

    def move_to(self, servers: tuple[str, ...]) -> None:
        """Record the cluster's new addresses, so that the next start still accepts the file."""
        with self._writing:
            has_moved = set(servers) != set(self._servers)
            self._servers = servers
            if has_moved and self._contents is not None:
                self._write(self._contents)

    def _write(self, contents: _CacheDocument) -> None:
        self._contents = msgspec.structs.replace(contents, servers=self._servers)
        try:
            replace_private(self.file, msgspec.json.encode(self._contents) + b"\n")
        except OSError as error:  # A full disk must not keep the program from starting.
            if not self._is_outdated:
                self._log(logging.WARNING, f"The cache {self.file!r} is not up to date: {error.strerror or error}.")
            self._is_outdated = True
            return
        if self._is_outdated:
            self._log(logging.INFO, f"The cache {self.file!r} is up to date again.")
        self._is_outdated = False

    def _read(self) -> _CacheDocument | None:
        if not os.path.exists(self.file):
            return None
        if not os.path.isfile(self.file):
            raise ValueError(f"the cache {self.file!r} is not a file")
        try:
            with open(self.file, "rb") as stream:
                beginning = stream.read(len(_BEGINNING))
                if not _BEGINNING.startswith(beginning):
                    raise ValueError(f"the cache {self.file!r} is not one that minicloud has written. {ADVICE}")
                return _parse(beginning + stream.read())
        except OSError as error:
            self.is_readable = False
            self._log(
                logging.WARNING,
                f"The cache {self.file!r} cannot be read ({error.strerror or error}), "
                "so it is neither used nor kept up to date.",
            )
            return None


def _parse(data: bytes) -> _CacheDocument | None:
    try:
        contents = msgspec.json.decode(data, type=_CacheDocument)
        parse_servers(contents.servers)
    except ValueError:
        return None
    return contents
