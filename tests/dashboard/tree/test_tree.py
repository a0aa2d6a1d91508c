"""The tree of keys: folders, searches, links and updates."""

import json
import shlex
from collections.abc import Callable

import pytest
import pytest_twisted
import treq
from twisted.internet.defer import fail

from minicloud.node.errors import NotLeader
from minicloud.web.routes import listing
from tests.dashboard.support.browser import Browser
from tests.dashboard.support.fake_nodes import FakeNodes
from tests.dashboard.support.keys_page import FOCUSED_ROW, ROWS, KeysPage

pytestmark = pytest.mark.takes_turns

COUNT = "document.getElementById('tree-count').textContent"

ODD_KEYS = [
    "/",
    "//",
    "///",
    "/x",
    "a",
    "a/",
    "a//",
    "a//b",
    "a/b",
    "a/b/",
    "a/b/c",
    "a0",
    "b/../c",
    "b/./c",
    "b/c",
    "ключ/й",
    "\ue000/x",
    "\uffff",
    "🔑/1",
    "🔑",
]


def store(nodes: FakeNodes, *keys: str) -> None:
    for number, key in enumerate(keys, start=4):
        nodes.put(key, b"v" * (number % 7))


@pytest_twisted.ensureDeferred
async def test_folders_show_their_number_of_keys_and_load_when_opened(browser: Browser, nodes: FakeNodes) -> None:
    store(nodes, "app", "users/ann", "users/bob", "users/ops/carl", "zoo/lion")
    keys = await KeysPage.open(browser, nodes)
    assert await keys.rows() == [["1", "app", "4 B"], ["1", "users/", "3 keys"], ["1", "zoo/", "1 key"]]
    assert await keys.page.evaluate(COUNT) == "5 keys"
    assert await keys.page.text("tree-age") == "Updated automatically"
    requests = len(keys.requests())
    await keys.open_folder("users/")
    assert len(keys.requests()) == requests + 2, "one listing for the tree, and one for the folder's table"
    await keys.open_folder("ops/")
    assert await keys.rows() == [
        ["1", "app", "4 B"],
        ["1", "users/", "3 keys"],
        ["2", "ann", "5 B"],
        ["2", "bob", "6 B"],
        ["2", "ops/", "1 key"],
        ["3", "carl", "0 B"],
        ["1", "zoo/", "1 key"],
    ]
    await keys.click_row("users/")
    assert await keys.names() == ["app", "users/", "zoo/"]


@pytest.mark.always
@pytest.mark.parametrize("opened", ["folders", "search"])
@pytest_twisted.ensureDeferred
async def test_every_key_can_be_reached(browser: Browser, nodes: FakeNodes, opened: str) -> None:
    store(nodes, *ODD_KEYS)
    keys = await KeysPage.open(browser, nodes)
    if opened == "search":
        for prefix in ("a", "a/", "a//", "/", "🔑", "\ue000"):
            await keys.search(prefix)
            assert await keys.all_keys() == sorted(key for key in ODD_KEYS if key.startswith(prefix))
        await keys.search("")
    assert sorted(await keys.all_keys()) == sorted(ODD_KEYS)
    await keys.click_row("🔑")
    await keys.page.until("document.getElementById('value-title').textContent === '🔑'")
    assert (
        await keys.page.evaluate("document.querySelector('#tree [aria-selected=true] .tree-name').textContent") == "🔑"
    )


@pytest_twisted.ensureDeferred
async def test_keys_and_folders_without_a_name_are_labelled(browser: Browser, nodes: FakeNodes) -> None:
    store(nodes, "a/", "a//b")
    keys = await KeysPage.open(browser, nodes)
    await keys.open_folder("a/")
    assert await keys.names() == ["a/", "(same name as the folder)", "(empty name)/"]
    await keys.click_row("(same name as the folder)")
    await keys.page.until("document.getElementById('value-title').textContent === 'a/'")
    labels = await keys.page.evaluate(f"{ROWS}.map((row) => row.getAttribute('aria-label'))")
    assert labels == ["a/, 2 keys, folder", "(same name as the folder), vvvv, 4 B", "(empty name)/, 1 key, folder"]


