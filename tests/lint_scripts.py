"""Runs ESLint and tsc on the JavaScript files: ``python -m tests.lint_scripts``.

Both leave out the older scripts, which ``.ci/javascript/exempt.txt`` lists. tsc checks only scripts
under ``static/``. Install the tools with ``npm ci --prefix .ci/javascript``.
"""

from __future__ import annotations

import re
import shutil
import subprocess
import sys
from pathlib import Path

TOP = Path(__file__).parents[1]
TOOLS = TOP / ".ci" / "javascript"

ESLINT_OPTIONS = ("--config", str(TOOLS / "eslint.config.mjs"), "--max-warnings", "0")
TSC_OPTIONS = (
    *("--allowJs", "--checkJs", "--strict", "--noEmit"),
    *("--target", "es2024", "--module", "esnext", "--lib", "es2024,dom"),
    *("--pretty", "false"),
)
TSC_FINDING = re.compile(r"^\S.*(?:\n .*)*", re.MULTILINE)
"""A line such as ``static/dom.js(5,25): error TS7006: …``, with its indented details."""


def exempt_scripts() -> list[str]:
    lines = (TOOLS / "exempt.txt").read_text(encoding="utf-8").splitlines()
    return [line for line in lines if not line.startswith("#")]


def new_scripts() -> list[str]:
    """Return the scripts that are not exempt, including those that are not committed yet."""
    command = ["git", "ls-files", "-z", "--cached", "--others", "--exclude-standard", "*.js", "*.mjs", "*.cjs"]
    listed = subprocess.run(command, cwd=TOP, capture_output=True, encoding="utf-8", check=True).stdout
    names = set(listed.split("\0")) - set(exempt_scripts())
    return sorted(name for name in names if (TOP / name).is_file())


def run_tool(name: str, *arguments: str) -> subprocess.CompletedProcess[str]:
    program = shutil.which(name, path=TOOLS / "node_modules" / ".bin")
    if program is None:
        sys.exit(f"{name} is not installed. Run: npm ci --prefix .ci/javascript")
    return subprocess.run(
        [program, *arguments],
        cwd=TOP,
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        encoding="utf-8",
        check=False,
    )


def run_eslint(scripts: list[str]) -> str | None:
    """Return the findings of ESLint, or None if the scripts pass."""
    done = run_tool("eslint", *ESLINT_OPTIONS, *scripts)
    return done.stdout if done.returncode else None


def run_tsc(scripts: list[str]) -> str | None:
    """Return the findings of tsc, or None if the scripts pass.

    tsc also checks every script that these import, and has no option to leave one out. So drop its
    findings in exempt scripts.
    """
    done = run_tool("tsc", *TSC_OPTIONS, *scripts)
    findings = TSC_FINDING.findall(done.stdout)
    if done.returncode and not findings:
        return f"tsc ended with status {done.returncode}"
    exempt = tuple(f"{name}(" for name in exempt_scripts())
    return "\n".join(finding for finding in findings if not finding.startswith(exempt)) or None


def main() -> int:
    """Run both tools, and return the exit status."""
    scripts = new_scripts()
    of_the_page = [name for name in scripts if name.startswith("static/")]
    status = 0
    for tool, check, files in (("eslint", run_eslint, scripts), ("tsc", run_tsc, of_the_page)):
        failure = check(files) if files else None
        if failure is None:
            print(f"passed: {tool}, {len(files)} scripts")
        else:
            print(f"FAILED: {tool}\n{failure}")
            status = 1
    return status


if __name__ == "__main__":
    sys.exit(main())
