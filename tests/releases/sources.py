"""The releases, and their source code from git's history."""

from __future__ import annotations

import io
import subprocess
import zipfile
from pathlib import Path

from tests.support.processes import TOP

RELEASES = {
    "0.1": "1f4f612",
    "0.2": "7b0e3ec",
    "0.3": "fa58e537",
    "0.4": "1fda8523",
    "0.5": "9210038a",
    "0.6": "c7ae63ae",
    "0.7": "683d0d72",
    "0.8": "058a6689",
    "0.9": "f2ff2e37",
    "0.10": "16a558d9",
    "0.11": "09bc9e71",
    "0.12": "34d20387",
    "0.13": "aeb9dc5d",
    "0.14": "6a67c76a",
    "0.15": "298440c3",
    "0.16": "88290551",
    "0.17": "4538274b",
    "0.18": "86eb5590",
    "0.19": "e8952060",
    "0.20": "7986eabb",
    "0.21": "945f390e",
    "0.22": "16b53fbe",
    "0.23": "041116f5",
    "0.24": "14ee2e2e",
}
"""The commit of each release."""

LAST_RELEASE = next(reversed(RELEASES))
"""The release whose programs, clients and nodes must work with today's code."""

KEPT = Path(__file__).parent / "kept"
"""Has one folder for each release, with data that it wrote. That of the last release also lists its interface."""


class NoHistory(Exception):
    """This is not a git clone with the release's commit."""


def promised(name: str) -> set[str]:
    """Return the lines of the last release's ``declared.txt`` or ``served.txt``."""
    return set((KEPT / LAST_RELEASE / name).read_text(encoding="ascii").splitlines())


def unpack(release: str, folder: Path) -> Path:
    """Write the source of a release into a folder, and return the folder. With it as PYTHONPATH, programs run that release."""
    try:
        archive = subprocess.run(
            ["git", "archive", "--format=zip", "-0", RELEASES[release], ":!tests"],
            cwd=TOP,
            capture_output=True,
            check=True,
        )
    except (OSError, subprocess.CalledProcessError) as error:
        raise NoHistory(f"needs git and the commit {RELEASES[release]}") from error
    zipfile.ZipFile(io.BytesIO(archive.stdout)).extractall(folder)
    return folder