@pytest_twisted.ensureDeferred
async def test_the_keyboard_moves_through_the_tree(browser: Browser, nodes: FakeNodes) -> None:
    store(nodes, "a/1", "a/2", "b", "c/d/e", *[f"n{number:03}" for number in range(300)])
    keys = await KeysPage.open(browser, nodes)
    assert await keys.page.evaluate(f"{ROWS}.filter((row) => row.tabIndex === 0).length") == 1
    await keys.page.evaluate("document.querySelector('#tree [tabindex=\"0\"]').focus()")
    walked = []
    for key in (
        "ArrowRight",
        "ArrowRight",
        "ArrowDown",
        "ArrowLeft",
        "ArrowLeft",
        "ArrowDown",
        "Home",
        "PageDown",
        "End",
    ):
        await keys.page.press(key)
        await keys.tree_loaded()
        walked.append(await keys.page.evaluate(FOCUSED_ROW))
    assert walked[:7] == ["a/", "1", "2", "a/", "a/", "b", "a/"]
    assert walked[7].startswith("n0")
    assert walked[8] == "n299", "the last row of all pages"
    await keys.page.press("ArrowUp")
    await keys.page.press("Enter")
    await keys.page.until("document.getElementById('value-title').textContent === 'n298'")
    assert await keys.page.evaluate(FOCUSED_ROW) == "n298", "the focus stays in the tree"
    await keys.page.press("Home")
    assert await keys.page.evaluate(FOCUSED_ROW) == "a/"


@pytest_twisted.ensureDeferred
async def test_screen_readers_get_the_position_of_each_row(browser: Browser, nodes: FakeNodes) -> None:
    store(nodes, "a/1", "a/2", "b")
    keys = await KeysPage.open(browser, nodes)
    await keys.open_folder("a/")
    names = ["aria-level", "aria-posinset", "aria-setsize", "aria-expanded"]
    places = f"{ROWS}.map((row) => {names}.map((name) => row.getAttribute(name)))"
    assert await keys.page.evaluate(places) == [
        ["1", "1", "2", "true"],
        ["2", "1", "2", None],
        ["2", "2", "2", None],
        ["1", "2", "2", None],
    ]
    assert await keys.page.evaluate("document.getElementById('tree').getAttribute('role')") == "tree"


@pytest.mark.always
@pytest_twisted.ensureDeferred
async def test_a_search_by_prefix_shows_the_matches_and_their_number(browser: Browser, nodes: FakeNodes) -> None:
    store(nodes, "users/ann", "users/bob", "Users/x", "app", "use")
    keys = await KeysPage.open(browser, nodes)
    await keys.search("use")
    assert await keys.names() == ["use", "users/ann", "users/bob"]
    assert await keys.page.evaluate(COUNT) == "3 keys begin with this text"
    await keys.search("users/a")
    assert (await keys.page.evaluate(COUNT), await keys.names()) == ("1 key begins with this text", ["users/ann"])
    await keys.search("nobody")
    assert await keys.page.evaluate(COUNT) == "0 keys begin with this text"
    assert "No key begins with this text" in await keys.page.text("no-match")
    assert not await keys.page.evaluate("document.getElementById('no-match').hidden")
    await keys.search("")
    assert await keys.names() == ["Users/", "app", "use", "users/"]


@pytest_twisted.ensureDeferred
async def test_slash_starts_a_search_anywhere_in_the_keys(
    browser: Browser, nodes: FakeNodes, monkeypatch: pytest.MonkeyPatch
) -> None:
    store(nodes, *(f"n{number:02}" for number in range(30)), "users/ann", "joanna")
    monkeypatch.setattr(listing, "MAX_SEARCHED_KEYS", 7)
    keys = await KeysPage.open(browser, nodes)
    await keys.page.press("/")
    assert await keys.page.focused() == "search"
    await keys.page.type("ann")
    await keys.page.until(f"{COUNT} === '2 keys contain this text in the name. Searched all 32.'")
    assert await keys.names() == ["joanna", "users/ann"]
    await keys.page.type("/x")
    await keys.page.until(f"{COUNT} === '0 keys contain this text in the name. Searched all 32.'")
    assert (
        await keys.page.evaluate("document.getElementById('no-match-title').textContent")
        == "No name contains this text"
    )
    monkeypatch.setattr(listing, "MAX_SEARCHED_KEYS", 1)
    store(nodes, *(f"n{number:03}" for number in range(200)))
    await keys.page.fill("search", "user")
    await keys.page.until(f"{COUNT}.startsWith('0 keys contain this text in the name. Searched the first 100 of 2')")


