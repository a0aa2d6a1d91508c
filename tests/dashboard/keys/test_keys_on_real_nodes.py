"""The Keys view on three real nodes."""

from urllib.parse import quote

import pytest
import pytest_twisted

from tests.dashboard.support.browser import Browser
from tests.dashboard.support.held_responses import Requests
from tests.dashboard.support.injections import MARKER, TEXTS
from tests.dashboard.support.keys_page import KeysPage
from tests.dashboard.support.real_cluster import dashboard_url
from tests.support.cluster import Cluster


def get(cluster: Cluster, name: str, key: str) -> bytes | None:
    response = cluster.members[name].ask("GET", f"/kv/{quote(key, safe='')}")
    return response.body if response.status == 200 else None


def put(cluster: Cluster, key: str, value: bytes) -> None:
    assert cluster.members[cluster.leader()].ask("PUT", f"/kv/{quote(key, safe='')}", value).status == 200


@pytest_twisted.ensureDeferred
async def test_keys_are_created_changed_and_deleted_through_a_follower(browser: Browser, cluster: Cluster) -> None:
    leader = cluster.leader()
    follower, other = cluster.others(leader)
    put(cluster, "config/limits", b'{"connections":900}')
    keys = await KeysPage.open_at(browser, dashboard_url(cluster, follower, "keys").removesuffix("#keys"))
    keys.page.expect_errors("status of 412")
    await keys.tree_loaded()

    await keys.open_folder("config/")
    await keys.click_row("limits")
    await keys.wait_for("value-view")
    assert await keys.value() == '{\n  "connections": 900\n}'

    await keys.create("users/ann", "one\ntwo")
    assert get(cluster, other, "users/ann") == b"one\ntwo"
    await keys.search("users/")
    assert await keys.all_keys() == ["users/ann"]

    await keys.begin_edit("one\nmine")
    put(cluster, "users/ann", b"one\ntheirs")
    await keys.message("This key has changed. Your text is still here.")
    await keys.click("save", "Not saved")
    assert await keys.is_visible("conflict")
    assert get(cluster, other, "users/ann") == b"one\ntheirs"
    await keys.click("overwrite", "Saved at revision")
    assert get(cluster, leader, "users/ann") == b"one\nmine"

    put(cluster, "users/ann", b"again theirs")
    await keys.message("This key has changed. This is its new value.")
    assert await keys.value() == "again theirs"
    await keys.page.click("delete")
    put(cluster, "users/ann", b"not seen yet")
    await keys.answer("yes")
    await keys.message("Not deleted")
    assert await keys.value() == "not seen yet"
    await keys.delete()
    assert get(cluster, other, "users/ann") is None
    assert await keys.all_keys() == []


@pytest_twisted.ensureDeferred
async def test_hostile_keys_and_values_are_shown_as_text(browser: Browser, cluster: Cluster) -> None:
    leader = cluster.leader()
    for text in TEXTS:
        put(cluster, text, text.encode())
    keys = await KeysPage.open_at(browser, dashboard_url(cluster, leader, "keys").removesuffix("#keys"))
    await keys.tree_loaded()
    assert sorted(await keys.all_keys()) == sorted(TEXTS)
    for text in TEXTS[::7]:
        await keys.select(text)
        assert await keys.page.evaluate(f"window.{MARKER} === undefined")


@pytest_twisted.ensureDeferred
async def test_unsaved_text_can_be_saved_after_the_leader_died(browser: Browser, cluster: Cluster) -> None:
    leader = cluster.leader()
    survivor = cluster.others(leader)[0]
    keys = await KeysPage.open_at(browser, dashboard_url(cluster, survivor, "keys").removesuffix("#keys"))
    await keys.tree_loaded()
    await keys.begin_new("k", "typed before the leader died")
    cluster.kill(leader)
    assert cluster.leader() != leader
    await keys.click("save", "Created at revision")
    assert get(cluster, survivor, "k") == b"typed before the leader died"


@pytest.mark.parametrize("is_committed", [False, True], ids=["before the commit", "after the commit"])
@pytest_twisted.ensureDeferred
async def test_a_fail_over_during_a_save_ends_in_one_write_and_a_true_message(
    browser: Browser, cluster: Cluster, is_committed: bool
) -> None:
    leader = cluster.leader()
    survivor = cluster.others(leader)[0]
    put(cluster, "k", b"old")
    keys = await KeysPage.open_at(browser, dashboard_url(cluster, survivor, "keys").removesuffix("#keys"), "k")
    page = keys.page
    await keys.begin_edit("new")
    requests = await Requests.intercept(keys)
    if is_committed:
        await requests.hold("method === 'PUT'")
        await requests.replace("method === 'PUT' ? new Response('', {status: 502}) : null")
        await page.click("save")
        await requests.until_held()
    else:
        cluster.freeze(leader)
        await page.click("save")
        await page.until("requests.sent.some((one) => one.startsWith('PUT'))")
    cluster.kill(leader)
    assert cluster.leader() != leader
    await requests.release()
    await requests.replace("null")

    await page.until("document.getElementById('key-panel').ariaBusy === 'false'")
    message = await page.text("value-message")
    if not message.startswith("Saved at revision"):
        page.expect_errors("status of (412|5..)")
        assert await keys.editor_text() == "new"
        assert "may have taken effect" in message or get(cluster, survivor, "k") == b"old", message
        await page.click("save")
        await keys.wait_for("value-view")
        message = await page.text("value-message")
    item = cluster.members[survivor].json("/kv/k?format=json")
    assert (item["value"], item["version"]) == ("new", 2)
    assert message in [
        f"{start} at revision {item['revision']}." for start in ("Saved", "This value is already stored,")
    ]
