"""A folder's table, as a user clicks, types and reads in it."""

from __future__ import annotations

import json

from attrs import frozen

from tests.dashboard.support.browser import Page
from tests.dashboard.support.keys_page import KeysPage
from tests.dashboard.support.real_node import labelled

ROWS = "[...document.getElementById('folder-rows').rows]"
LOADED = "document.getElementById('folder-view').checkVisibility() && /\\d/.test(document.getElementById('folder-count').textContent)"


def field(label: str) -> str:
    """Return an expression for the last field with this label."""
    return f"[...document.querySelectorAll('#folder-rows textarea')].findLast((one) => one.ariaLabel === {json.dumps(label)})"


@frozen
class FolderPage:
    """The Keys view with a folder in its panel."""

    keys: KeysPage

    @property
    def page(self) -> Page:
        return self.keys.page

    async def follow_link(self, folder: str) -> None:
        await self.page.evaluate(f"location.hash = {json.dumps('#keys/' + folder)}")
        await self.until_shown(folder)

    async def until_shown(self, title: str) -> None:
        await self.page.until(
            f"document.getElementById('folder-title').textContent === {json.dumps(title)} && {LOADED}"
        )

    async def values(self) -> dict[str, str]:
        """Return the names of the rows, each with its text outside of fields."""
        return dict(
            await self.page.evaluate(f"{ROWS}.map(({{cells}}) => [cells[0].textContent, cells[1].textContent])")
        )

    async def fields(self) -> list[str]:
        """Return the texts of all fields."""
        return await self.page.evaluate(
            "[...document.querySelectorAll('#folder-rows textarea')].map((one) => one.value)"
        )

    async def jobs(self) -> list[str]:
        """Return the texts of the folder's visible buttons."""
        buttons = "[...document.querySelectorAll('#folder-jobs button')]"
        visible = f"{buttons}.filter((one) => one.checkVisibility({{visibilityProperty: true}}))"
        return await self.page.evaluate(f"{visible}.map((one) => one.textContent)")

    async def press(self, label: str) -> None:
        """Click a button in a row."""
        await self.page.click_on(labelled(label))

    async def fill(self, label: str, text: str) -> None:
        await self.page.click_on(field(label))
        await self.page.evaluate("document.activeElement.select()")
        await self.page.type(text)

    async def change(self, name: str, value: str) -> None:
        await self.fill(f"Value of {name}", value)

    async def add(self, name: str, value: str) -> None:
        await self.page.click("folder-add")
        await self.page.type(name)
        await self.page.press("Enter")
        await self.page.type(value)

    async def review(self) -> str:
        """Open the preview, and return its text."""
        await self.page.click("folder-review")
        await self.page.until("document.getElementById('question').open")
        return await self.page.evaluate("document.getElementById('question').innerText")

    async def review_fails(self, expected: str) -> str:
        """Press "Review…", and return the message that comes instead of the preview."""
        return await self.keys.click("folder-review", expected, "folder-problem")

    async def save(self, expected: str = "Saved", element: str = "pair-outcome") -> str:
        await self.review()
        return await self.keys.click("answer-yes", expected, element)
