"""Refuses the removed setting ``bootstrap_from``, and says what to do instead."""

from __future__ import annotations

from pathlib import Path

from attrs import evolve

from minicloud.config.keys import Section
from minicloud.config.sources import ConfigError, Sourced
from minicloud.storage.presence import leads_to_store

# The key in a file, and the key that ``read_environment`` gives to the unknown variable.
_KEYS = ("bootstrap_from", "BOOTSTRAP_FROM")


def without_bootstrap_from(section: Section) -> tuple[Section, Sourced | None]:
    others = {key: each for key, each in section.values.items() if key not in _KEYS}
    found = next((section.values[key] for key in _KEYS if key in section.values), None)
    return evolve(section, values=others), found


def refusal_of_bootstrap_from(found: Sourced, section: Section, data_dir: Path) -> ConfigError:
    """Return the error. It advises a restore only if the data folder has no store."""
    message = f"{found.origin}: this setting was removed; delete it"
    if not found.value or leads_to_store(data_dir):
        return ConfigError(message)
    backup = Path(section.folder or "", str(found.value))
    return ConfigError(f'{message}. To fill a new cluster, start it, and run: cloudctl restore "{backup}"')
