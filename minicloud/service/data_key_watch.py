"""Checks that a running node could start again with its ``data_key_file``.

A node reads its keys only when it starts. So without this check, a file that has lost the key would
go unnoticed until a power cut stops all nodes at once. An unencrypted node is checked as well:
while encryption is being switched on, it may get the new config without the key file.
"""

from __future__ import annotations

from collections.abc import Mapping
from contextlib import suppress
from pathlib import Path

from attrs import evolve, frozen
from twisted.logger import Logger

from minicloud.config import ConfigError, Settings
from minicloud.config.settings import load_data_key_setting
from minicloud.parsing.data_key_lines import PLAIN, key_id
from minicloud.service.data_keys import read_key_lines
from minicloud.service.file_digests import file_digest

_log = Logger()


@frozen
class _NextStart:
    """What the node would find if it started now."""

    ids: tuple[str, ...] = ()  # of the lines of the key file
    problem: str = ""


class DataKeyWatch:
    """``lines`` are those that the node has started with. ``config`` is an absolute path."""

    def __init__(
        self, settings: Settings, lines: tuple[str, ...], config: Path | None, environ: Mapping[str, str]
    ) -> None:
        self._settings = settings  # with the ``data_key_file`` that the config has named last
        self._config = config
        self._environ = environ
        self._config_digest: bytes | None = None
        self._id_in_use = key_id(lines[0])
        self._seen = _NextStart(tuple(map(key_id, lines)))
        self._reported = self._seen

    @property
    def has_failed(self) -> bool:
        return bool(self._reported.problem)

    def check(self) -> None:
        """A change counts once two checks in a row find it, because a file may be half-written."""
        self._follow_config()
        found = self._examine()
        if found == self._seen and found != self._reported:
            self._report(found)
            self._reported = found
        self._seen = found

    def _follow_config(self) -> None:
        """A config that cannot be read says nothing about the key, so the last path stays."""
        if self._config is not None and (digest := file_digest(self._config)) not in (None, self._config_digest):
            self._config_digest = digest
            with suppress(ConfigError):
                path = load_data_key_setting(self._config, self._environ)
                self._settings = evolve(self._settings, data_key_file=path)

    def _examine(self) -> _NextStart:
        try:
            ids = tuple(map(key_id, read_key_lines(self._settings)))
        except ConfigError as error:
            return _NextStart(problem=str(error))
        if not self._id_in_use or self._id_in_use in ids:
            return _NextStart(ids)
        if (path := self._settings.data_key_file) is None:
            return _NextStart(problem=f"{self._config} no longer sets data_key_file")
        return _NextStart(problem=f"data_key_file: {path} lacks the key in use")

    def _report(self, found: _NextStart) -> None:
        if found.problem:
            _log.warn(
                "{problem}; this node keeps what it loaded before (data key: {key_id}), but could not start again",
                problem=found.problem,
                key_id=self._id_in_use or PLAIN,
            )
        elif found.ids[0] != self._id_in_use:
            _log.info(
                "data_key_file has changed; this node needs a restart to rewrite its files (data key: {key_id})",
                key_id=found.ids[0] or PLAIN,
            )
        else:
            _log.info("data_key_file has changed, and is valid; a restart reads it, and keeps the data key in use")
