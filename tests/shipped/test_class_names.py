"""No two classes of the product share a name, unless they are the same idea in two layers."""

import ast
from collections import defaultdict
from pathlib import Path

import pytest

SOURCE = Path(__file__).parents[2] / "minicloud"

SAME_IDEA = {
    "Conflict": {"client", "kv"},
    "Connection": {"client", "http"},
    "GetOptions": {"client", "web"},
    "NotKept": {"client", "kv"},
    "Page": {"client", "kv"},
    "StoreFull": {"client", "node"},
    "Watch": {"client", "node"},
}
"""The packages that may each have one class of that name."""


@pytest.mark.thorough
def test_no_two_classes_share_a_name() -> None:
    """A leading underscore makes no difference to a reader. One module may define a class for each platform."""
    modules = defaultdict(set)
    for path in SOURCE.rglob("*.py"):
        for node in ast.walk(ast.parse(path.read_text(encoding="utf-8"))):
            if isinstance(node, ast.ClassDef):
                modules[node.name.lstrip("_")].add(path.relative_to(SOURCE))
    shared = {name: sorted(path.parts[0] for path in paths) for name, paths in modules.items() if len(paths) > 1}
    assert shared == {name: sorted(packages) for name, packages in SAME_IDEA.items()}
