"""Any text gives a result or BadInput. The examples are seeded, so each run has the same ones."""

from contextlib import suppress
from io import BytesIO
from random import Random

import pytest

from minicloud.parsing import entries, env_text, json_text, properties_text, secret_lines, toml_text, yaml_text
from minicloud.parsing.text import BadInput, TextFile
from minicloud.parsing.value_counts import yaml_setting_lengths
from tests.support.generated_texts import EXTREME_TEXTS, any_text, check_for_all

READERS = [
    lambda text: entries.from_line(text.encode()),
    lambda text: list(json_text.items(json_text.relax(text))),
    lambda text: [secret_lines.first_of(each) for each in secret_lines.secrets_in(text, "auth_token")],
    lambda text: yaml_text.reject_dropped_values(text, yaml_text.parse(text)[1]),
    lambda text: list(yaml_setting_lengths(text, 1, "")),
    env_text.in_any_dialect,
    properties_text.documents,
    toml_text.parse,
]


def give_to_all_readers(content: bytes) -> None:
    for read in READERS:
        with suppress(BadInput):
            read(TextFile(BytesIO(content)).text())


def saved_text(random: Random) -> bytes:
    content = any_text(random).encode(random.choice(["utf-8", "utf-8-sig", "utf-16", "utf-16-be", "utf-32"]))
    damage = random.randbytes(random.choice((0, 0, 0, 3)))
    return content + damage


@pytest.mark.medium
def test_any_text_gives_a_result_or_our_error(thorough: bool) -> None:
    check_for_all(saved_text, give_to_all_readers, thorough)


@pytest.mark.thorough
@pytest.mark.parametrize("name", EXTREME_TEXTS)
def test_an_extreme_text_gives_a_result_or_our_error(name: str) -> None:
    give_to_all_readers(EXTREME_TEXTS[name].encode())
