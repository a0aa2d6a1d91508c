"""Reads settings from a YAML file and from the environment, and records the origin of each value."""

from __future__ import annotations

import enum
import re
from collections.abc import Mapping
from pathlib import Path
from typing import Any

import yaml
from attrs import frozen

from minicloud.text import one_line

ENVIRONMENT_PREFIX = "MINICLOUD_"

_SERVER_OF_CLOUDCTL = "MINICLOUD_SERVER"

_FROM_KUBERNETES = re.compile(
    r"MINICLOUD_(\w+_)?(SERVICE_HOST=.*|SERVICE_PORT(_\w+)?=\d+|PORT(_\d+_[A-Z]+)?=\w+://.*|PORT_\d+_[A-Z]+_[A-Z]+=.*)"
)
"""Variables that Kubernetes sets in every container if a Service is named ``minicloud`` or ``minicloud-*``."""

MAX_FILE_BYTES = 1024 * 1024
"""Limit on the size of a config file. If the file is larger, the path is probably wrong."""


class ConfigError(Exception):
    """An invalid setting. The message is one line: the file or the variable, the key, and what was expected."""


@frozen
class Sourced:
    """A value, and where it was found."""

    value: Any
    origin: str
    """Prefix for error messages: ``configs/node1.yaml: heartbeat_ms`` or ``environment: MINICLOUD_HEARTBEAT_MS``."""


class Form(enum.Enum):
    """How the text of an environment variable is read."""

    TEXT = "text"
    """Not parsed."""
    LIST = "list"
    """YAML if it begins with ``[``, otherwise comma-separated text."""
    YAML = "yaml"


@frozen
class Variable:
    """An environment variable: the key that it sets, and the form of its text."""

    key: str
    form: Form


def read_file(path: Path) -> dict[str, Sourced]:
    """Return the values in a YAML config file, by key.

    Raises ConfigError if the file is missing, unreadable or not a mapping, or if a key occurs twice.
    """
    document = _parse(path, _read(path))
    if not isinstance(document, dict):
        raise ConfigError(f"{path}: expected a YAML mapping of keys to values, got {describe(document)}")
    for key in document:
        if not isinstance(key, str):
            raise ConfigError(f"{path}: expected keys that are words, got {describe(key)}")
    return {key: Sourced(value, f"{path}: {key}") for key, value in document.items()}


def read_environment(environ: Mapping[str, str], variables: Mapping[str, Variable]) -> dict[str, Sourced]:
    """Return the settings in the environment, by key. If two variables set the same key, the later one in ``variables`` wins.

    Empty variables are ignored. For example, ``docker run -e AUTH_TOKEN=$AUTH_TOKEN`` passes an empty token if the host has none.
    That must not override the token in the config file.

    Unknown ``MINICLOUD_*`` variables are returned too, so that the caller can reject them.
    """
    found: dict[str, Sourced] = {}
    for name, variable in variables.items():
        if text := environ.get(name):
            origin = f"environment: {name}"
            if not _is_unicode(text):
                raise ConfigError(f"{origin}: expected text in UTF-8")
            is_yaml = variable.form is Form.YAML or (variable.form is Form.LIST and text.lstrip().startswith("["))
            found[variable.key] = Sourced(_parse(origin, text.encode()) if is_yaml else text, origin)
    for name, text in environ.items():
        if text and name.startswith(ENVIRONMENT_PREFIX) and name not in variables and not _is_for_others(name, text):
            # Without upper(), the misspelled MINICLOUD_heartbeat_ms would match the key heartbeat_ms and be accepted.
            found[name.removeprefix(ENVIRONMENT_PREFIX).upper()] = Sourced(text, f"environment: {name}")
    return found


def _is_unicode(text: str) -> bool:
    """Return whether a variable is valid Unicode. Python decodes invalid bytes as surrogates."""
    return not any("\ud800" <= character <= "\udfff" for character in text)


def _is_for_others(name: str, text: str) -> bool:
    return name == _SERVER_OF_CLOUDCTL or _FROM_KUBERNETES.fullmatch(f"{name}={text}") is not None


def describe(value: Any) -> str:
    """Return a short description of an unexpected value, for a message."""
    if value in (None, ""):
        return "nothing"
    if isinstance(value, bool):
        return "true" if value else "false"
    if isinstance(value, dict):
        return "a mapping"
    if isinstance(value, list):
        return "a list"
    text = repr(value)
    return text if len(text) <= _LONGEST_QUOTE else f"{text[:_LONGEST_QUOTE]}…"


_LONGEST_QUOTE = 60
"""Error messages truncate an invalid value to this many characters."""


def _read(path: Path) -> bytes:
    try:
        with path.open("rb") as file:
            content = file.read(MAX_FILE_BYTES + 1)
    except FileNotFoundError:
        raise ConfigError(f"{path}: no such file; expected a YAML config such as configs/node1.yaml") from None
    except OSError as error:
        raise ConfigError(f"{path}: expected a readable file: {error.strerror or error}") from None
    if len(content) > MAX_FILE_BYTES:
        raise ConfigError(f"{path}: expected a YAML config of at most {MAX_FILE_BYTES} bytes")
    return content


def _parse(origin: Path | str, content: bytes) -> Any:
    """Parse YAML. PyYAML decodes the bytes itself, so it also reads the UTF-16 files and byte order marks that PowerShell writes."""
    try:
        return yaml.load(content, Loader=_Loader)
    except yaml.MarkedYAMLError as error:
        mark = error.problem_mark
        where = f"line {mark.line + 1}, column {mark.column + 1}: " if mark else ""
        raise ConfigError(f"{origin}: {where}expected valid YAML: {one_line(error.problem or error)}") from None
    except (yaml.YAMLError, UnicodeDecodeError, ValueError, RecursionError) as error:
        raise ConfigError(f"{origin}: expected valid YAML: {one_line(error)}") from None


class _Loader(yaml.SafeLoader):
    """A YAML 1.1 loader that rejects duplicate keys. PyYAML would silently keep the last value."""

    def construct_object(self, node: yaml.Node, deep: bool = False) -> Any:
        """Construct a value. If it is invalid, such as the date 2024-01-45, the error names the line."""
        try:
            return super().construct_object(node, deep)
        except ValueError as error:
            raise yaml.constructor.ConstructorError(None, None, str(error), node.start_mark) from None


def _construct_mapping(loader: _Loader, node: yaml.MappingNode) -> dict[Any, Any]:
    seen: set[str] = set()
    for key_node, _ in node.value:
        if not isinstance(key_node, yaml.ScalarNode):
            raise yaml.constructor.ConstructorError(
                None, None, "a key must be a word, not a list or a mapping", key_node.start_mark
            )
        if key_node.value in seen:
            raise yaml.constructor.ConstructorError(
                None, None, f"the key {key_node.value!r} occurs twice", key_node.start_mark
            )
        seen.add(key_node.value)
    return loader.construct_mapping(node, deep=True)


_Loader.add_constructor(yaml.resolver.BaseResolver.DEFAULT_MAPPING_TAG, _construct_mapping)
