"""The order of the manual's search results, and the passages that they show.

The rules are tested on made-up sections. Most queries for the real manual come from the manual
itself, so rewording a page does not break them. A few are in a newcomer's words.
"""

import json
import re

import pytest
import pytest_twisted

from minicloud.http.turns import run_at_once
from minicloud.web.pages.docs import shipped_docs
from tests.dashboard.support.browser import Browser, Page
from tests.dashboard.support.fake_nodes import FakeNodes

pytestmark = pytest.mark.takes_turns

PREPARE = """Promise.all(["ranking", "query", "matches"].map((name) => import(`../static/docs-${name}.js`)))
    .then((modules) => void Object.assign(window, ...modules))"""


def section(heading, text="", *, page="Page", names=(), is_reference=False):
    return {
        "url": heading,
        "page": page,
        "heading": heading,
        "text": text,
        "names": names,
        "is_reference": is_reference,
    }


async def open_manual(browser: Browser, nodes: FakeNodes) -> Page:
    page = await browser.open(f"http://{nodes.address('node1')}/docs/README.md")
    await page.evaluate(PREPARE)
    return page


async def results(page: Page, sections: list[dict], queries: list[str], most: int = 20) -> dict[str, list[str]]:
    """Return the URLs that each query finds, best first."""
    await page.evaluate(f"void (window.index = buildIndex({json.dumps(sections)}))")
    urls = f"rank(index, parseQuery(typed, index.stems)).slice(0, {most}).map((section) => section.url)"
    return dict(await page.evaluate(f"{json.dumps(queries)}.map((typed) => [typed, {urls}])"))


# In each case, the best section comes last, so that the manual's order cannot put it first.
RULES = {
    "a heading beats a title, and a title beats a text": (
        "the fence",
        [section("C", "fence"), section("B", "other", page="Fence"), section("Fence", "other")],
    ),
    "stop words do not count": (
        "how do I renew it?",
        [section("How do I do it", "renew and other things"), section("Renew", "other")],
    ),
    "two words in a text beat one word in a heading": (
        "lease renew",
        [section("Renew", "other"), section("Both", "renew lease")],
    ),
    "a rare word beats a common one": (
        "key log",
        [section("C", "key and more"), section("B", "key"), section("A", "log")],
    ),
    "a short text beats a long one": ("the key", [section("B", "key and many other words"), section("A", "key")]),
    "a guide beats a reference page": ("the key", [section("B", "key", is_reference=True), section("A", "key")]),
    "a word beats a longer word": ("the port", [section("B", "portal"), section("A", "port x")]),
    "a flag beats its words, and a longer flag": (
        "--dry-run",
        [section("A dry run"), section("B", "--dry-run-all"), section("A", "use --dry-run", is_reference=True)],
    ),
    "a name's row in a table beats a mention": (
        "`data_dir`",
        [section("B", "data_dir data_dir"), section("A", "data_dir", names=["data_dir"], is_reference=True)],
    ),
    "a section that repeats a name beats a guide that mentions it": (
        "--grace",
        [section("B", "--grace"), section("A", "--grace is 5 s, and --grace 1m a minute", is_reference=True)],
    ),
    "a name in the same case beats one in another": (
        "auth_token",
        [
            section("B", "AUTH_TOKEN", names=["AUTH_TOKEN"]),
            section("A", "auth_token", names=["auth_token"], is_reference=True),
        ],
    ),
    "a class beats its methods": (
        "LockLost",
        [section("LockLost.key", "LockLost"), section("class LockLost", is_reference=True)],
    ),
    "a method beats a longer name": (
        "client.put()",
        [section("AsyncClient.put", "put client put"), section("Client.put", is_reference=True)],
    ),
    "a task in a heading beats the same words in passing": (
        "delete a key",
        [section("B", "if you delete a key, it is gone"), section("Delete keys", "other")],
    ),
    "a message beats its words": (
        '"the store is full"',
        [section("Full store"), section("A", "It says: The store is full.", is_reference=True)],
    ),
}
OTHERS = [section("Other", "nothing here") for _ in range(5)]


@pytest.mark.always
@pytest_twisted.ensureDeferred
async def test_each_rule_decides_the_order(browser: Browser, nodes: FakeNodes) -> None:
    page = await open_manual(browser, nodes)
    for rule, (query, sections) in RULES.items():
        found = await results(page, sections + OTHERS, [query])
        assert found[query] == [each["url"] for each in reversed(sections)], rule


@pytest_twisted.ensureDeferred
async def test_a_word_is_found_in_its_other_forms_and_while_it_is_typed(browser: Browser, nodes: FakeNodes) -> None:
    words = ["expire", "retry", "stop", "lock", "clock", "elect", "running", "http", "https", "certificate", "größe"]
    expected = {
        "expiring": ["expire"],
        "Retries": ["retry"],
        "stopped": ["stop"],
        "locks": ["lock"],
        "elections": ["elect"],
        "https": ["https"],
        "GRÖ": ["größe"],
        "how do I ex": ["expire"],
        "runni": ["running"],
        "cert unknown": ["certificate"],
        "ex unknown": [],
    }
    page = await open_manual(browser, nodes)
    assert await results(page, [section(word) for word in words], list(expected)) == expected


