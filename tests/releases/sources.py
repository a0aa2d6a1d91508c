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
}
"""The commit of each release."""

OLDEST_AND_NEWEST = (next(iter(RELEASES)), next(reversed(RELEASES)))
"""Every sample has these two."""

KEPT = Path(__file__).parent / "kept"
"""Has one folder for each release, with its additions to the interface and with data that it wrote."""


class NoHistory(Exception):
    """This is not a git clone with the release's commit."""


def promised(release: str, name: str) -> set[str]:
    """Return the lines of a release's ``declared.txt`` or ``served.txt``."""
    return set((KEPT / release / name).read_text(encoding="ascii").splitlines())


def save_additions(release: str, name: str, promises: set[str]) -> None:
    """Record those of a release's promises that no earlier release has made."""
    releases = list(RELEASES)
    for earlier in releases[: releases.index(release)]:
        # The names of 0.1 are checked against the deprecated client, so they do not cover today's.
        if (earlier, name) != ("0.1", "declared.txt"):
            promises = promises - promised(earlier, name)
    (KEPT / release / name).write_text("".join(f"{line}\n" for line in sorted(promises)), encoding="ascii")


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
