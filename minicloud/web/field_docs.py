"""Reads the docstrings below the fields of a struct, for ``/openapi.json``.

Python drops these strings when it compiles a module, so they cost nothing until somebody asks for
the description. They are then read from the source.
"""

from __future__ import annotations

import ast
import inspect
import re
import sys
from collections.abc import Iterator
from itertools import pairwise

from msgspec import Struct

_CLASS = re.compile(r"\nclass (?P<name>\w+).*:(?:\n+ .*)+")
"""The first line of a class, and the indented lines that follow."""


def field_docs(struct: type[Struct]) -> dict[str, str]:
    """Return the docstring of each field that has one, by the field's name in Python."""
    docs: dict[str, str] = {}
    for base in reversed(struct.__mro__):
        if issubclass(base, Struct) and base is not Struct:
            docs.update(_own_docs(base))
    return docs


def _own_docs(struct: type[Struct]) -> Iterator[tuple[str, str]]:
    for field, following in pairwise(_statements(struct)):
        match field, following:
            case ast.AnnAssign(target=ast.Name(name)), ast.Expr(ast.Constant(str(text))):
                yield name, " ".join(text.split())


def _statements(struct: type[Struct]) -> list[ast.stmt]:
    """Return the body of a module's class, or nothing if its source is not installed.

    ``inspect.getsource(struct)`` would parse the whole module for each class, and stall the node.
    """
    try:
        source = inspect.getsource(sys.modules[struct.__module__])
    except OSError:
        return []
    classes = {found["name"]: found[0] for found in _CLASS.finditer(source)}
    if struct.__name__ not in classes:
        return []
    (definition,) = ast.parse(classes[struct.__name__]).body
    assert isinstance(definition, ast.ClassDef)
    return definition.body
