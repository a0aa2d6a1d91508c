"""Each key and each value in the tables of ``docs/settings-reference.md`` has the result that is shown there."""

import re
from dataclasses import dataclass, field, make_dataclass
from datetime import date, timedelta
from pathlib import Path
from typing import Any, Literal, Optional

import pytest

from tests.support import document
from tests.unit.client.settings.models import converted, read

PAGE = "docs/settings-reference.md"

TYPES = {"Any": Any, "Literal": Literal, "Optional": Optional, "Path": Path, "date": date, "timedelta": timedelta}
"""What the table of values uses besides Python's built-in names."""


def rows(heading: str) -> list[list[str]]:
    """Return the cells of the table that begins with this heading."""
    table = document.read(PAGE).split(f"\n{heading}\n")[1].partition("\n\n")[0]
    return [line.removeprefix("| ").split(" | ") for line in table.splitlines()[1:]]


def codes_in(cell: str) -> list[str]:
    return re.findall(r"`([^`]+)`", cell)


KEYS = [(key, place.strip("`")) for keys, place, *_ in rows("| key | sets | rule |") for key in codes_in(keys)]

VALUES = [
    (annotation.strip("`"), value, result.strip("`"))
    for annotation, values, result, *_ in rows("| type | value | result | rule |")
    for value in ([""] if values == "empty" else codes_in(values))
]


@pytest.fixture(scope="module")
def shop() -> type:
    (classes,) = (block.text for block in document.blocks(PAGE) if block.mark == "names")
    names = {"dataclass": dataclass, "field": field}
    exec(classes, names)
    return names["Shop"]


@pytest.mark.parametrize(("key", "place"), KEYS)
def test_a_key_sets_the_field_in_the_table(shop: type, key: str, place: str) -> None:
    settings = converted(shop, {key: "7"}, may_be_empty=("a/",)).settings
    if place == "nothing":
        assert settings == shop()
    else:
        assert eval(place, {}, vars(settings)) == 7


@pytest.mark.parametrize(("annotation", "value", "result"), VALUES)
def test_a_value_has_the_result_in_the_table(annotation: str, value: str, result: str) -> None:
    model = make_dataclass("Model", [("setting", eval(annotation, dict(TYPES)))])
    if result == "invalid":
        assert converted(model, {"setting": value}).faults
    else:
        # Compare the texts, because 1 equals True and 1.0.
        assert repr(read(model, {"setting": value}).setting) == repr(eval(result, dict(TYPES)))


def test_a_dict_from_a_folder_is_sorted_by_name(shop: type) -> None:
    assert list(read(shop, {"limits": {"uploads": 1, "mails": 2}}).limits) == ["mails", "uploads"]
