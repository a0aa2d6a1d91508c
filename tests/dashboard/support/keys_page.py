"""The Keys view, as a user clicks, types and reads in it."""

import json
from urllib.parse import quote

from attrs import frozen

from tests.dashboard.support.browser import Browser, Page
from tests.dashboard.support.fake_nodes import FakeNodes

EXACT = """(node) => [...node.childNodes].map((part) => part.nodeType === Node.TEXT_NODE ? part.data
    : {"␣": " ", "⇥": "\\t", "↵": "\\n", CR: "\\r"}[part.textContent]
    ?? String.fromCodePoint(parseInt(part.textContent.slice(2), 16))).join("")"""
"""The original text of an element that shows invisible characters by symbols or code points."""
ROWS = """[...document.querySelectorAll("#tree .tree-row[role=treeitem]")]
    .sort((one, other) => one.dataset.row - other.dataset.row)"""
FOCUSED_ROW = "document.activeElement.querySelector('.tree-name')?.textContent"
TREE_LOADED = (
    "document.getElementById('tree').getAttribute('aria-busy') === 'false' && !document.querySelector('.waiting')"
)
"""All visible rows are loaded."""
FOLLOWING = "document.getElementById('tree-age').textContent === 'Updated automatically'"
"""The page receives the changes of all keys."""


