"""Finds the values of a file that are valid, but are probably not stored as their author meant.

They only get a warning, because pipelines rely on what such a file stores. A value may be a secret,
so a warning names only its key.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator
from typing import NamedTuple, TypeAlias

import yaml

from minicloud.cli.display.output import named_keys
from minicloud.common.keys import MAX_KEY_BYTES
from minicloud.parsing.env_text import Assignment
from minicloud.parsing.text import has_stray_space

KeyFilter: TypeAlias = Callable[[str], bool]
"""Returns whether a key of the file will be written. Other keys get no warning."""

_QUOTE_IT = "put the value in quotes"


class _Value(NamedTuple):
    """A YAML node, and the key in which it is stored."""

    key: str
    node: yaml.Node
    is_in_list: bool = False


def in_yaml(root: yaml.Node | None, is_written: KeyFilter) -> list[str]:
    """Return the warnings for a parsed YAML document, which may hold settings or entries."""
    keys = {key for key, node, _ in _unquoted_values(root) if is_written(key) and has_stray_space(node.value)}
    return [_space_warning(sorted(keys), _QUOTE_IT)] if keys else []


def in_assignments(assignments: Iterable[Assignment], file_format: str, is_written: KeyFilter) -> list[str]:
    """Return the warnings for an env file or a ``.properties`` file."""
    last_by_name = {assignment.name: assignment for assignment in assignments}
    keys = [name for name, assignment in last_by_name.items() if assignment.has_stray_space and is_written(name)]
    if not keys:
        return []
    return [_space_warning(keys, "write an escape, such as \\u00a0" if file_format == "properties" else _QUOTE_IT)]


def _space_warning(keys: list[str], how_to_keep: str) -> str:
    return (
        f"The value of {named_keys(keys)} has a no-break space at its edge or before a #, as text from a web page may. "
        f"That space, and any comment right after it, is stored. Retype the space, or to keep it, {how_to_keep}."
    )


def _unquoted_values(root: yaml.Node | None) -> Iterator[_Value]:
    """Yield each scalar that has no quotes, and is not a block."""
    waiting = list(_top_values(root))
    while waiting:
        value = waiting.pop()
        key, node, is_in_list = value
        if len(key) > MAX_KEY_BYTES:  # It cannot be stored, and the keys below it could fill the memory.
            continue
        if isinstance(node, yaml.SequenceNode):
            waiting += (_Value(key, item, is_in_list=True) for item in node.value)
        elif isinstance(node, yaml.MappingNode):
            for name, child in _fields(node).items():
                waiting.append(_Value(key if is_in_list else f"{key}/{name}", child, is_in_list))
        elif isinstance(node, yaml.ScalarNode) and not node.style:
            yield value


def _top_values(root: yaml.Node | None) -> Iterator[_Value]:
    """Yield the outermost settings, or the value of each entry."""
    if isinstance(root, yaml.SequenceNode):
        for item in root.value:
            entry = {name.lower(): node for name, node in _fields(item).items()}
            if isinstance(entry.get("key"), yaml.ScalarNode) and "value" in entry:
                yield _Value(entry["key"].value, entry["value"])
    else:
        for name, node in _fields(root).items():
            yield _Value(name, node)


def _fields(node: yaml.Node | None) -> dict[str, yaml.Node]:
    """Return a mapping's nodes by name. A merge (``<<``) can repeat a name; the last one counts."""
    return {name.value: child for name, child in node.value} if isinstance(node, yaml.MappingNode) else {}
