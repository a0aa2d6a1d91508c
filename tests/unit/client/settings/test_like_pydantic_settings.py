"""Random classes get from the keys what pydantic-settings gives them from a ``.env`` file."""

import os
import re
from functools import reduce
from pathlib import Path

import pytest
from pydantic import BaseModel, ValidationError
from pydantic_settings import BaseSettings, SettingsError

from minicloud.client.settings.binding.faults import explain
from tests.support import document
from tests.unit.client.settings.models import conversions
from tests.unit.client.settings.random_classes import GENERATED, UNRELATED_FIELD, Case, Rule

pytestmark = pytest.mark.filterwarnings("ignore::pydantic.PydanticDeprecatedSince20")

CASES_IN_BATCH = 100


@pytest.fixture
def env_file(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    monkeypatch.setattr(os, "environ", {})  # A BaseSettings reads the environment, too.
    return tmp_path / ".env"


def by_library(case: Case, env_file: Path) -> BaseSettings | None:
    """Return what pydantic-settings reads from the file, or None if it refuses."""
    env_file.write_text("".join(f"{name}='{text}'\n" for name, text in case.variables.items()), encoding="utf-8")
    # The library finds a name that contains the delimiter only if it splits no further.
    options = {"_env_nested_max_split": 1} if Rule.DELIMITER_IN_NAME in case.rules else {}
    try:
        settings = case.model(**options)
    except (ValidationError, SettingsError, TypeError):
        return None
    finally:
        env_file.unlink()  # From here on, only the keys can provide a value.
    for (*outer, name), value in case.corrections.items():
        setattr(reduce(getattr, outer, settings), name, value)
    settings.model_fields_set.update(case.also_given)
    return settings


def described(value: object) -> object:
    """Return all values of a model as text, because 1 equals True. Hide its random keys."""
    if isinstance(value, BaseModel):
        return type(value), {name: described(part) for name, part in value}
    return re.sub(GENERATED + r"\w+", GENERATED, repr(value))


def given_fields(model: BaseModel) -> dict[str, object]:
    """Return ``model_fields_set`` of a model, and that of each model in it."""
    inner = {name: given_fields(part) for name, part in model if isinstance(part, BaseModel)}
    return {"": model.model_fields_set, **inner}


def compare(seed: int, env_file: Path) -> Case:
    case = Case(seed, env_file)
    expected = by_library(case, env_file)
    first, second = conversions(case.model, case.keys, case.keys | {UNRELATED_FIELD: "1"})
    story = f"seed {seed}: {case.keys} for {case.model.model_config}. {explain(first.faults)}"
    assert bool(first.faults) == bool(second.faults) == (expected is None), story
    if expected is None:
        return case
    # The second conversion has run by now, and must not have changed the first result.
    assert described(first.settings) == described(expected), story
    assert dict(second.settings) == dict(first.settings) | {UNRELATED_FIELD: 1}, story
    assert given_fields(first.settings) == given_fields(expected), story
    setattr(expected, UNRELATED_FIELD, 1)
    assert given_fields(second.settings) == given_fields(expected), story
    return case


@pytest.mark.parametrize("seed", range(6))
def test_a_random_class_gets_what_its_library_reads(seed: int, env_file: Path) -> None:
    compare(seed, env_file)


@pytest.mark.thorough
@pytest.mark.sampled("batch", keep=2)
@pytest.mark.parametrize("batch", range(1, 11))
def test_many_random_classes_get_what_their_library_reads(batch: int, env_file: Path) -> None:
    seeds = range(batch * CASES_IN_BATCH, (batch + 1) * CASES_IN_BATCH)
    rules = set().union(*(compare(seed, env_file).rules for seed in seeds))
    assert len(rules) > len(Rule) / 2


@pytest.mark.parametrize("rule", Rule)
def test_the_reference_states_each_difference_that_is_allowed(rule: Rule) -> None:
    assert rule.value in document.read("docs/settings-reference.md")
