"""Tells ``run --restart`` when the program's variables have changed. No trouble ends the program."""

from __future__ import annotations

from collections.abc import Mapping
from typing import NamedTuple

import click
from twisted.internet.task import deferLater

from minicloud.cli.display import output
from minicloud.cli.reactor_thread import Task, reactor
from minicloud.cli.settings.source import GoodSettings, SettingsSource
from minicloud.client import ClientError
from minicloud.client.streams.prefix_reader import PrefixState
from minicloud.common.text import printable

QUIET_S = 1.0
"""A burst of changes has ended once no setting has changed for this long."""

LONGEST_BURST_S = 10.0
"""A setting that never stops changing delays a restart by this much."""

RETRY_S = 2.0
"""The pause after a read has failed."""

MAX_LOGGED_NAMES = 50
"""How many changed variables the line about a restart names."""


class _News(NamedTuple):
    state: PrefixState
    changed_at: int
    """The revision of the last change, as far as it is known. A deleted key leaves no revision."""


class SettingsFollower:
    """Reads the settings in the background after each burst of changes. Only the main thread calls it."""

    def __init__(self, source: SettingsSource, first: GoodSettings) -> None:
        self._source = source
        self._variables = first.variables
        """The newest good ones."""
        self.is_restarting = False
        self._cannot_read = first.is_from_cache
        self._refusal = ""
        """Why the newest settings are not good. Empty if they are."""
        self._reading = Task(self._read_again() if first.is_from_cache else self._read_after_change(first.state))

    def variables_for_start(self) -> Mapping[str, str]:
        """Return the variables for a new copy. They may have changed again while the last one ended."""
        self.needs_restart()
        self.is_restarting = False
        return self._variables

    def needs_restart(self) -> bool:
        """Return whether the variables have changed since the start. Call this several times a second."""
        if self._reading.is_done():
            self._take_result()
        return self.is_restarting

    def close(self) -> None:
        """End the work in the background."""
        self._reading.cancel()

    async def _read_after_change(self, state: PrefixState) -> _News:
        changed_at = await self._source.reader.wait_for_change(state, quiet_s=QUIET_S, longest_s=LONGEST_BURST_S)
        changed = await self._source.reader.read()
        return _News(changed, max(changed_at, changed.written_at) if changed_at else changed.revision)

    async def _read_again(self) -> _News:
        await deferLater(reactor(), RETRY_S)
        state = await self._source.reader.read()
        return _News(state, state.revision)

    def _take_result(self) -> None:
        try:
            news = self._reading.result()
        except ClientError as error:
            self._reading = Task(self._read_again())
            if not self._cannot_read:
                self._cannot_read = True
                _warn(f"the settings cannot be read: {printable(str(error))}")
            return
        self._reading = Task(self._read_after_change(news.state))
        if self._cannot_read:
            self._cannot_read = False
            output.write_message("cloudctl: The settings can be read again.")
        self._take(news)

    def _take(self, news: _News) -> None:
        try:
            variables = self._source.accept(news.state).variables
        except click.ClickException as error:
            if error.message != self._refusal:
                _warn(f"at revision {news.changed_at}, {error.message}")
            self._refusal = error.message
            return
        if self._refusal:
            self._refusal = ""
            output.write_message(f"cloudctl: At revision {news.changed_at}, the settings are good again.")
        if names := sorted({name for name, _value in variables.items() ^ self._variables.items()}):
            output.write_message(f"cloudctl: Restarting for revision {news.changed_at}. Changed: {_listed(names)}.")
            self._variables = variables
            self.is_restarting = True


def _listed(names: list[str]) -> str:
    more = f" and {len(names) - MAX_LOGGED_NAMES} more" if len(names) > MAX_LOGGED_NAMES else ""
    return ", ".join(names[:MAX_LOGGED_NAMES]) + more


def _warn(trouble: str) -> None:
    output.write_message(f"cloudctl: Warning: the program goes on with its old settings, because {trouble}")
