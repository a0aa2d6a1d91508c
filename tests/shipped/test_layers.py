"""Packages import only from lower layers (the rules are in pyproject.toml)."""

import subprocess
import sys
from pathlib import Path

TOP = Path(__file__).parents[2]
LINT = "import sys; from importlinter.cli import lint_imports; sys.exit(lint_imports(no_cache=True))"


def test_packages_import_only_from_lower_layers() -> None:
    checked = subprocess.run(
        [sys.executable, "-X", "utf8", "-c", LINT], cwd=TOP, capture_output=True, encoding="utf-8", check=False
    )
    assert checked.returncode == 0, checked.stdout + checked.stderr
