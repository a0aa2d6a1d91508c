"""The options by which a BaseSettings of pydantic-settings reads its variables."""

from __future__ import annotations

import sys

from attrs import frozen


@frozen(kw_only=True)
class SettingsOptions:
    """The parts of a BaseSettings' ``model_config`` that apply to keys, too."""

    prefix: str
    """``env_prefix``."""
    prefix_target: str
    """``env_prefix_target``: whether the prefix is for fields' names, for aliases, or for all."""
    delimiter: str
    """``env_nested_delimiter``, or empty."""
    max_split: int
    """``env_nested_max_split``, or 0 if there is no limit."""
    none_text: str | None
    """``env_parse_none_str``."""
    ignores_empty: bool
    parses_enums: bool
    is_case_sensitive: bool
    has_env_file: bool

    def prefix_for(self, *, is_alias: bool) -> str:
        """Return what comes before a field's name or alias in the name of its variable."""
        return self.prefix if self.prefix_target in ("all", "alias" if is_alias else "variable") else ""


def options_of(kind: object) -> SettingsOptions | None:
    """Return the options of a BaseSettings, or None for any other type."""
    library = sys.modules.get("pydantic_settings")
    if library is None or not isinstance(kind, type) or not issubclass(kind, library.BaseSettings):
        return None
    # An older release of the library lacks some options, and then ignores them.
    known_names = library.BaseSettings.model_config
    config = {name: value for name, value in getattr(kind, "model_config", {}).items() if name in known_names}
    return SettingsOptions(
        prefix=config.get("env_prefix") or "",
        prefix_target=config.get("env_prefix_target", "variable"),
        delimiter=config.get("env_nested_delimiter") or "",
        max_split=config.get("env_nested_max_split") or 0,
        none_text=config.get("env_parse_none_str"),
        ignores_empty=bool(config.get("env_ignore_empty")),
        parses_enums=bool(config.get("env_parse_enums")),
        is_case_sensitive=bool(config.get("case_sensitive")),
        has_env_file=bool(config.get("env_file")),
    )
