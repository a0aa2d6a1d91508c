"""Which parts of a value count as secret. The test calls the page's own functions."""

import json

import pytest_twisted

from tests.dashboard.support.browser import Browser
from tests.dashboard.support.fake_nodes import FakeNodes
from tests.support.secret_examples import PLAIN_KEYS, SECRET_KEYS, VALUES


@pytest_twisted.ensureDeferred
async def test_secrets_within_values(browser: Browser, nodes: FakeNodes) -> None:
    page = await browser.open(nodes.url())
    await page.evaluate(
        "import('/static/values/secrets.js').then((module) => { window.secretsIn = module.secretsIn; })"
    )
    for example in VALUES:
        parts = await page.evaluate(f"secretsIn({json.dumps(example.key)}, {json.dumps(example.text)})")
        assert example.marked_at([(part["start"], part["end"]) for part in parts]) == example.value


@pytest_twisted.ensureDeferred
async def test_names_that_suggest_a_secret(browser: Browser, nodes: FakeNodes) -> None:
    page = await browser.open(nodes.url())
    keys = json.dumps(SECRET_KEYS + PLAIN_KEYS)
    found = await page.evaluate(
        f"import('/static/values/secrets.js').then((rules) => {keys}.filter(rules.isSecretKey))"
    )
    assert found == SECRET_KEYS
