"""The browser that all tests of a process share. A ``conftest.py`` imports the fixture."""

from collections.abc import Iterator
from pathlib import Path

import pytest
import pytest_twisted
from twisted.internet.defer import ensureDeferred

from tests.dashboard.support.browser import Browser, BrowserEnded, find_browser


@pytest.fixture(scope="session")
def running_browser(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Browser]:
    program = find_browser()
    if program is None:
        pytest.skip("Chromium is not installed")
    profile: Path = tmp_path_factory.mktemp("profile")
    browser = Browser.start(program, profile)
    try:
        pytest_twisted.blockon(ensureDeferred(browser.command("Browser.getVersion")))
    except BrowserEnded as error:
        pytest.skip(f"{program} does not start: {error}")
    yield browser
    pytest_twisted.blockon(ensureDeferred(browser.stop()))
