"""Runs the linters and the type checker: ``python -m tests.lint``.

It needs the extras ``test`` and ``lint``, and changes no source file.
"""

from __future__ import annotations

import os
import shutil
import subprocess
import sys
import sysconfig
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

TOP = Path(__file__).parents[1]

CHECKS = (
    "ruff check minicloud twisted tests",
    "ruff format --check minicloud twisted tests",
    "lint-imports --no-cache",
    "mypy --platform linux",
    "mypy --platform win32 --cache-dir .mypy_cache/win32",  # mypy discards another platform's cache.
)


def run_check(check: str) -> str | None:
    """Return what a check has printed if it fails, and None if it passes."""
    name, *arguments = check.split()
    program = shutil.which(name, path=sysconfig.get_path("scripts")) or shutil.which(name)
    if program is None:
        return f'{name} is not installed. Run: python -m pip install -e ".[test,lint]"'
    done = subprocess.run(
        [program, *arguments],
        cwd=TOP,
        env=os.environ | {"PYTHONIOENCODING": "utf-8"},
        capture_output=True,
        encoding="utf-8",
        errors="replace",
        check=False,
    )
    return done.stdout + done.stderr if done.returncode else None


def main() -> int:
    """Run all checks side by side, and return the exit status."""
    status = 0
    with ThreadPoolExecutor() as pool:
        for check, failure in zip(CHECKS, pool.map(run_check, CHECKS), strict=True):
            if failure is None:
                print(f"passed: {check}", flush=True)
            else:
                print(f"FAILED: {check}\n{failure}", flush=True)
                status = 1
    return status


if __name__ == "__main__":
    sys.stdout.reconfigure(errors="replace")  # Windows' code pages lack the boxes that the tools draw.
    sys.exit(main())
