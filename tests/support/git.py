"""Runs git for tests that need a repository of their own."""

import os
import subprocess
from pathlib import Path

from tests.support.processes import START_LIMIT_S, TOP


def git(*arguments: str | Path) -> None:
    """Run git without the user's settings, and outside the repository of a hook that may have started the tests."""
    variables = {name: value for name, value in os.environ.items() if not name.startswith("GIT_")}
    author = ("-c", "user.name=test", "-c", "user.email=test@example.com", "-c", "safe.directory=*")
    done = subprocess.run(
        ["git", *author, *map(str, arguments)],
        cwd=TOP,
        env=variables | {"GIT_CONFIG_GLOBAL": os.devnull},
        capture_output=True,
        text=True,
        timeout=START_LIMIT_S,
        check=False,
    )
    assert done.returncode == 0, done.stdout + done.stderr
