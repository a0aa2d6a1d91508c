"""Tells whether a text has too many values, without parsing it.

A parsed value takes about a hundred times as much memory as its text, so a file of 40 MB can fill
gigabytes. Each function here stops counting at its limit. It may count too few values, but not too
many, and it leaves syntax errors to the parser.
"""

from __future__ import annotations

import re
from collections.abc import Iterator
from contextlib import suppress
from itertools import filterfalse, islice

import yaml

from minicloud.parsing import libyaml

_MAX_YAML_DEPTH = 1000  # Counting stops at this depth, because libyaml gets slow there. The parser refuses such a text.

# Each pattern captures the characters that announce a value. It also matches strings and comments,
# so that the characters inside them are skipped.
_STRING = r'"(?:[^"\\\n]++|\\.)*+"?'
_JSON_VALUE = re.compile(rf"{_STRING}|//.*|/\*(?s:.*?)(?:\*/|\Z)|([,\[{{])(?!\s*+[\]}}])")

_TOML_NAME = rf"(?:[\w-]++|{_STRING}|'[^'\n]*+')"
_TOML_VALUE = re.compile(
    "|".join(
        (
            r'"""(?:[^"\\]++|\\[\s\S]|"(?!""))*+"{0,5}',
            r"'{3}(?:[^']++|'(?!''))*+'{0,5}",
            _STRING,
            r"'[^'\n]*+'?",
            r"#.*",
            # A comma before ``name =`` does not count, because the equals sign does.
            rf"(=|\[(?!\s*+\]|\[[\w\"'])|,(?!\s*+(?:\]|{_TOML_NAME}(?: *+\. *+{_TOML_NAME})*+ *+=)))",
        )
    )
)

_ENV_VALUE = re.compile(
    r"""^[ \t]*+(?:export[ \t]++)?[\w./-]++[ \t]*+(=)[ \t]*+(?:'[^']*+'|"(?:[^"\\]++|\\[\s\S])*+")?""", re.MULTILINE
)

# Matches one property of a ``.properties`` file, with the lines that continue it.
PROPERTY = re.compile(r"^[ \t\f]*+(?![#!]|\\\n)(?:[^\\\n]++|\\[\s\S])++", re.MULTILINE)


def json_exceeds(text: str, limit: int) -> bool:
    """Lists and objects count as values, too."""
    return _exceeds(text, limit, _JSON_VALUE, ",[{")


def toml_exceeds(text: str, limit: int) -> bool:
    return _exceeds(text, limit, _TOML_VALUE, ",[=")


def env_exceeds(text: str, limit: int) -> bool:
    return _exceeds(text, limit, _ENV_VALUE, "=")


def properties_exceed(text: str, limit: int) -> bool:
    return _is_longer(PROPERTY.finditer(text), limit)


def _exceeds(text: str, limit: int, pattern: re.Pattern[str], characters: str) -> bool:
    if sum(map(text.count, characters)) <= limit:
        return False
    return _is_longer((found for found in pattern.finditer(text) if found.lastindex), limit)


def yaml_exceeds(text: str, limit: int) -> bool:
    with suppress(yaml.YAMLError, ValueError):
        return len(text) > limit and _is_longer(_yaml_values(text), limit)
    return False


def _yaml_values(text: str) -> Iterator[yaml.Event]:
    """Yield an event for each value, but not for the names in a mapping."""
    expected = ["item"]  # What comes next in each open list or mapping.
    following = {"item": "item", "name": "value", "value": "name"}
    for event in yaml.parse(text, libyaml.CSafeLoader):
        if isinstance(event, yaml.CollectionEndEvent):
            expected.pop()
        elif isinstance(event, yaml.NodeEvent):
            if expected[-1] != "name":
                yield event
            expected[-1] = following[expected[-1]]
            if isinstance(event, yaml.CollectionStartEvent):
                expected.append("name" if isinstance(event, yaml.MappingStartEvent) else "item")
                if len(expected) > _MAX_YAML_DEPTH:
                    return


def yaml_setting_lengths(text: str, document: int, prefix: str) -> Iterator[int]:
    """Yield the least length of each setting whose key begins with ``prefix``.

    ``document`` counts the non-empty documents from 1. The result ends early at a syntax error.
    """
    events = yaml.parse(text, libyaml.CSafeLoader)
    nodes = (event for event in events if isinstance(event, yaml.NodeEvent | yaml.CollectionEndEvent))
    with suppress(yaml.YAMLError, ValueError, OverflowError, RecursionError):
        for number, root in enumerate(filterfalse(_is_empty, nodes), 1):
            if number == document and isinstance(root, yaml.MappingStartEvent):
                yield from _lengths_in_mapping(nodes, prefix)
                return
            _skip_children(root, nodes)


def _lengths_in_mapping(events: Iterator[yaml.Event], prefix: str) -> Iterator[int]:
    """Consume the events up to the end of a mapping. ``prefix`` is relative to that mapping."""
    while not isinstance(name := next(events), yaml.MappingEndEvent):
        _skip_children(name, events)
        value = next(events)
        # The keys that ``<<`` merges may be overridden, so they do not count.
        if not isinstance(name, yaml.ScalarEvent) or name.value == "<<":
            _skip_children(value, events)
            continue
        folder = f"{name.value}/"
        if isinstance(value, yaml.MappingStartEvent) and (prefix.startswith(folder) or folder.startswith(prefix)):
            yield from _lengths_in_mapping(events, prefix[len(folder) :])
            continue
        _skip_children(value, events)
        if name.value.startswith(prefix):
            yield len(value.value) if isinstance(value, yaml.ScalarEvent) and not value.tag else 0


def _skip_children(parent: yaml.Event, events: Iterator[yaml.Event]) -> None:
    if isinstance(parent, yaml.CollectionStartEvent):
        while not isinstance(child := next(events), yaml.CollectionEndEvent):
            _skip_children(child, events)


def _is_empty(event: yaml.Event) -> bool:
    return isinstance(event, yaml.ScalarEvent) and not event.value and not event.style


def _is_longer(items: Iterator[object], limit: int) -> bool:
    return next(islice(items, limit, None), None) is not None
