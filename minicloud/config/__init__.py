"""The settings of a node: its YAML file and its environment, checked before anything starts.

``settings`` declares the keys and checks their combinations. ``keys`` validates and converts single
values. ``sources`` reads the file and the environment, and records where each value was found.
``secret_files`` reads tokens and secrets from their own files.
"""

from __future__ import annotations

from minicloud.config.settings import Settings, TlsSettings, load_settings
from minicloud.config.sources import ConfigError

__all__ = ["ConfigError", "Settings", "TlsSettings", "load_settings"]
