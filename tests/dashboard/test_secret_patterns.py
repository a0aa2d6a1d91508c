"""Which parts of a value count as secret. The test calls the page's own functions."""

import json

import pytest
import pytest_twisted

from tests.dashboard.browser import Browser
from tests.dashboard.fake_nodes import FakeNodes

VALUES = [
    "postgres://ann:«hunter2»@db:5432/shop",
    "redis://:«hunter2»@cache",
    "amqp://ann@example.org:«p@ss/w:o#rd»@queue/shop",
    "http://a:«one»@first,http://b:«two»@second",
    "https://«ghp_0123456789abcdefghij»@git.example.org/shop",
    "ann:«hunter2»@tcp(db:3306)/shop",
    "jdbc:oracle:thin:ann/«hunter2»@db:1521:shop",
    "jdbc:postgresql://db/shop?user=ann&password=«hunter2»&ssl=true",
    "Server=db;User Id=ann;Password=«two words»;Encrypt=true",
    "Driver=x;PWD=«{a;b}}c}»;UID=ann",
    'Server=db; Password = "«a;""b»";Port=1',
    "AccountName=shop;AccountKey=«YWJj==»;Port=1",
    "host=db password='«it\\'s me»' user=ann",
    "host=db password=«hunter2» user=ann",
    "HOST=db\nexport DB_PASSWORD=«a;b c»\nPORT=1",
    "db:\n  password: «hunter2»\n  port: 1",
    "secret: «|\n  one\n  two»\nport: 1",
    '{"password": "«a\\"b»", "pin": «1234», "token": null, "port": 1}',
    '{"url":"mysql:\\/\\/ann:«hunter2»@db","mail":"ann@example.org"}',
    '{"db": "Server=db;Password=«hunter2»", "port": 1}',
    '{"db": "Server=db;Password=«\\"a;b\\"»;Port=1"}',
    '{"secrets": «{"a": {"b": "}"}, "c": [1]}», "port": 1}',
    "-----BEGIN EC PRIVATE KEY-----\n«YWJj\nZGVm»\n-----END EC PRIVATE KEY-----\n",
    "ann/«hunter2»@db:1521/shop",
    "https://maps.example.org/?key=«hunter2»&zoom=1",
    "<user>ann</user><dbPassword>«hunter2»</dbPassword>",
    "--db-password «hunter2» --port 1",
    "Bearer «abc.def-ghi»",
    "«ghp_0123456789abcdefghij»",
    "--header «glpat-0123456789-abcdefghi» --port 1",
    "ghp_short",
    # One secret lies inside another, or two overlap. The mask must cover both.
    "password=«postgres://ann:hunter2@db/shop and more»",
    '{"token": "«Bearer abcdefghij, and the rest»", "port": 1}',
    "--password «ann:hunter2@db» --port 1",
    "--no-password --port 1",
    "actions/checkout@v4",
    "postgres://ann@db:5432/shop",
    "https://example.org:8443/users?mail=ann@example.org",
    "token-service:8080",
    "mailto:ann@example.org",
    "nginx:1.27@sha256:abcd",
    "the check failed for shop/token: status 500",
]
"""What must be masked stands between « and »."""


@pytest.mark.quick
@pytest_twisted.ensureDeferred
async def test_secrets_within_values(browser: Browser, nodes: FakeNodes) -> None:
    page = await browser.open(nodes.url())
    await page.evaluate(
        "import('/static/values/secrets.js').then((module) => { window.secretsIn = module.secretsIn; })"
    )
    for expected in VALUES:
        text = expected.replace("«", "").replace("»", "")
        for part in reversed(await page.evaluate(f"secretsIn('setting', {json.dumps(text)})")):
            start, end = part["start"], part["end"]
            text = f"{text[:start]}«{text[start:end]}»{text[end:]}"
        assert text == expected
