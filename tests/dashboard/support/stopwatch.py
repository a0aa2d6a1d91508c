"""Measures how long the page takes to show a change. A busy machine may delay the page, so its delay is measured, too."""

from __future__ import annotations

from collections.abc import Callable

from attrs import define

from tests.dashboard.support.browser import Page

LIMIT_MS = 2000
"""The page shows every change within this time."""
TIMEOUT_MS = 10_000
"""After this time, a change counts as never shown."""
POLL_MS = 10


@define
class Stopwatch:
    """Checks every POLL_MS in the page whether a change is shown. The delays of these checks are added to the limit."""

    page: Page
    change: str

    async def start(self, condition: str) -> None:
        """Start just before the change."""
        assert not await self.page.evaluate(f"Boolean({condition})"), "the page shows the change already"
        await self.page.evaluate(
            f"""(() => {{
                const start = performance.now();
                let [due, delay] = [start, 0];
                window.shown = new Promise((resolve) => {{
                    const check = () => {{
                        const now = performance.now();
                        delay += Math.max(0, now - due);
                        if ({condition}) return resolve([now - start, delay]);
                        if (now - start > {TIMEOUT_MS}) return resolve([null, delay]);
                        due = performance.now() + {POLL_MS};
                        setTimeout(check, {POLL_MS});
                    }};
                    check();
                }});
            }})()"""
        )

    async def stop(self) -> None:
        """Assert that the change was shown in time, and print how long it took."""
        ms, delay_ms = await self.page.evaluate("window.shown")
        text = await self.page.evaluate("document.getElementById('cluster').innerText")
        assert ms is not None, f"{self.change} is not shown within {TIMEOUT_MS} ms; the page shows:\n{text}"
        result = f"{self.change}: shown after {ms:.0f} ms of {LIMIT_MS}; the machine was late by {delay_ms:.0f} ms"
        print(result)
        assert ms <= LIMIT_MS + delay_ms, result


async def assert_shown_in_time(page: Page, change: str, condition: str, cause: Callable[[], object]) -> None:
    stopwatch = Stopwatch(page, change)
    await stopwatch.start(condition)
    cause()
    await stopwatch.stop()