@frozen
class KeysPage:
    """A page with the Keys view."""

    page: Page

    @classmethod
    async def open(
        cls, browser: Browser, nodes: FakeNodes, node_id: str = "node1", key: str | None = None, **size: int
    ) -> "KeysPage":
        """Open the view, or a link to a key in it, and wait for the tree."""
        opened = await cls.open_at(browser, nodes.url(node_id), key, **size)
        await opened.tree_loaded()
        return opened

    @classmethod
    async def open_key(cls, browser: Browser, nodes: FakeNodes, key: str) -> "KeysPage":
        """Open a key, and wait for its value."""
        opened = await cls.open(browser, nodes, key=key)
        await opened.wait_for("value-view")
        return opened

    @classmethod
    async def open_at(cls, browser: Browser, dashboard: str, key: str | None = None, **size: int) -> "KeysPage":
        """Open the view of the dashboard at this URL, without waiting."""
        link = "#keys" if key is None else f"#keys/{quote(key, safe='')}"
        return cls(await browser.open(dashboard + link, **size))

    # The tree

    async def tree_loaded(self) -> None:
        await self.page.evaluate("new Promise(requestAnimationFrame)")  # The page updates the rows in the next frame.
        await self.page.until(TREE_LOADED)

    def requests(self) -> list[str]:
        """Return the URLs of the requests to /kv, without those that the header sends for the services."""
        return [url for url in self.page.requests.values() if "/kv" in url and "contains=%2Flock%2F" not in url]

    async def rows(self) -> list[list[str]]:
        """Return the level, name and note of each row in the document."""
        await self.tree_loaded()
        return await self.page.evaluate(
            f"""{ROWS}.map((row) => [row.getAttribute("aria-level"), row.children[1].textContent, row.lastChild.textContent])"""
        )

    async def names(self) -> list[str]:
        return [name for _level, name, _note in await self.rows()]

    async def all_keys(self) -> list[str]:
        """Open every folder, scroll through the whole tree, and return all keys in order."""
        return await self.page.evaluate(
            f"""(async () => {{
                const tree = document.getElementById("tree");
                const seen = new Map();
                const names = {{"(same name as the folder)": "", "(empty name)/": "/"}};
                tree.scrollTop = 0;
                for (;;) {{
                    do await new Promise(requestAnimationFrame); while (!({TREE_LOADED}));
                    const rows = {ROWS};
                    const closed = rows.find((row) => row.getAttribute("aria-expanded") === "false");
                    if (closed) {{ closed.click(); continue; }}
                    for (const row of rows) seen.set(Number(row.dataset.row), row.cloneNode(true));
                    if (tree.scrollTop + tree.clientHeight >= tree.scrollHeight - 1) break;
                    tree.scrollTop += tree.clientHeight / 2;
                }}
                const [path, keys] = [[], []];
                for (const [, row] of [...seen].sort((one, other) => one[0] - other[0])) {{
                    const name = row.children[1];
                    const label = name.classList.contains("unnamed") ? names[name.textContent] : ({EXACT})(name);
                    path.splice(Number(row.getAttribute("aria-level")) - 1, Infinity, label);
                    if (!row.hasAttribute("aria-expanded")) keys.push(path.join(""));
                }}
                return keys;
            }})()"""
        )

    async def click_row(self, name: str) -> None:
        await self.page.click_on(f"{ROWS}.find((row) => row.children[1].textContent === {json.dumps(name)})")

    async def press_on_row(self, name: str, key: str) -> None:
        """Focus a row, and press a key. Unlike a click, an arrow key leaves the panel as it is."""
        await self.page.evaluate(f"{ROWS}.find((row) => row.children[1].textContent === {json.dumps(name)}).focus()")
        await self.page.press(key)

    async def open_folder(self, name: str) -> None:
        await self.click_row(name)
        await self.tree_loaded()

    async def search(self, prefix: str) -> None:
        """Search for keys with this prefix, and wait for the number of matches."""
        await self.search_by_prefix()
        await self.submit_search(prefix)
        await self.matches_loaded()

    async def matches_loaded(self) -> None:
        await self.page.until(
            "/^[0-9,]+ keys?( begins? with|$)/.test(document.getElementById('tree-count').textContent)"
        )
        await self.tree_loaded()

    async def submit_search(self, text: str) -> None:
        """Search without the pause after typing, so that the page drops the last search's count at once."""
        await self.page.fill("search", text)
        await self.page.evaluate("document.getElementById('search-form').requestSubmit()")

    async def search_by_prefix(self) -> None:
        """Switch off "Anywhere in the key"."""
        if await self.page.evaluate("document.getElementById('anywhere').checked"):
            await self.page.click("anywhere")

    # One key

    async def select(self, key: str, part: str = "value-view") -> None:
        """Follow a link to a key, and wait for its value, or for another part of the panel."""
        title = {"value-view": "value-title", "no-value": "no-value-title"}[part]
        await self.page.evaluate(f"location.hash = {json.dumps('#keys/' + quote(key, safe=''))}")
        await self.page.until(
            f"!document.getElementById('{part}').hidden && "
            f"({EXACT})(document.getElementById('{title}')) === {json.dumps(key)} && "
            "document.getElementById('value-message').textContent !== 'Loading…'"
        )

    async def wait_for(self, part: str) -> None:
        """Wait until this part of the panel is visible."""
        await self.page.until(f"!document.getElementById('{part}').hidden")

    async def is_visible(self, part: str) -> bool:
        return not await self.page.evaluate(f"document.getElementById('{part}').hidden")

    async def click(self, button: str, expected: str, element: str = "value-message") -> str:
        """Click a button, wait for a message that begins like this, and return it."""
        await self.page.evaluate(f"document.getElementById('{element}').textContent = ''")
        await self.page.click(button)
        return await self.message(expected, element)

    async def message(self, expected: str, element: str = "value-message") -> str:
        """Wait for a message that begins like this, and return it."""
        await self.page.until(f"document.getElementById('{element}').textContent.startsWith({json.dumps(expected)})")
        return await self.page.text(element)

    async def create(self, key: str, value: str, expected: str = "Created at revision") -> str:
        await self.begin_new(key, value)
        return await self.click("save", expected)

    async def begin_new(self, key: str, value: str) -> None:
        await self.page.click("new-key")
        await self.page.fill("key", key)
        await self.page.fill("value", value)

    async def edit(self, value: str, expected: str = "Saved at revision") -> str:
        """Save another value for the selected key."""
        await self.begin_edit(value)
        return await self.click("save", expected)

    async def begin_edit(self, value: str) -> None:
        await self.page.click("edit")
        await self.page.fill("value", value)

    async def editor_text(self) -> str:
        return await self.page.evaluate("document.getElementById('value').value")

    async def delete(self, expected: str = "Deleted at revision", answer: str = "yes") -> str:
        """Click Delete for the selected key, and answer the question."""
        await self.page.click("delete")
        await self.page.evaluate("document.getElementById('value-message').textContent = ''")
        await self.answer(answer)
        return await self.message(expected)

    async def answer(self, answer: str) -> None:
        """Wait for a question, and answer "yes" or "no"."""
        await self.page.until("document.getElementById('question').open")
        await self.page.click(f"answer-{answer}")

    async def use_theirs(self) -> None:
        """Settle the editor's conflict by discarding the typed text."""
        await self.page.click("use-theirs")
        await self.page.evaluate("document.getElementById('value-message').textContent = ''")
        await self.answer("yes")
        await self.message("Your changes were discarded")

    async def exact_text(self, element: str) -> str:
        """Return the original text of an element that shows invisible characters by their code points."""
        return await self.page.evaluate(f"({EXACT})(document.getElementById('{element}'))")

    async def value(self) -> str:
        return await self.page.text("value-text")

    async def choose_expiry(self, choice: str, time: str = "") -> None:
        await self.page.evaluate(
            f"""(() => {{
                document.getElementById("expiry").value = {json.dumps(choice)};
                document.getElementById("expiry").dispatchEvent(new Event("change"));
            }})()"""
        )
        if choice == "after":
            await self.page.fill("ttl", time)

    async def enter_token(self, token: str) -> None:
        await self.page.evaluate("document.getElementById('token-box').open = true")
        await self.page.fill("token", token)
        await self.page.press("Enter")

    async def switch_token(self, token: str) -> None:
        """Enter a token that replaces a working one, and wait until the page has loaded again."""
        loaded = self.page.next_load()
        await self.enter_token(token)
        await loaded

    async def forget_token(self) -> None:
        """Press Forget, and wait until the page has loaded again."""
        await self.page.evaluate("document.getElementById('token-box').open = true")
        loaded = self.page.next_load()
        await self.page.evaluate("void setTimeout(() => document.getElementById('token-forget').click())")
        await loaded
