"""A conflict shows what a save would write, and offers only what can work. One real node serves all tests."""

import pytest
import pytest_twisted

from tests.dashboard.support.real_node import open_view, send, stored, until_diff

pytestmark = pytest.mark.takes_turns

BUTTONS = "[...document.querySelectorAll('#conflict button')].filter((one) => one.checkVisibility()).map(({id}) => id)"


@pytest.mark.parametrize(
    ("value", "size"),
    [(b"\xff\x00", "2 bytes"), (b"x" * 300_000, "293.0 KiB (300,000 bytes)")],
    ids=["binary", "large"],
)
@pytest_twisted.ensureDeferred
async def test_mine_is_the_untouched_value_until_the_user_enters_one(browser, node, value, size):
    send(node, "PUT", "/kv/logo", value)
    keys = await open_view(browser, node, "keys/logo")
    page = keys.page
    await page.click("edit")
    send(node, "PUT", "/kv/logo", b"theirs")
    await page.click("compare")
    await until_diff(page, "diff", "6 bytes", size)
    assert "untouched" in await page.text("mine-head")

    await page.click("keep-editing")
    await page.fill("value", "typed")
    await page.click("compare")
    await until_diff(page, "diff", "theirs", "typed")
    assert "untouched" not in await page.text("mine-head")

    await page.click("keep-editing")
    await page.fill("value", "")
    send(node, "DELETE", "/kv/logo")
    page.expect_errors("status of 404")
    await page.click("compare")
    await until_diff(page, "diff", "", size)
    await keys.click("overwrite", "Created")
    assert node.get("logo") == value


@pytest.mark.parametrize("key", ["new", "edited"])
@pytest_twisted.ensureDeferred
async def test_a_held_lock_cannot_be_overwritten(browser, node, key):
    send(node, "PUT", "/kv/edited", b"5")
    keys = await open_view(browser, node, "keys/edited")
    page = keys.page
    await keys.wait_for("value-view")
    await (keys.begin_new(key, "mine") if key == "new" else keys.begin_edit("mine"))
    send(node, "DELETE", f"/kv/{key}")
    send(node, "POST", f"/locks/{key}?ttl=1h", b"worker")
    page.expect_errors("status of 412")
    await keys.click("save", "Not saved")
    assert await page.evaluate(BUTTONS) == ["keep-editing", "use-theirs"]
    warning = await page.text("conflict-warning")
    assert "Only its holder" in warning and "lost" not in warning

    send(node, "DELETE", f"/kv/{key}")
    send(node, "PUT", f"/kv/{key}", b"theirs")
    await page.click("keep-editing")
    await keys.click("save", "Not saved")
    await keys.click("overwrite", "Saved")
    assert stored(node, key)["value"] == "mine"
