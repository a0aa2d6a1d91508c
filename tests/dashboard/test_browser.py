"""The tests' own browser."""

import sys
from pathlib import Path

import pytest
import pytest_twisted

from tests.dashboard.browser import Browser, BrowserEnded


@pytest.mark.skipif(sys.platform == "win32", reason="the browser's pipes need POSIX")
@pytest_twisted.ensureDeferred
async def test_a_browser_that_ends_fails_each_command_with_its_message(tmp_path: Path) -> None:
    program = tmp_path / "chromium"
    program.write_text("#!/bin/sh\necho 'install the snap first' >&2\nexit 1\n")
    program.chmod(0o755)
    browser = Browser.start(str(program), tmp_path)
    for _before_and_after_its_end in range(2):
        with pytest.raises(BrowserEnded, match="install the snap first"):
            await browser.command("Browser.getVersion")
    await browser.stop()
