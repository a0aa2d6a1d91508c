"""``cloudctl`` and the dashboard find the secrets in the table of examples that they share.

The dashboard's ``secrets.js`` has only pure functions, so Node.js runs it without a browser.
"""

import json
import random
import re
import shutil
import subprocess
from typing import Any

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from minicloud.cli.display import secret_patterns
from minicloud.cli.display.secret_patterns import is_secret_key, secrets_in
from tests.support.processes import START_LIMIT_S, TOP
from tests.support.secret_examples import PLAIN_KEYS, SECRET_KEYS, VALUES, MarkedValue

FOR_NODE_18 = "Array.prototype.toSorted ??= function (compare) { return [...this].sort(compare); };"
"""Browsers have this method, but Debian 12's Node.js does not."""


def evaluate(expression: str) -> Any:
    """Return the value of a JavaScript expression that uses the functions of ``secrets.js``."""
    if shutil.which("node") is None:
        pytest.skip("Node.js is not installed")
    rules = (TOP / "static/values/secrets.js").read_text(encoding="utf-8")
    done = subprocess.run(
        ["node", "--input-type=module"],
        input=f"{FOR_NODE_18}\n{rules}\nconsole.log(JSON.stringify({expression}));",
        capture_output=True,
        encoding="utf-8",
        timeout=START_LIMIT_S,
        check=False,
    )
    assert done.returncode == 0, done.stderr
    return json.loads(done.stdout)


def test_names_that_suggest_a_secret() -> None:
    assert list(filter(is_secret_key, SECRET_KEYS + PLAIN_KEYS)) == SECRET_KEYS


@pytest.mark.parametrize("example", VALUES, ids=lambda example: example.text)
def test_secret_parts_of_a_value(example: MarkedValue) -> None:
    assert example.marked_at(secrets_in(example.key, example.text)) == example.value


@pytest.mark.thorough
def test_names_that_suggest_a_secret_in_the_dashboard() -> None:
    keys = json.dumps(SECRET_KEYS + PLAIN_KEYS)
    assert evaluate(f"{keys}.filter(isSecretKey)") == SECRET_KEYS


@pytest.mark.thorough
def test_secret_parts_of_values_in_the_dashboard() -> None:
    stored = json.dumps([[example.key, example.text] for example in VALUES])
    found = evaluate(f"{stored}.map(([key, text]) => secretsIn(key, text))")
    for example, parts in zip(VALUES, found, strict=True):
        assert example.marked_at([(part["start"], part["end"]) for part in parts]) == example.value


def mixtures_of_the_examples(count: int) -> list[str]:
    chance = random.Random(1)
    examples = [re.findall(r"\w+|\W", example.text) for example in VALUES if example.text]

    def excerpt() -> str:
        words = chance.choice(examples)
        start = chance.randrange(len(words))
        return "".join(words[start : start + chance.randint(1, 12)])

    return ["".join(excerpt() for _ in range(5)) for _ in range(count)]


def test_the_shortcuts_for_long_texts_hide_no_secret(monkeypatch: pytest.MonkeyPatch) -> None:
    texts = [example.text for example in VALUES] + mixtures_of_the_examples(1000)
    found = []
    for long_text in (0, 10**9):
        monkeypatch.setattr(secret_patterns, "_LONG_TEXT", long_text)
        found.append({text: secrets_in("setting", text) for text in texts})
    assert found[0] == found[1]


@pytest.mark.thorough
@pytest.mark.parametrize("shape", [each for each in secret_patterns._SECRETS_BY_SHAPE if each.clues])
def test_each_match_of_a_shape_has_one_of_its_clues(shape) -> None:
    @settings(max_examples=30)
    @given(st.from_regex(shape.pattern, fullmatch=True))
    def check(text: str) -> None:
        assert any(re.search(clue, text, re.ASCII) for clue in shape.clues)

    check()


def test_a_long_text_without_a_suspicious_name_is_not_read_field_by_field(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(secret_patterns, "_FIELD", None)
    assert secrets_in("setting", json.dumps([{"id": number, "host": "db"} for number in range(100)])) == []


@pytest.mark.thorough
def test_both_agree_on_mixtures_of_the_examples() -> None:
    texts = mixtures_of_the_examples(3000)
    found = evaluate(f"{json.dumps(texts)}.map((text) => secretsIn('setting', text))")
    for text, parts in zip(texts, found, strict=True):
        assert [span._asdict() for span in secrets_in("setting", text)] == parts, text


@pytest.mark.thorough
@pytest.mark.parametrize(
    "piece", ["a", " ", ",pwd=", ";pwd={", '"pwd":[', r":\/\/a:", "-----BEGIN PRIVATE KEY-----", "eyJ-", "key=value="]
)
def test_a_megabyte_of_unfinished_secrets_does_not_hang(piece: str) -> None:
    text = piece * (2**20 // len(piece)) + "\npassword=hunter2"
    assert secrets_in("setting", text)[-1].end == len(text)
    assert evaluate(f"secretsIn('setting', {json.dumps(text)}).at(-1).end") == len(text)