@pytest.mark.always
@pytest_twisted.ensureDeferred
async def test_only_the_last_search_counts_and_not_every_letter_sends_a_request(
    browser: Browser, nodes: FakeNodes
) -> None:
    store(nodes, "a1", "ab1", "abc1")
    keys = await KeysPage.open(browser, nodes)
    await keys.page.evaluate(
        """(() => {
            const real = window.fetch;
            window.held = [];
            window.prefixes = [];
            window.fetch = async (path, options) => {
                const prefix = options?.headers?.["Minicloud-Prefix"];
                if (prefix) prefixes.push(prefix);
                const response = await real(path, options);
                if (prefix === "a") await new Promise((resolve) => { window.held.push(resolve); });
                return response;
            };
        })()"""
    )
    await keys.search_by_prefix()
    before = len(keys.requests())
    await keys.page.fill("search", "a")
    await keys.page.until("window.held.length === 2")
    # One script types all the letters, so that a slow machine cannot make a pause between them.
    await keys.page.evaluate(
        """(() => {
            const field = document.getElementById("search");
            for (const text of ["ab", "abc", "ab"]) {
                field.value = text;
                field.dispatchEvent(new Event("input", {bubbles: true}));
            }
            field.form.requestSubmit();
        })()"""
    )
    await keys.matches_loaded()
    await keys.page.evaluate("(held.forEach((go) => go()), new Promise((resolve) => setTimeout(resolve, 0)))")
    assert await keys.names() == ["ab1", "abc1"]
    assert await keys.page.evaluate("prefixes") == ["a", "a", "ab", "ab"]
    urls = [url for url in keys.requests()[before:] if "/kv?" in url]
    assert ["prefix=" in url for url in urls] == [False] * 4, "proxies would log the text"


@pytest_twisted.ensureDeferred
async def test_own_writes_appear_in_the_tree(browser: Browser, nodes: FakeNodes) -> None:
    store(nodes, "users/ann", "zoo")
    keys = await KeysPage.open(browser, nodes)
    await keys.open_folder("users/")
    for key in ("users/bob", "users/ops/carl", "new/", "abc", "🔑"):
        await keys.create(key, "12345")
    assert await keys.rows() == [
        ["1", "abc", "5 B"],
        ["1", "new/", "1 key"],
        ["1", "users/", "3 keys"],
        ["2", "ann", "4 B"],
        ["2", "bob", "5 B"],
        ["2", "ops/", "1 key"],
        ["1", "zoo", "5 B"],
        ["1", "🔑", "5 B"],
    ]
    await keys.page.until(f"{COUNT} === '7 keys'")
    await keys.select("users/ops/carl")  # This opens its folder.
    await keys.select("users/bob")
    await keys.edit("123456")
    assert ["2", "bob", "6 B"] in await keys.rows()
    await keys.delete()
    await keys.select("users/ops/carl")
    await keys.delete()
    assert await keys.names() == ["abc", "new/", "users/", "ann", "zoo", "🔑"]
    await keys.page.until(f"{COUNT} === '5 keys'")


