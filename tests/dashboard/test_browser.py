"""The tests' own browser."""

import sys
from pathlib import Path

import pytest
import pytest_twisted

from tests.dashboard.support.browser import Browser, BrowserEnded, find_browser
from tests.support.threaded_server import Reply, ThreadedServer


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


@pytest.mark.thorough
@pytest.mark.skipif(find_browser() is None, reason="Chromium is not installed")
@pytest_twisted.ensureDeferred
async def test_a_browser_reaches_no_other_host_and_ignores_the_proxy(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    with ThreadedServer(lambda _request: Reply(body=b"a page")) as server:
        monkeypatch.setenv("http_proxy", server.url)
        browser = Browser.start(find_browser(), tmp_path)
        try:
            page = await browser.open(server.url)

            async def reaches(host: str) -> bool:
                url = f"http://{host}:{server.server_port}/"
                return await page.evaluate(f"fetch('{url}', {{mode: 'no-cors'}}).then(() => true, () => false)")

            assert await reaches("127.0.0.1")
            # Each of these would lead to our server: by its name, by its address, and through the proxy.
            for host in ("other.localhost", "[::ffff:127.0.0.1]", "other.invalid"):
                assert not await reaches(host), host
        finally:
            await browser.stop()
