"""Accepts or refuses each state of the keys, keeps the last valid settings, and logs the news."""

from __future__ import annotations

import logging
from collections.abc import Collection, Sequence

from attrs import define, evolve, field, frozen

from minicloud.client.errors import ClientError, InvalidSettings
from minicloud.client.prefix_reader import PrefixState, revision_of_change
from minicloud.client.settings.cache import SettingsCache
from minicloud.client.settings.conversion import Conversion, convert
from minicloud.client.settings.faults import explain, list_keys
from minicloud.client.settings.shapes import Shape

_log = logging.getLogger("minicloud")


@frozen(kw_only=True)
class Status:
    """What a process has made of the keys. It is replaced as a whole, so readers need no lock."""

    accepted: PrefixState | None = None
    """The last keys that were valid."""
    accepted_conversion: Conversion = field(factory=Conversion)
    accepted_revision: int = 0
    newest: PrefixState | None = None
    """The keys as the cluster last showed them, even if they are invalid."""
    newest_conversion: Conversion = field(factory=Conversion)
    newest_revision: int = 0
    """The revision of the change that has led to ``newest``."""
    refusal: InvalidSettings | None = None
    """Set while the newest keys are invalid."""
    unknown_keys: tuple[str, ...] = ()
    """The newest keys that no field takes. Those that have changed last come first."""

    @property
    def has_settings(self) -> bool:
        """Whether any keys were valid so far."""
        return self.accepted is not None

    def changed_keys(self) -> set[str]:
        """Return the keys in which the newest state differs from the accepted one."""
        return _differing_keys(self.accepted, self.newest)


@define(eq=False)
class Keeper:
    """Holds the ``status`` of the settings in one process."""

    _model: Shape
    _prefixes: Sequence[str]
    _may_be_empty: Collection[str]
    _cache: SettingsCache | None = None
    status: Status = field(factory=Status)

    @property
    def label(self) -> str:
        """Names the settings in messages, as in "The settings under 'shop/' are stale"."""
        return "under " + " and ".join(map(repr, self._prefixes))

    def for_child(self) -> Keeper:
        """Return a copy for a forked child, which leaves the cache to its parent."""
        return evolve(self, cache=None)

    def take(self, state: PrefixState) -> None:
        """Accept or refuse the newest keys."""
        old = self.status
        if old.newest is not None and old.newest.values == state.values:
            self.status = evolve(old, newest=state)
            return
        conversion = convert(self._model, state.values, self._may_be_empty)
        revision = revision_of_change(state, old.newest)
        new = evolve(
            old,
            newest=state,
            newest_conversion=conversion,
            newest_revision=revision,
            refusal=None,
            unknown_keys=_last_changed_first(conversion.unknown_keys, state, old),
        )
        if conversion.faults:
            new = evolve(new, refusal=InvalidSettings(explain(conversion.faults, new.changed_keys())))
        else:
            if conversion.fingerprint == old.accepted_conversion.fingerprint:  # Wake no ``wait``.
                conversion = evolve(conversion, settings=old.accepted_conversion.settings)
            new = evolve(new, accepted=state, accepted_conversion=conversion, accepted_revision=revision)
            if self._cache is not None:
                self._cache.save(state)
        self._log_news(old, new)
        self.status = new

    def fall_back_to_cache(self, problem: ClientError) -> None:
        """Start with the cached keys. Raise ``problem`` if there are none that fit the model."""
        cache = self._cache
        if cache is None:
            raise problem
        if cache.state is None:
            problem.add_note(f"The cache {cache.file!r} cannot help: {cache.why_empty}")
            raise problem
        conversion = convert(self._model, cache.state.values, self._may_be_empty)
        if conversion.faults:  # The model may have changed since the file was written.
            problem.add_note(f"The cache {cache.file!r} cannot help: {explain(conversion.faults)}")
            raise problem
        revision = revision_of_change(cache.state, None)
        _log.warning("Starting with the settings of revision %d from the cache %r: %s", revision, cache.file, problem)
        self.status = evolve(
            self.status, accepted=cache.state, accepted_conversion=conversion, accepted_revision=revision
        )

    def maintain_cache(self, servers: tuple[str, ...]) -> None:
        """Repeat a write of the cache that has failed, and record the client's current servers."""
        if self._cache is not None:
            self._cache.retry()
            self._cache.move_to(servers)

    def _log_news(self, old: Status, new: Status) -> None:
        before = old.newest_conversion
        now = new.newest_conversion
        if old.has_settings and not set(now.faults) <= set(before.faults):
            _log.warning("Keeping the settings of revision %d, because of %s", new.accepted_revision, new.refusal)
        if old.refusal is not None and new.refusal is None:
            _log.info("The settings %s are valid again.", self.label)
        if unknown := now.unknown_keys - before.unknown_keys:
            _log.warning("No field of %s takes %s.", self._model.name, ", ".join(map(repr, sorted(unknown))))
        if unknown := now.partly_unknown_keys - before.partly_unknown_keys:
            _log.warning("The JSON in %s has a name that no field of %s takes.", list_keys(unknown), self._model.name)
        if gone := old.accepted_conversion.used_keys - _values_of(new.accepted).keys():
            _log.warning("These settings were deleted or now expire, so they no longer count: %s.", list_keys(gone))


def _last_changed_first(unknown_keys: frozenset[str], state: PrefixState, old: Status) -> tuple[str, ...]:
    just_changed = sorted(_differing_keys(old.newest, state))
    in_order = dict.fromkeys((*just_changed, *old.unknown_keys, *sorted(unknown_keys)))
    return tuple(key for key in in_order if key in unknown_keys)


def _differing_keys(one: PrefixState | None, other: PrefixState | None) -> set[str]:
    differences = _values_of(one).items() ^ _values_of(other).items()
    return {key for key, _value in differences}


def _values_of(state: PrefixState | None) -> dict[str, bytes]:
    by_prefix = {} if state is None else state.values
    return {key: value for values in by_prefix.values() for key, value in values.items()}
