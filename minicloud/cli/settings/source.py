"""Where ``cloudctl run`` gets its variables: from the cluster, or in an outage from the cache."""

from __future__ import annotations

from collections.abc import Mapping
from typing import TYPE_CHECKING

import click
from attrs import field, frozen

from minicloud.cli.display import output
from minicloud.cli.reactor_thread import wait
from minicloud.cli.settings.variables import VariableRules
from minicloud.client import Unavailable
from minicloud.client.streams.prefix_reader import PrefixReader, PrefixState
from minicloud.common.text import printable

if TYPE_CHECKING:
    from minicloud.cli.settings.cache import SettingsCache


@frozen
class GoodSettings:
    """Settings with which the program can start."""

    state: PrefixState
    variables: Mapping[str, str] = field(repr=False)
    is_from_cache: bool = False


@frozen
class SettingsSource:
    """See the module."""

    reader: PrefixReader
    rules: VariableRules
    cache: SettingsCache | None

    def at_start(self) -> GoodSettings:
        """Return the settings for the first start. Raises ClientError and click.ClickException."""
        try:
            state = wait(self.reader.read())
        except Unavailable as error:
            if self.cache is None:
                raise
            return self._from_cache(self.cache, error)
        return self.accept(state)

    def accept(self, state: PrefixState) -> GoodSettings:
        """Check a state from the cluster, and keep it in the cache. Raises click.ClickException."""
        settings = GoodSettings(state, self.rules.variables(state.values))
        if self.cache is not None:
            try:
                self.cache.save(state)
            except (click.UsageError, OSError) as error:  # A full disk must not keep the program from starting.
                output.write_message(f"cloudctl: Warning: the cache {self.cache.file!r} is not up to date: {error}.")
        return settings

    def _from_cache(self, cache: SettingsCache, outage: Unavailable) -> GoodSettings:
        if cache.state is None:
            outage.add_note(f"The cache {cache.file!r} cannot help: it is missing, empty or damaged")
            raise outage
        variables = self.rules.variables(cache.state.values)
        output.write_message(
            f"cloudctl: Warning: the cluster is unavailable ({printable(str(outage))}). "
            f"Using the settings in {cache.file!r}, which are {output.duration(cache.age_s)} old."
        )
        return GoodSettings(cache.state, variables, is_from_cache=True)
