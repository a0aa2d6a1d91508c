"""Types, style and formatting of all Python files."""

import subprocess
import sys
from pathlib import Path

import pytest

TOP = Path(__file__).parents[2]


@pytest.mark.parametrize(
    "arguments",
    [
        pytest.param(["mypy", "--strict"], id="mypy --strict", marks=pytest.mark.thorough),
        # With a cache of its own, because mypy discards that of another platform.
        pytest.param(
            ["mypy", "--strict", "--platform", "win32", "--cache-dir", ".mypy_cache/win32"],
            id="mypy on Windows",
            marks=pytest.mark.thorough,
        ),
        pytest.param(["ruff", "check", "minicloud", "twisted", "tests"], id="ruff check"),
        pytest.param(["ruff", "format", "--check", "minicloud", "twisted", "tests"], id="ruff format --check"),
    ],
)
def test_it_reports_nothing(arguments: list[str]) -> None:
    checked = subprocess.run([sys.executable, "-m", *arguments], cwd=TOP, capture_output=True, text=True, check=False)
    assert checked.returncode == 0, checked.stdout + checked.stderr