@pytest_twisted.ensureDeferred
async def test_a_refresh_shows_the_writes_of_others_without_moving_the_rows(browser: Browser, nodes: FakeNodes) -> None:
    store(nodes, "f/1", *[f"k{number:03}" for number in range(600)])
    keys = await KeysPage.open(browser, nodes)
    await keys.open_folder("f/")
    for _page in range(3):
        await keys.page.evaluate("document.getElementById('tree').scrollTop = 9000")
        await keys.tree_loaded()
    seen = f"""(() => {{
        const top = document.getElementById("tree").getBoundingClientRect().top;
        return {ROWS}.map((row) => [row.children[1].textContent, Math.round(row.getBoundingClientRect().top - top)]);
    }})()"""
    before = dict(await keys.page.evaluate(seen))
    store(nodes, *[f"a{number:03}" for number in range(100)], "f/2", *[f"k{number:03}x" for number in range(280, 320)])
    await keys.page.click("refresh")
    await keys.page.until(f"{ROWS}.some((row) => row.children[1].textContent.endsWith('x'))")
    await keys.tree_loaded()
    await keys.tree_loaded()  # The browser scrolls to keep the rows in place, one frame later.
    after = dict(await keys.page.evaluate(seen))
    anchor = min((place, name) for name, place in before.items() if name in after and place > -30)[1]
    assert abs(after[anchor] - before[anchor]) <= 1
    found = await keys.all_keys()
    assert found == sorted(nodes.cluster.records)
    assert "f/2" in found


@pytest_twisted.ensureDeferred
async def test_the_tree_does_not_poll(browser: Browser, nodes: FakeNodes) -> None:
    store(nodes, "a")
    keys = await KeysPage.open(browser, nodes)
    requests = keys.requests()
    await keys.page.until("/up [2-9] s/.test(document.querySelector('.node-about')?.textContent)")
    assert keys.requests() == requests
    assert len(requests) == 2, "the first page and the number of keys"


@pytest_twisted.ensureDeferred
async def test_an_empty_store_offers_to_create_a_key(browser: Browser, nodes: FakeNodes) -> None:
    keys = await KeysPage.open(browser, nodes)
    text = await keys.page.text("no-keys")
    assert "No keys yet" in text
    await keys.page.click("create-first")
    await keys.page.fill("key", "greeting")
    await keys.page.fill("value", "hello")
    await keys.click("save", "Created")
    assert await keys.names() == ["greeting"]
    assert await keys.page.evaluate("document.getElementById('no-keys').hidden")
    await keys.delete()
    await keys.page.until("!document.getElementById('no-keys').hidden")


@pytest.mark.parametrize("node_id", ["node1", "node2"])
@pytest_twisted.ensureDeferred
async def test_the_suggested_command_creates_a_key_through_any_node(
    browser: Browser, nodes: FakeNodes, node_id: str
) -> None:
    keys = await KeysPage.open(browser, nodes, node_id)
    command = await keys.page.text("create-command")
    program, _x, method, url, _d, body = shlex.split(command)
    assert command == f'{program} -X {method} "{url}" -d {body}', "a shell may take an unquoted URL for a pattern"
    assert url.startswith(f"http://{nodes.address(node_id)}/kv/greeting")
    sent = {"Content-Type": "application/x-www-form-urlencoded"}
    response = await treq.request(
        method, url, headers=sent, data=body.encode(), allow_redirects=False, persistent=False
    )
    assert response.code == 200
    assert nodes.record("greeting").value == b"hello"


@pytest.mark.parametrize(
    ("agent", "program"),
    [("Mozilla/5.0 (Windows NT 10.0; Win64; x64)", "curl.exe"), ("Mozilla/5.0 (X11; Linux x86_64)", "curl")],
    ids=["Windows", "Linux"],
)
@pytest_twisted.ensureDeferred
async def test_the_suggested_command_fits_the_operating_system(
    browser: Browser, nodes: FakeNodes, agent: str, program: str
) -> None:
    """In Windows PowerShell, curl is another command, which takes none of these options."""
    keys = await KeysPage.open(browser, nodes)
    await keys.page.evaluate(f"Object.defineProperty(navigator, 'userAgent', {{value: {json.dumps(agent)}}})")
    await keys.page.click("refresh")
    await keys.page.until(f"document.getElementById('create-command').textContent.startsWith('{program} ')")


