"""What a "before" validator of pydantic gets."""

from dataclasses import dataclass
from datetime import date, timedelta
from pathlib import Path
from typing import Annotated, Any, Literal

import pydantic
import pytest
from pydantic import BaseModel, BeforeValidator, Field, SecretStr, create_model, field_validator, model_validator
from pydantic_settings import BaseSettings

from tests.unit.client.settings.models import read, refusal


def in_minutes(raw):
    return timedelta(minutes=int(raw)) if str(raw).isdigit() else raw


def in_octal(raw):
    return int(raw, 8) if isinstance(raw, str) else raw


def unchanged(raw):
    return raw


Minutes = Annotated[timedelta, BeforeValidator(in_minutes)]
Octal = Annotated[int, BeforeValidator(in_octal)]
AtLeastOne = Annotated[int, BeforeValidator(lambda count: max(count, 1))]
HALF_HOUR = timedelta(minutes=30)


def seen_by_validator(base: type, annotation: Any, value: object) -> list[object]:
    seen = []

    def record(raw):
        seen.append(raw)
        return raw

    read(
        create_model("Shop", __base__=base, shop_x=(Annotated[annotation, BeforeValidator(record)], ...)),
        {"shop_x": value},
    )
    return seen


@pytest.mark.parametrize(
    ("annotation", "value", "in_settings", "elsewhere"),
    [
        (int, "644", "644", 644),
        (float, "1.10", "1.10", "1.10"),
        (bool, "off", "off", False),
        (bool | int, "false", "false", False),
        (str, "123", "123", "123"),
        (str, "[1]", "[1]", "[1]"),
        (bytes, "123", "123", "123"),
        (SecretStr, "123", "123", "123"),
        (Path, "", "", ""),
        (int | None, "", None, None),
        (set[int], '["1", 2]', ["1", 2], ["1", 2]),
        (dict[str, Any], '{"a": false}', {"a": False}, {"a": False}),
        (bool | str, "false", False, False),
        (Any, "1", 1, 1),
    ],
)
def test_a_validator_gets_what_the_models_loader_reads(annotation, value, in_settings, elsewhere) -> None:
    assert repr(seen_by_validator(BaseSettings, annotation, value)) == repr([in_settings])
    assert repr(seen_by_validator(BaseModel, annotation, value)) == repr([elsewhere])


@pytest.mark.filterwarnings("ignore::pydantic.PydanticDeprecatedSince20")
def test_each_kind_of_validator_counts() -> None:
    class Base(BaseModel):
        older: timedelta
        inherited: timedelta
        read_older = pydantic.validator("older", pre=True)(lambda cls, raw: in_minutes(raw))
        read_inherited = field_validator("inherited", mode="before")(in_minutes)

    class Shop(Base):
        plain: Annotated[timedelta, pydantic.PlainValidator(in_minutes)]
        wrapped: Annotated[timedelta, pydantic.WrapValidator(lambda raw, handler: handler(in_minutes(raw)))]
        member: Minutes | Literal["never"]

    @pydantic.dataclasses.dataclass
    class Checked:
        session: timedelta
        read_session = field_validator("session", mode="before")(in_minutes)

    @dataclass
    class Plain:
        sessions: list[Minutes]

    assert set(dict(read(Shop, dict.fromkeys(Shop.model_fields, 30))).values()) == {HALF_HOUR}
    assert read(Checked, {"session": 30}).session == HALF_HOUR
    assert read(Plain, {"sessions": [30]}).sessions == [HALF_HOUR]


def test_only_the_field_that_pydantic_cannot_read_is_converted() -> None:
    class Timeouts(BaseModel):
        idle: Minutes
        connect: Minutes

    shop = create_model("Shop", timeouts=(Timeouts, ...))
    found = read(shop, {"timeouts": '{"idle": 30, "connect": "1m30s"}'}).timeouts
    assert (found.idle, found.connect) == (HALF_HOUR, timedelta(seconds=90))


def test_a_type_error_converts_only_the_field_of_that_validator() -> None:
    class Shop(BaseSettings, env_prefix="SHOP_"):
        session: Minutes
        workers: AtLeastOne
        mode: Octal
        threads: AtLeastOne

    keys = {"session": 30, "workers": 0, "mode": 644, "threads": 2}
    assert dict(read(Shop, keys)) == {"session": HALF_HOUR, "workers": 1, "mode": 0o644, "threads": 2}
    assert refusal(Shop, keys | {"mode": 999}) == "'a/mode': a check of this int has failed (value_error)"


def test_a_failed_constraint_is_final() -> None:
    class Shop(BaseModel):
        session: Minutes = Field(le=timedelta(minutes=10))

    assert refusal(Shop, {"session": 30}).endswith("(less_than_equal)")


def test_a_value_that_nobody_can_read_gets_the_usual_message() -> None:
    shop = create_model("Shop", size=(Annotated[int, BeforeValidator(unchanged)], ...))
    assert refusal(shop, {"size": "1O"}) == "'a/size': expected int (invalid)"
    assert refusal(shop, {"size": ""}) == "'a/size': expected int, not an empty value (empty)"


def test_a_strict_model_gets_converted_values() -> None:
    class Shop(BaseSettings, strict=True, env_prefix="SHOP_"):
        size: int
        tags: set[str]
        tidy = field_validator("*", mode="before")(unchanged)

    assert dict(read(Shop, {"size": 1, "tags": ["a"]})) == {"size": 1, "tags": {"a"}}


def test_a_class_that_checks_no_types_gets_converted_values_despite_an_outer_validator() -> None:
    @dataclass
    class Pool:
        size: int

    class Shop(BaseSettings, env_prefix="SHOP_"):
        pool: Pool
        tidy = field_validator("*", mode="before")(unchanged)

    assert read(Shop, {"pool/size": 1}).pool == Pool(1)


def test_a_validator_of_the_whole_model_never_takes_a_misspelt_flag_for_true() -> None:
    class Shop(BaseSettings, env_prefix="SHOP_"):
        debug: bool
        require_login: bool = True

        @model_validator(mode="before")
        @classmethod
        def relax(cls, given):
            return given | {"require_login": not given["debug"]}

    assert dict(read(Shop, {"debug": "false"})) == {"debug": False, "require_login": True}
    assert "expected bool" in refusal(Shop, {"debug": "n"})  # pydantic alone would read False.


def test_a_date_without_dashes_is_converted_if_pydantic_cannot_read_it() -> None:
    class Shop(BaseModel):
        opens: Annotated[date, BeforeValidator(unchanged)]

    assert read(Shop, {"opens": "20240102"}).opens == date(2024, 1, 2)


def test_a_validator_of_a_whole_base_settings_runs_once() -> None:
    class Shop(BaseSettings, env_prefix="SHOP_"):
        wait: int

        @model_validator(mode="after")
        def in_seconds(self):
            self.wait *= 60
            return self

    assert read(Shop, {"wait": 2}).wait == 120
