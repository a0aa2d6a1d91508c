"""Nothing imports a test. The layers of the packages are in pyproject.toml, for ``lint-imports``."""

import re
from pathlib import Path

TOP = Path(__file__).parents[2]
IMPORT = re.compile(r"^ *(?:from tests\b\S* import (?:\([^)]*\)|.*)|import tests\b.*)", re.MULTILINE)


def test_nothing_imports_a_test() -> None:
    """What tests share belongs in a helper beside them, or in ``tests/support/``."""
    found = [
        f"{path.relative_to(TOP)}: {statement}"
        for path in (TOP / "tests").rglob("*.py")
        for statement in IMPORT.findall(path.read_text(encoding="utf-8"))
        if re.search(r"\b(test_\w+|conftest)\b", statement)
    ]
    assert found == []
