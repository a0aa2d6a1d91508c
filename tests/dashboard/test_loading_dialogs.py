"""A dialog that is still loading does not open after the browser's Back. One real node serves all tests."""

import pytest
import pytest_twisted

from tests.dashboard.support.folder_page import FolderPage
from tests.dashboard.support.held_responses import Requests
from tests.dashboard.support.pairs_page import apply, open_keys, values_in
from tests.dashboard.support.real_node import labelled, send

pytestmark = pytest.mark.takes_turns

IS_OPEN = "document.querySelector('dialog[open]') !== null"


async def navigate(page, direction):
    await page.evaluate(f"window.hasMoved = false; onpopstate = () => (hasMoved = true); history.{direction}()")
    await page.until("hasMoved")
    await page.evaluate("new Promise(requestAnimationFrame)")


async def open_folder(browser, node):
    apply(node, "shop/", {"pool": "1"})
    apply(node, "shop/", {"pool": "2"})
    table = FolderPage(await open_keys(browser, node))
    await table.follow_link("shop/")
    return table


# Each of these returns the button that opens a dialog, and a part of a request that the dialog waits for.


async def deleting_a_folder(table, node):
    return "document.getElementById('delete-folder')", "count=true"


async def reviewing(table, node):
    await table.page.click("folder-edit")
    await table.change("pool", "3")
    return "document.getElementById('folder-review')", "dry_run"


async def undoing(table, node):
    await table.page.click("folder-changes")
    return "document.querySelector('#recent-log .undo')", "dry_run"


async def going_back(table, node):
    await table.page.click("folder-changes")
    return "document.querySelectorAll('#recent-log .go-back')[1]", "limit=1000"


async def ending_a_lease(table, node):
    lease = send(node, "POST", "/leases?ttl=1h")["id"]
    await table.page.click("to-locks")
    return labelled(f"End: lease {lease}"), f"leases/{lease}"


@pytest.mark.parametrize("job", [deleting_a_folder, reviewing, undoing, going_back, ending_a_lease])
@pytest_twisted.ensureDeferred
async def test_it_stays_closed_and_opens_at_the_next_attempt(browser, node, job):
    table = await open_folder(browser, node)
    page = table.page
    button, awaited = await job(table, node)
    await page.until(button)
    requests = await Requests.intercept(table.keys)
    await requests.hold(f"path.includes('{awaited}')")
    await page.click_on(button)
    await page.until("requests.held.length > 0")
    await navigate(page, "back")
    await requests.release()
    assert not await page.evaluate(IS_OPEN)

    await navigate(page, "forward")
    await requests.until_finished()  # A list that loads again replaces its buttons.
    await page.click_on(button)
    await page.until(IS_OPEN)
    await table.keys.answer("no")
    assert values_in(node, "shop/") == {"pool": "2"}


@pytest_twisted.ensureDeferred
async def test_a_folder_that_has_grown_is_neither_asked_about_again_nor_deleted(browser, node):
    table = await open_folder(browser, node)
    await table.page.click("delete-folder")
    await table.page.until(IS_OPEN)
    send(node, "PUT", "/kv/shop/new", b"1")
    requests = await Requests.intercept(table.keys)
    await requests.hold("path.includes('count=true')")
    await table.keys.answer("yes")
    await table.page.until("requests.held.length > 0")
    await navigate(table.page, "back")
    await requests.release()
    await table.page.until_text("folder-message", "Nothing is deleted")
    assert not await table.page.evaluate(IS_OPEN)
    assert values_in(node, "shop/") == {"pool": "2", "new": "1"}