@pytest_twisted.ensureDeferred
async def test_odd_queries_find_what_they_can(browser: Browser, nodes: FakeNodes) -> None:
    sections = [section("Status", "See $? or a[0]."), section("How it is"), section("Lock")]
    expected = {
        "how is it": ["How it is"],
        "$?": ["Status"],
        "a[0": ["Status"],
        "\\": [],
        "(.*": [],
        '""': [],
        "constructor __proto__": [],
        "<em>lock</em>": ["Lock"],
        "lock " + " ".join(f"word{number}" for number in range(300)): ["Lock"],
    }
    page = await open_manual(browser, nodes)
    assert await results(page, sections, list(expected)) == expected


@pytest_twisted.ensureDeferred
async def test_the_passage_has_the_most_words_of_the_query_and_marks_them(browser: Browser, nodes: FakeNodes) -> None:
    text = f"A lease. {'Filler. ' * 40}It is renewing all leases. {'Filler. ' * 40}"
    page = await open_manual(browser, nodes)
    await page.evaluate("void (window.query = parseQuery('how is a lease renewed?', new Map()))")
    parts = await page.evaluate(f"splitAtMatches(passageOf({json.dumps(text)}, query), query)")
    assert parts[1::2] == ["renewing", "leases"]
    assert re.fullmatch(r"… Filler\..* It is renewing all leases\. .* …", "".join(parts))


def real_sections() -> list[dict]:
    index = shipped_docs().search_index
    run_at_once(index.steps)
    return json.loads(index.file.content)


NEWCOMERS_QUERIES = {
    "node won't start": "operations.md#when-a-node-wont-start",
    "how do I install it": "installing.md#how-to-install-minicloud",
    "my service does not pick up the new value": "questions.md#why-doesnt-my-service-pick-up-the-new-value",
    "config file": "config-files.md#config-files",
    "webhook": "questions.md#can-i-call-a-webhook-when-a-key-changes",
    "high availability": "concepts.md#high-availability",
    "pagination": "http.md#pagination",
    "revert": "history.md#undo-revert-or-roll-back-a-change",
    "rollback a change": "history.md#undo-revert-or-roll-back-a-change",
    "restore a deleted key": "history.md#restore-a-deleted-key",
    "who changed this": "history.md#who-changed-this-key",
    "audit trail": "audit.md#audit",
    "who has read a password": "audit.md#who-has-read-a-password-and-who-has-changed-it",
    "an employee left": "leaks.md#when-a-person-leaves",
    "second site": "backups.md#a-standby-in-a-second-site",
    "two of three nodes are dead": "operations.md#lose-a-majority",
    "lost the admin token": "questions.md#i-forgot-or-lost-the-admin-token-what-now",
    "forgot admin token": "questions.md#i-forgot-or-lost-the-admin-token-what-now",
    "encryption": "encryption.md#encryption",
    "compare with etcd": "questions.md#how-does-it-compare-with-etcd-consul-vault-and-doppler",
    "javascript": "questions.md#how-do-i-use-it-from-javascript-go-or-java",
    "go client": "questions.md#how-do-i-use-it-from-javascript-go-or-java",
    "temporary setting": "questions.md#how-do-i-override-a-setting-for-an-hour",
    "maximum key size": "questions.md#what-is-the-maximum-size-of-a-key-or-a-value",
    "change password": "passwords.md#change-or-rotate-a-password",
    "delete a key": "questions.md#how-do-i-set-a-value-list-keys-or-delete-a-key",
    "monorepo": "environments.md#several-services-and-environments",
    "connection refused": "operations.md#when-the-connection-is-refused",
    "how many nodes do I need": "questions.md#how-many-nodes-do-i-need",
    "read only user": "security.md#read-only-access",
    "token leaked": "leaks.md#after-a-leak",
}


@pytest.mark.always
@pytest_twisted.ensureDeferred
async def test_a_newcomers_words_find_their_section_first(browser: Browser, nodes: FakeNodes) -> None:
    page = await open_manual(browser, nodes)
    found = await results(page, real_sections(), list(NEWCOMERS_QUERIES), most=1)
    assert found == {query: [url] for query, url in NEWCOMERS_QUERIES.items()}


@pytest_twisted.ensureDeferred
async def test_each_heading_and_name_of_the_manual_finds_its_section_first(browser: Browser, nodes: FakeNodes) -> None:
    sections = real_sections()
    texts = {each["url"]: f"{each['heading']} {each['text']}".lower() for each in sections}
    headings = {each["url"]: each["heading"].lower() for each in sections}
    flags_and_names = set(re.findall(r"(?<![\w-])(?:--[a-z][a-z-]+|[a-z]+_[a-z_]+)\b", " ".join(texts.values())))
    assert len(flags_and_names) > 100
    page = await open_manual(browser, nodes)
    for heading, [first] in (await results(page, sections, sorted(headings.values()), most=1)).items():
        assert headings[first] == heading
    for name, [first] in (await results(page, sections, sorted(flags_and_names), most=1)).items():
        assert name in texts[first], first
