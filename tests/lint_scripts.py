"""Runs ESLint and tsc, and looks for circular imports: ``python -m tests.lint_scripts``.

All three leave out the older scripts, which ``.ci/javascript/exempt.txt`` lists. tsc checks only
scripts under ``static/``. Install the tools with ``npm ci --prefix .ci/javascript``.
"""

from __future__ import annotations

import posixpath
import re
import shutil
import subprocess
import sys
from collections import deque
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

COMMENT = re.compile(r"^\s*//.*|(?<![^\s(])/\*[\s\S]*?\*/", re.MULTILINE)
"""JSDoc comments import types, which load no script."""
RELATIVE_IMPORT = re.compile(r"""\b(?:from|import)[\s(]*["'](\.\.?/[^"']+)["']""")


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


def imports_of(script: str) -> list[str]:
    """Return the existing files that a script imports, as paths from the top of the repository."""
    code = COMMENT.sub("", (TOP / script).read_text(encoding="utf-8"))
    folder = posixpath.dirname(script)
    names = (posixpath.normpath(posixpath.join(folder, path)) for path in RELATIVE_IMPORT.findall(code))
    return [name for name in names if (TOP / name).is_file()]


def cycle_through(script: str) -> list[str] | None:
    """Return the shortest chain of imports that leads from a script back to it, if there is one."""
    chains = deque([[script]])
    seen = set()
    while chains:
        chain = chains.popleft()
        for imported in imports_of(chain[-1]):
            if imported == script:
                return [*chain, script]
            if imported not in seen:
                seen.add(imported)
                chains.append([*chain, imported])
    return None


def find_cycles(scripts: list[str]) -> str | None:
    """Return a line for each of the scripts that is part of an import cycle, or None if none is."""
    return "\n".join(" -> ".join(cycle) for script in scripts if (cycle := cycle_through(script))) or None


def main() -> int:
    """Run all checks, and return the exit status."""
    scripts = new_scripts()
    of_the_page = [name for name in scripts if name.startswith("static/")]
    checks = (
        ("eslint", run_eslint, scripts),
        ("tsc", run_tsc, of_the_page),
        ("import cycles", find_cycles, scripts),
    )
    status = 0
    for tool, check, files in checks:
        failure = check(files) if files else None
        if failure is None:
            print(f"passed: {tool}, {len(files)} scripts")
        else:
            print(f"FAILED: {tool}\n{failure}")
            status = 1
    return status


if __name__ == "__main__":
    sys.exit(main())
