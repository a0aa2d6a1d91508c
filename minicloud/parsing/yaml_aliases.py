"""Limits how far the aliases of a YAML file may expand (the "billion laughs" attack).

An alias repeats a part of the file, and that part may have aliases of its own. So ten lines can
stand for billions of values::

    a: &a [x, x, x, x, x, x, x, x, x, x]
    b: &b [*a, *a, *a, *a, *a, *a, *a, *a, *a, *a]

In PyYAML's tree, an alias is the same node as its anchor. So the expanded size can be computed by
measuring each node once, before anything is copied.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import NamedTuple

import yaml

from minicloud.parsing.text import BadInput

MAX_VALUES = 1_000_000  # The maximum number of values in a file with aliases, after all aliases are expanded.

# After expansion, the keys and values may be longer than the file by this many characters.
MAX_ADDED_CHARACTERS = 32 * 1024 * 1024


class _Size(NamedTuple):
    """The size of a node, with all its aliases written out."""

    values: int
    # The total length of the keys and values. Nested names are later joined into keys such as
    # ``db/port``, so the name ``db`` counts once for each value below it.
    characters: int


def check_expansion(roots: Iterable[yaml.Node], text_length: int) -> None:
    """Raise BadInput if the documents expand too much, or if an alias is inside its own anchor."""
    measure = _Measure(text_length + MAX_ADDED_CHARACTERS)
    measure.total_of([("", root) for root in roots], line=0)


class _Measure:
    """Computes the expanded size of nodes, and raises BadInput once a limit is exceeded."""

    def __init__(self, max_characters: int) -> None:
        self._max_characters = max_characters
        self._sizes: dict[yaml.Node, _Size] = {}
        self._begun: set[yaml.Node] = set()
        self._has_aliases = False

    def total_of(self, children: Iterable[tuple[str, yaml.Node]], line: int) -> _Size:
        """An empty mapping or list counts as one value."""
        values = 0
        characters = 0
        for name, child in children:
            size = self._size_of(child)
            values += size.values
            characters += size.characters + (len(name) + 1) * size.values
        if self._has_aliases and values > MAX_VALUES:
            raise BadInput(f"the aliases stand for more than {MAX_VALUES:,} values", line)
        if self._has_aliases and characters > self._max_characters:
            raise BadInput(f"the aliases stand for more than {MAX_ADDED_CHARACTERS // 2**20} MiB of text", line)
        return _Size(max(values, 1), characters)

    def _size_of(self, node: yaml.Node) -> _Size:
        if node in self._sizes:
            self._has_aliases = True
            return self._sizes[node]
        line = node.start_mark.line + 1
        if node in self._begun:
            raise BadInput("expected valid YAML: an alias is inside its own anchor", line)
        self._begun.add(node)
        if isinstance(node, yaml.MappingNode):
            for key, _ in node.value:
                self._size_of(key)  # A name may be an alias, too.
            size = self.total_of([(key.value, value) for key, value in node.value], line)
        elif isinstance(node, yaml.SequenceNode):
            size = self.total_of([("", item) for item in node.value], line)
        else:
            size = _Size(values=1, characters=len(node.value))
        self._sizes[node] = size
        return size
