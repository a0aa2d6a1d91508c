"""Packages import only from lower layers (the rules are in pyproject.toml), and nothing imports a test."""

import re
import subprocess
import sys
from pathlib import Path

import pytest

TOP = Path(__file__).parents[2]
LINT = "import sys; from importlinter.cli import lint_imports; sys.exit(lint_imports(no_cache=True))"
IMPORT = re.compile(r"^ *(?:from tests\b\S* import (?:\([^)]*\)|.*)|import tests\b.*)", re.MULTILINE)


@pytest.mark.thorough
def test_packages_import_only_from_lower_layers() -> None:
    checked = subprocess.run(
        [sys.executable, "-X", "utf8", "-c", LINT], cwd=TOP, capture_output=True, encoding="utf-8", check=False
    )
    assert checked.returncode == 0, checked.stdout + checked.stderr


def test_nothing_imports_a_test() -> None:
    """What tests share belongs in a helper beside them, or in ``tests/support/``."""
    found = [
        f"{path.relative_to(TOP)}: {statement}"
        for path in (TOP / "tests").rglob("*.py")
        for statement in IMPORT.findall(path.read_text(encoding="utf-8"))
        if re.search(r"\b(test_\w+|conftest)\b", statement)
    ]
    assert found == []