@pytest_twisted.ensureDeferred
async def test_links_lead_to_keys(browser: Browser, nodes: FakeNodes) -> None:
    store(nodes, "a/b c?#%", "plain")
    keys = await KeysPage.open(browser, nodes, key="a/b c?#%")
    await keys.page.until("document.getElementById('value-title').textContent === 'a/b c?#%'")
    await keys.click_row("plain")
    await keys.page.until("location.hash === '#keys/plain'")
    length = await keys.page.evaluate("history.length")
    await keys.select("a/b c?#%")
    await keys.page.evaluate("location.hash = '#keys'")
    await keys.page.until("location.hash === '#keys/a%2Fb%20c%3F%23%25'")
    await keys.page.evaluate("location.hash = '#keys/%zz'")
    await keys.message("This link is invalid")
    await keys.page.evaluate("location.hash = '#cluster'")
    await keys.page.until("document.getElementById('keys').hidden")
    await keys.page.evaluate("history.back()")
    await keys.page.until("!document.getElementById('keys').hidden")
    assert length <= 4, "selecting keys does not fill the history"


@pytest_twisted.ensureDeferred
async def test_a_linked_key_is_visible_in_the_tree(browser: Browser, nodes: FakeNodes) -> None:
    store(nodes, *[f"a{number:03}" for number in range(100)], "b/c/d", "b/c/e", "z")
    keys = await KeysPage.open(browser, nodes, key="b/c/e")
    selected = "document.querySelector('#tree [aria-selected=true]')"
    await keys.page.until(f"{selected} !== null")
    inside = "((row, box) => row.top >= box.top && row.bottom <= box.bottom)"
    tree = "document.getElementById('tree').getBoundingClientRect()"
    await keys.page.until(f"{inside}({selected}.getBoundingClientRect(), {tree})")
    assert [name for name in await keys.names() if not name.startswith("a")] == ["b/", "c/", "d", "e", "z"]


@pytest_twisted.ensureDeferred
async def test_a_narrow_screen_shows_either_the_tree_or_the_key(browser: Browser, nodes: FakeNodes) -> None:
    store(nodes, "users/ann", "zoo")
    keys = await KeysPage.open(browser, nodes, width=360, height=740)
    in_sight = "[...document.querySelectorAll('#keys-layout > .panel')].map((panel) => panel.offsetParent !== null)"
    assert await keys.page.evaluate(in_sight) == [True, False]
    await keys.click_row("zoo")
    await keys.wait_for("value-view")
    assert await keys.page.evaluate(in_sight) == [False, True]
    await keys.page.click("to-tree")
    assert await keys.page.evaluate(in_sight) == [True, False]
    await keys.page.until(f"location.hash === '#keys' && {FOCUSED_ROW} === 'zoo'")
    wide = "[...document.querySelectorAll('#keys *')].filter((one) => one.getBoundingClientRect().right > innerWidth).length"
    assert await keys.page.evaluate(wide) == 0


@pytest_twisted.ensureDeferred
async def test_rejected_reads_are_repeated_with_the_token(
    browser: Browser, make_nodes: Callable[..., FakeNodes]
) -> None:
    nodes = make_nodes(token="secret", auth_reads=True)
    store(nodes, "a/b", "k")
    keys = await KeysPage.open_at(browser, nodes.url(), "k")
    keys.page.expect_errors("status of 401")
    await keys.wait_for("sign-in")
    await keys.page.fill("token", "secret")
    await keys.page.press("Enter")
    await keys.page.until("!document.getElementById('value-view').hidden")
    assert await keys.names() == ["a/", "k"]
    assert await keys.page.evaluate(COUNT) == "2 keys"
    assert await keys.page.text("tree-message") == ""


@pytest_twisted.ensureDeferred
async def test_a_page_that_did_not_load_can_be_retried(browser: Browser, nodes: FakeNodes) -> None:
    store(nodes, "a/b")
    keys = await KeysPage.open(browser, nodes)
    keys.page.expect_errors("status of 503")
    node = nodes.cluster.nodes["node1"]
    node.read_barrier = lambda _timeout_s: fail(NotLeader(None))
    await keys.page.click_on("document.querySelector('#tree .folder')")
    await keys.message("No leader", "tree-message")
    await keys.page.until("document.querySelector('#tree .waiting').textContent === 'Not loaded'")
    del node.read_barrier
    await keys.page.click("tree-retry")
    await keys.page.until("document.getElementById('tree-retry').hidden")
    assert await keys.names() == ["a/", "b"]
