"""What a "before" validator of pydantic gets."""

from dataclasses import dataclass
from datetime import UTC, date, datetime, time, timedelta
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


def with_stripping(base: type, annotation: Any) -> type:
    strip = BeforeValidator(lambda raw: raw.strip() if isinstance(raw, str) else raw)
    return create_model("Shop", __base__=base, shop_x=(Annotated[annotation, strip], ...))


Naive = Annotated[datetime, pydantic.AfterValidator(lambda moment: moment.replace(tzinfo=None))]


@pytest.mark.parametrize("base", [BaseModel, BaseSettings])
@pytest.mark.parametrize(
    ("annotation", "text"),
    [
        (datetime, "20270104"),
        (datetime | None, " 20270104"),
        (pydantic.AwareDatetime, "20270104"),
        (Naive, "20270104"),
        (list[datetime], '["2027-01-03", 20270104]'),
        (set[datetime], '["2027-01-03", "20270104"]'),
    ],
)
def test_digits_that_pydantic_takes_for_seconds_are_no_date(base, annotation, text):
    assert refusal(with_stripping(base, annotation), {"shop_x": text}) == (
        "'a/shop_x': pydantic takes digits alone for seconds, so use separators, as in 2027-01-04 (ambiguous)"
    )


@pytest.mark.parametrize("text", ["10", "1030"])
def test_digits_that_pydantic_takes_for_seconds_are_no_time(text):
    assert "as in 10:30" in refusal(with_stripping(BaseModel, time), {"shop_x": text})


@pytest.mark.parametrize(
    ("annotation", "text", "expected"),
    [
        (date, "20270104", date(2027, 1, 4)),
        (datetime, "2027-01-04", datetime(2027, 1, 4)),
        (datetime, "1701011200", datetime.fromtimestamp(1701011200, UTC)),
        (datetime, "1701011201000", datetime.fromtimestamp(1701011201, UTC)),
        (datetime, "20279999", datetime.fromtimestamp(20279999, UTC)),
        (time, "3600", time(1, tzinfo=UTC)),
        (int | datetime, "20270104", 20270104),
    ],
)
def test_digits_with_only_one_reading_stay_valid(annotation, text, expected):
    assert read(with_stripping(BaseModel, annotation), {"shop_x": text}).shop_x == expected


def test_a_validator_may_read_the_digits_itself():
    compact = BeforeValidator(lambda raw: datetime.strptime(str(raw), "%Y%d%m"))
    assert read(create_model("Shop", x=(Annotated[datetime, compact], ...)), {"x": "20270104"}).x.month == 4
