"""The pages under /docs in a browser."""

from pathlib import Path

import pytest_twisted

from tests.dashboard.support.browser import Browser
from tests.dashboard.support.real_node import node_with_token
from tests.support import document


@pytest_twisted.ensureDeferred
async def test_a_command_is_copied_as_it_is_written_and_an_output_has_no_button(
    browser: Browser, tmp_path: Path
) -> None:
    with node_with_token(tmp_path) as node:
        page = await browser.open(f"http://127.0.0.1:{node.http_port}/docs/http.md")
        await page.evaluate("void (navigator.clipboard.writeText = async (text) => (window.copied = text))")
        await page.click_on("document.querySelector('.code.shell button')")
        await page.until("document.querySelector('.code.shell button').textContent === 'Copied'")
        assert await page.evaluate("window.copied") == document.blocks("docs/http.md")[0].text.rstrip()
        assert await page.evaluate("document.querySelectorAll('.code.output').length") > 0
        assert await page.evaluate("document.querySelectorAll('.code.output button').length") == 0
