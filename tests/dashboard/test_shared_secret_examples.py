"""The dashboard finds the secrets in the table of examples that it shares with ``cloudctl``."""

import json

import pytest_twisted

from tests.dashboard.browser import Browser
from tests.dashboard.fake_nodes import FakeNodes
from tests.support.secret_examples import PLAIN_KEYS, SECRET_KEYS, VALUES


@pytest_twisted.ensureDeferred
async def test_the_page_masks_the_same_as_the_terminal(browser: Browser, nodes: FakeNodes) -> None:
    page = await browser.open(nodes.url())
    await page.evaluate("import('/static/values/secrets.js').then((module) => { window.rules = module; })")

    keys = json.dumps(SECRET_KEYS + PLAIN_KEYS)
    assert await page.evaluate(f"{keys}.filter(rules.isSecretKey)") == SECRET_KEYS

    for example in VALUES:
        parts = await page.evaluate(f"rules.secretsIn({json.dumps(example.key)}, {json.dumps(example.text)})")
        assert example.marked_at([(part["start"], part["end"]) for part in parts]) == example.value
