"""A refusal leads to its cause, and contains no value."""

from enum import Enum
from pathlib import Path
from typing import Annotated, Literal

import attrs
import pytest
from pydantic import BaseModel, BeforeValidator, Field, create_model, field_validator, model_validator
from pydantic_settings import BaseSettings

from tests.unit.client.settings.models import define, refusal


class Color(Enum):
    RED = "red"
    BLUE = "blue"


class Limits(BaseModel):
    low: int = 0
    high: int = 9

    @model_validator(mode="before")
    @classmethod
    def refuse_legacy(cls, given):
        if given.get("low") == -1:
            raise ValueError(given)
        return given

    @model_validator(mode="after")
    def check_order(self):
        if self.low > self.high:
            raise ValueError(self.low)
        return self

    @model_validator(mode="after")
    def check_width(self, info):
        assert self.high - self.low < 100
        return self


@pytest.mark.parametrize(
    ("name", "value", "function"),
    [("low", -1, "refuse_legacy"), ("low", 10, "check_order"), ("high", 500, "check_width")],
)
def test_a_failed_check_of_a_whole_model_names_its_function(name: str, value: int, function: str) -> None:
    ending = f"{name}': a check of this Limits has failed in {function} "
    assert ending in refusal(Limits, {name: value})
    assert ending in refusal(create_model("Shop", limits=(Limits, ...)), {f"limits/{name}": value})


def test_a_model_is_not_blamed_for_the_check_of_an_enclosing_field() -> None:
    class Shop(BaseModel):
        limits: Limits

        @field_validator("limits")
        @classmethod
        def refuse(cls, limits):
            raise ValueError

    assert refusal(Shop, {"limits/low": 1}) == "'a/limits/low': a check of this Limits has failed (value_error)"


def test_a_validator_of_attrs_that_compares_fields_is_named() -> None:
    @attrs.define
    class Shop:
        low: int = 0
        high: int = attrs.field(default=9)

        @high.validator
        def above_low(self, attribute, high):
            assert high > self.low

    assert refusal(Shop, {"low": 10}) == "'a/low': a check of this Shop has failed in above_low (refused)"


@pytest.mark.parametrize(
    ("annotation", "expected"),
    [
        (Color, "Color, one of 'red', 'blue'"),
        (Literal["on", 2], "one of 'on', 2"),
        (int | Literal["auto"], "int | one of 'auto'"),
        (Annotated[Literal["ON", "OFF"], BeforeValidator(lambda text: text.upper())], "one of 'ON', 'OFF'"),
    ],
)
def test_a_literal_or_an_enum_lists_its_choices(annotation: object, expected: str) -> None:
    shop = define("pydantic", "Shop", {"mode": annotation})
    assert refusal(shop, {"mode": "hunter2"}) == f"'a/mode': expected {expected} (invalid)"


def test_a_foreign_name_in_the_own_env_file_is_not_blamed_on_a_key(tmp_path: Path) -> None:
    class Db(BaseSettings, env_file=tmp_path / ".env"):
        shop_size: int = 0

    class Shop(BaseModel):
        shop_size: int
        db: Db = Field(default_factory=Db)

    (tmp_path / ".env").write_text("COMPOSE_PROFILES=hunter2\n")
    expected = "Db forbids the name 'compose_profiles' in its own .env file. Remove it there, or set extra='ignore'"
    for model in (Db, Shop):
        assert refusal(model, {"shop_size": 1}) == expected + " (extra_forbidden)"


def test_a_bad_variable_is_not_blamed_on_a_key(monkeypatch: pytest.MonkeyPatch) -> None:
    class Shop(BaseSettings, env_prefix="SHOP_"):
        size: int
        port: int = 0
        tags: list[str] = []

    monkeypatch.setenv("SHOP_PORT", "hunter2")
    assert refusal(Shop, {"size": 1}).startswith("'a/port': no key sets Shop.port, and its default or its variable")
    monkeypatch.setenv("SHOP_TAGS", "hunter2")
    assert refusal(Shop, {"size": 1}).startswith("Shop cannot read one of its own sources")


def test_a_missing_field_of_an_inner_base_settings_is_named() -> None:
    class Db(BaseSettings, env_prefix="PGX_"):
        host: str

    class Shop(BaseModel):
        host: str
        db: Db = Field(default_factory=Db)

    assert refusal(Shop, {"host": "a"}) == "'a/db/host': expected str for Db.host, which has no default (missing)"
