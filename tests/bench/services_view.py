"""``python -m tests.bench.services_view SERVER ROUNDS``: times the dashboard's view "Services".

It prints the seconds for each round, from opening the page until the services are drawn. It is a
program of its own because it needs the reactor, which cannot be started twice.
"""

from __future__ import annotations

import sys
import tempfile
from pathlib import Path

from twisted.internet.defer import ensureDeferred
from twisted.internet.task import react

from tests.bench.services import INSTANCES, SERVICES
from tests.dashboard.support.browser import Browser, find_browser

HAS_ALL_ROWS = f"document.querySelectorAll('#services tbody tr').length === {SERVICES * INSTANCES}"
AFTER_NEXT_FRAME_MS = "new Promise((done) => requestAnimationFrame(() => setTimeout(() => done(performance.now()))))"
"""``performance.now()`` counts from the start of the navigation."""


async def time_view(server: str, rounds: int, profile: Path) -> None:
    program = find_browser()
    assert program is not None, "Chromium is not installed"
    browser = Browser.start(program, profile)
    try:
        for _ in range(rounds):
            page = await browser.open(f"http://{server}/dashboard#services", width=1440, height=900)
            await page.until(HAS_ALL_ROWS)
            print(await page.evaluate(AFTER_NEXT_FRAME_MS) / 1000)
            assert await browser.close_pages() == []
    finally:
        await browser.stop()


def main() -> None:
    server, rounds = sys.argv[1:]
    with tempfile.TemporaryDirectory() as profile:
        react(lambda _reactor: ensureDeferred(time_view(server, int(rounds), Path(profile))))


if __name__ == "__main__":
    main()
