"""One short tour of the dashboard in Firefox and in WebKit, the engine of Safari.

It needs Selenium and both browsers, so only ``.ci/run browsers`` runs it. The file's name does not
begin with ``test_``, so pytest collects it only if it is named.
"""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path

import pytest
from selenium.webdriver import ActionChains, Keys

from tests.browsers.drivers import ENGINES, Window, start
from tests.dashboard.support.pairs_page import SHOP, STAGING, values_in, with_two_folders
from tests.dashboard.support.real_node import TOKEN, node_with_token
from tests.dashboard.support.services_page import FAILED, publish, record
from tests.support.cluster import Node
from tests.support.processes import set_frozen

COVER_THE_SWITCH = """
const {left, top, width, height} = document.getElementById("show-secrets").getBoundingClientRect();
const cover = Object.assign(document.createElement("button"), {id: "cover", onclick: () => cover.remove()});
cover.style.cssText = `position: fixed; z-index: 9; padding: 0; min-height: 0;
    left: ${left}px; top: ${top}px; width: ${width}px; height: ${height}px`;
document.body.append(cover);
window.presses = [];
addEventListener("mousedown", ({detail, target}) => presses.push([detail, target === cover]), {capture: true});
"""


@pytest.fixture
def node(tmp_path: Path) -> Iterator[Node]:
    with node_with_token(tmp_path, auth_reads=True) as started:
        yield with_two_folders(started)


@pytest.fixture(params=ENGINES)
def window(request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Window]:
    with start(request.param, tmp_path_factory.mktemp("home")) as driver:
        yield Window(driver)


def test_the_main_jobs_work(node: Node, window: Window) -> None:
    window.open(f"{node.url}/dashboard#cluster")
    window.find("#plot-requests .u-over")
    sign_in(window)
    promote_a_key(node, window)
    delete_a_folder_and_undo(node, window)
    edit_a_folder(node, window)
    follow_a_service_through_a_timeout(node, window)
    assert window.uncaught_errors() == []


def test_a_second_click_or_enter_does_no_harm(node: Node, window: Window) -> None:
    window.open(f"{node.url}/dashboard#cluster")
    sign_in(window)
    run = window.driver.execute_script

    # The first click removes a button, as closing a dialog does. The second lands on the switch behind it.
    run(COVER_THE_SWITCH)
    ActionChains(window.driver).double_click(window.find("#cover")).perform()
    assert run("return [presses, document.getElementById('show-secrets').checked]") == [[[1, True], [2, False]], False]

    ActionChains(window.driver).double_click(window.find("#keys-title")).perform()
    assert run("return String(getSelection())").strip() == "Keys"

    window.click("#new-key")
    window.fill("#key", "password")
    window.fill("#value", "hunter2")
    window.find("#save").send_keys(Keys.ENTER)
    window.until_text("#value-message", "Created")
    ActionChains(window.driver).send_keys(Keys.ENTER).perform()
    assert run("return document.getElementById('editor').hidden")
    assert window.uncaught_errors() == []


def sign_in(window: Window) -> None:
    window.click("#to-keys")
    window.until_text("#sign-in-title", "Sign in to see the keys")
    window.fill("#token", "wrong" + Keys.ENTER)
    window.until_text("#token-hint", "The node rejected this token")
    window.fill("#token", TOKEN + Keys.ENTER)
    window.until_text("#tree-count", "6 keys")


def promote_a_key(node: Node, window: Window) -> None:
    """Copy one of three differences."""
    window.click("#folder-show")
    window.click("#folder-compare")
    window.fill("#pair-source", "staging/")
    window.fill("#pair-target", "shop/")
    window.click("#pair-title")  # closes the suggestions
    window.click("#pair-preview")
    window.click(".change:nth-child(2) .tick")
    window.click(".pair-controls button:last-child")
    window.click("#pair-write")
    window.until_text("#pair-outcome", "Copied 1 key")
    window.find("#pair-undo")
    assert values_in(node, "shop/") == SHOP | {"host": STAGING["host"]}


def select_shop(window: Window) -> None:
    first_row = "#tree [data-row='0']"
    window.until_text(first_row, "shop/")  # After an undo, the row comes back later than the message.
    window.click(first_row)
    window.until_text("#folder-title", "shop/")


def delete_a_folder_and_undo(node: Node, window: Window) -> None:
    before = values_in(node, "shop/")
    select_shop(window)
    window.click("#delete-folder")
    window.click("#answer-yes")
    window.until_text("#folder-message", "Deleted 3 keys")
    assert values_in(node, "shop/") == {}
    window.until_text("#folder-count", "0 keys")
    window.click("#undo-folder")
    window.click("#answer-yes")
    window.until_text("#folder-message", "undone")
    window.until_text("#folder-count", "3 keys")  # The table follows within a second, and "Edit" freezes it.
    assert values_in(node, "shop/") == before


def edit_a_folder(node: Node, window: Window) -> None:
    """Save two values in one revision, and take it back."""
    before = values_in(node, "shop/")
    changes = {"host": "db-3", "pool": "20"}
    select_shop(window)
    window.click("#folder-edit")
    for name, value in changes.items():
        window.fill(f"#folder-rows textarea[aria-label='Value of {name}']", value)
    window.click("#folder-review")
    window.click("#answer-yes")
    window.until_text("#pair-outcome", "Saved 2 keys")
    assert values_in(node, "shop/") == before | changes
    window.click("#pair-undo")
    window.click("#answer-yes")
    window.until_text("#pair-outcome", "undone")
    assert values_in(node, "shop/") == before


def follow_a_service_through_a_timeout(node: Node, window: Window) -> None:
    publish(node, "shop", "a", record(), ttl_s=600)
    window.click("#to-services")
    window.until_text("#services-count", "1 of 1")
    usual_colour = window.style("#to-services", "color")
    set_frozen(node.running, True)
    try:
        window.until_text("#services-message", "did not respond in time")
    finally:
        set_frozen(node.running, False)
    node.wait_ready()
    publish(node, "shop", "a", record(**FAILED))
    window.until_text("#services-count", "0 of 1")
    assert window.style("#to-services", "color") != usual_colour
