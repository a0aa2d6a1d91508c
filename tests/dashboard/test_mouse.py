"""The other tests rely on a click that fails where a user could not click."""

import pytest
import pytest_twisted

from tests.dashboard.support.keys_page import KeysPage

pytestmark = pytest.mark.takes_turns

BUTTON = "document.getElementById('new-key')"
OBSTACLES = (
    "hidden = true",
    "style.visibility = 'hidden'",
    "style.opacity = 0",
    "style.pointerEvents = 'none'",
    "ownerDocument.getElementById('question').showModal()",
)


@pytest_twisted.ensureDeferred
@pytest.mark.parametrize("obstacle", OBSTACLES)
async def test_a_button_that_is_hidden_or_covered_cannot_be_clicked(browser, nodes, obstacle):
    page = (await KeysPage.open(browser, nodes)).page
    await page.evaluate(f"{BUTTON}.{obstacle}")
    with pytest.raises(AssertionError, match="canBeClicked"):
        await page.click_on(BUTTON, within_ms=0)
