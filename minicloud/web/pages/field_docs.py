"""Reads the docstrings below the fields of a struct, for ``/openapi.json``.

Python discards the docstrings of fields when it compiles a module. So they are read from the source
file, and only when a client requests the API description.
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
"""Matches a class definition: its first line, and the indented lines that follow."""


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
    """Return the statements in the body of a class, or an empty list if there is no source file.

    The class is found with a regular expression. ``inspect.getsource(struct)`` would parse the
    whole module once for each class, which would stall the node.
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
