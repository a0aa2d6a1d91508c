"""``cloudctl`` finds the secrets in the table of examples that it shares with the dashboard."""

import pytest

from minicloud.cli.display.secret_patterns import is_secret_key, secrets_in
from tests.support.secret_examples import PLAIN_KEYS, SECRET_KEYS, VALUES, MarkedValue


def test_names_that_suggest_a_secret() -> None:
    assert list(filter(is_secret_key, SECRET_KEYS + PLAIN_KEYS)) == SECRET_KEYS


@pytest.mark.parametrize("example", VALUES, ids=lambda example: example.text)
def test_secret_parts_of_a_value(example: MarkedValue) -> None:
    assert example.marked_at(secrets_in(example.key, example.text)) == example.value
