"""The dashboard's main jobs work in a team's surroundings. Each test ends with a look at the keys."""

from collections.abc import Iterator

import pytest
import pytest_twisted
from twisted.internet.defer import ensureDeferred

from minicloud.client import LockLost
from tests.dashboard.support.browser import Browser
from tests.dashboard.support.cluster_page import LIVE
from tests.dashboard.support.keys_page import FOLLOWING, KeysPage
from tests.dashboard.support.real_node import labelled, until_diff
from tests.dashboard.support.services_page import FAILED, ServicesPage, record, record_key
from tests.surroundings.places import SURROUNDINGS, Place, two_clusters_by_options

pytestmark = [pytest.mark.thorough, pytest.mark.sampled("place"), pytest.mark.xdist_group("dashboard")]

IN_A_BROWSER = [each for each in SURROUNDINGS if each is not two_clusters_by_options]
"""A browser has no command line, so both kinds of two clusters are the same to it."""


@pytest.fixture(scope="module", params=IN_A_BROWSER)
def place(request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Place]:
    with request.param(tmp_path_factory.mktemp("cluster")) as place:
        yield place


@pytest.fixture
def keys(running_browser: Browser, place: Place) -> Iterator[KeysPage]:
    """A tab in which the token was entered. The test fails if the page has any error."""

    async def open_with_token() -> KeysPage:
        keys = KeysPage(await running_browser.open(f"{place.dashboard}#cluster", height=760))
        await keys.enter_token(place.token)
        return keys

    yield pytest_twisted.blockon(ensureDeferred(open_with_token()))
    assert pytest_twisted.blockon(ensureDeferred(running_browser.close_pages())) == []


def stored(place: Place, prefix: str) -> dict[str, bytes]:
    return {item.key: item.value for item in place.admin.list(prefix)}


@pytest_twisted.ensureDeferred
async def test_the_cluster_is_shown_live(keys: KeysPage) -> None:
    await keys.page.until(LIVE)
    await keys.page.until("document.querySelectorAll('.node').length === 3")
    await keys.page.until_text("fact-leader", "node")


@pytest_twisted.ensureDeferred
async def test_keys_are_created_followed_edited_and_deleted(keys: KeysPage, place: Place) -> None:
    await keys.page.click("to-keys")
    await keys.page.until(FOLLOWING)
    await keys.create("shop/db/host", "db1")
    place.admin.put("shop/db/port", "5432")
    await keys.search("shop/db/")
    await keys.page.until_text("tree", "5432")
    await keys.select("shop/db/host")
    await keys.edit("db2")
    assert stored(place, "shop/") == {"shop/db/host": b"db2", "shop/db/port": b"5432"}
    await keys.select("shop/db/port")
    await keys.delete()
    assert stored(place, "shop/") == {"shop/db/host": b"db2"}


@pytest_twisted.ensureDeferred
async def test_an_earlier_version_is_put_back(keys: KeysPage, place: Place) -> None:
    place.admin.put("web/db", "one")
    place.admin.put("web/db", "two")
    await keys.select("web/db")
    await keys.page.click("to-history")
    await until_diff(keys.page, "version-diff", "one", "two")
    await keys.page.click_on("document.getElementById('versions').children[1]")
    await keys.page.click("put-back")
    await keys.answer("yes")
    await keys.message("Restored at revision")
    assert stored(place, "web/") == {"web/db": b"one"}


@pytest_twisted.ensureDeferred
async def test_a_change_is_found_and_undone(keys: KeysPage, place: Place) -> None:
    place.admin.apply("site/", {"host": "db1", "port": "5432"})
    wrong = place.admin.apply("site/", {"host": "db2", "pool": "10"}, exact=True)
    await keys.page.click("to-recent")
    await keys.page.fill("recent-prefix", "site/")
    await keys.page.press("Enter")
    await keys.page.until("document.querySelectorAll('#recent-log > li').length === 2")
    await keys.page.click_on(labelled(f"Undo: revision {wrong.revision}"))
    await keys.answer("yes")
    await keys.message("Changes to 3 keys undone", "recent-message")
    assert stored(place, "site/") == {"site/host": b"db1", "site/port": b"5432"}


@pytest_twisted.ensureDeferred
async def test_a_lock_is_released(keys: KeysPage, place: Place) -> None:
    with pytest.raises(LockLost), place.admin.lock("jobs/nightly", ttl="1h") as lock:
        await keys.page.click("to-locks")
        await keys.page.click_on(labelled("Release: jobs/nightly"))
        await keys.answer("yes")
        await keys.message("The lock was released", "locks-message")
        place.admin.put("jobs/done", "yes", fence=lock)
    assert stored(place, "jobs/") == {}


@pytest_twisted.ensureDeferred
async def test_a_failed_service_is_noticed_and_shown(keys: KeysPage, place: Place) -> None:
    place.admin.put(record_key("shop", "web1"), record(**FAILED), ttl="1h")
    await keys.page.until_text("services-alert", "shop")
    await keys.page.click("to-services")
    reason = "Still serves with earlier settings. The newest failed: the program ended with status 1"
    await ServicesPage(keys.page).until_rows(["web1", "failed", "12", "POOL", reason])
    assert list(stored(place, "rollout/")) == [record_key("shop", "web1")]
