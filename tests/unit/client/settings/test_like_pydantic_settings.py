"""Random classes get from the keys what pydantic-settings gives them from a ``.env`` file."""

import os
from pathlib import Path

import pytest
from pydantic import ValidationError
from pydantic_settings import SettingsError

from minicloud.client.settings.binding.faults import explain
from tests.support import document
from tests.unit.client.settings.models import converted
from tests.unit.client.settings.random_classes import Case, Rule

pytestmark = pytest.mark.filterwarnings("ignore::pydantic.PydanticDeprecatedSince20")

REFUSED = "refused"
CASES_IN_BATCH = 100


@pytest.fixture
def env_file(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    monkeypatch.setattr(os, "environ", {})  # A BaseSettings reads the environment, too.
    return tmp_path / ".env"


def by_library(case: Case, env_file: Path) -> object:
    env_file.write_text("".join(f"{name}='{text}'\n" for name, text in case.variables.items()), encoding="utf-8")
    # The library finds a name that contains the delimiter only if it splits no further.
    options = {"_env_nested_max_split": 1} if Rule.DELIMITER_IN_NAME in case.rules else {}
    try:
        values = dict(case.model(**options))
    except (ValidationError, SettingsError, TypeError):
        return REFUSED
    finally:
        env_file.unlink()  # From here on, only the keys can provide a value.
    for path, value in case.corrections.items():
        if len(path) == 1:
            values[path[0]] = value
        else:
            setattr(values[path[0]], path[1], value)
    return values


def compare(seed: int, env_file: Path) -> Case:
    case = Case(seed, env_file)
    expected = by_library(case, env_file)
    conversion = converted(case.model, case.keys, may_be_empty=("a/",))
    found = REFUSED if conversion.faults else dict(conversion.settings)
    story = f"seed {seed}: {case.keys} for {case.model.model_config}. {explain(conversion.faults)}"
    assert found == expected, story
    assert repr(found) == repr(expected), story  # 1 equals True and 1.0.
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
