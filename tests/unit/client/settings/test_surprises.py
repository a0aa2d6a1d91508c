"""Keys whose effect in a BaseSettings may surprise get a warning, which shows no value."""

from pathlib import Path
from typing import Any

import pytest
from pydantic import AliasChoices, BaseModel, Field, SecretStr
from pydantic_settings import BaseSettings

from tests.unit.client.settings.models import converted, read, refusal
from tests.unit.client.settings.program import Program


class Mail(BaseModel):
    host: str = "localhost"
    port: int = Field(25, alias="smtp_port")


class Shop(BaseSettings, env_nested_delimiter="__"):
    port: int = Field(5432, alias="POSTGRES_PORT")
    size: int | str = Field(1, validation_alias=AliasChoices("POOL_SIZE", "OLD_SIZE"))
    debug: bool = Field(False, alias="DEBUG")
    mail: Mail = Field(Mail(), alias="RELAY")


def bypass(key: str, field: str, alias: str) -> str:
    return f"{key!r} sets {field}, which pydantic-settings reads only as {alias}"


@pytest.mark.parametrize(
    ("key", "field", "alias"),
    [
        ("PORT", "Shop.port", "POSTGRES_PORT"),
        ("SIZE", "Shop.size", "POOL_SIZE"),
        ("MAIL__HOST", "Shop.mail", "RELAY"),
        ("RELAY__PORT", "Mail.port", "smtp_port"),
    ],
)
def test_a_name_in_capitals_that_bypasses_an_alias_gets_a_warning(key: str, field: str, alias: str) -> None:
    conversion = converted(Shop, {key: 8000})
    assert (conversion.faults, conversion.hints) == ((), (bypass(f"a/{key}", field, alias),))
    assert "8000" in repr(conversion.settings)


@pytest.mark.parametrize("key", ["port", "POSTGRES_PORT", "OLD_SIZE", "DEBUG", "RELAY__SMTP_PORT", "mail/port"])
def test_an_alias_and_a_name_from_yaml_get_none(key: str) -> None:
    assert converted(Shop, {key: 1}).hints == ()


def test_nor_does_a_name_that_the_class_reads_or_that_a_later_prefix_overrides() -> None:
    class ByName(Shop, populate_by_name=True):
        pass

    assert converted(ByName, {"PORT": 1}).hints == ()
    assert converted(Mail, {"PORT": 1}).hints == ()
    assert converted(Shop, {"PORT": 1}, {"POSTGRES_PORT": 2}).hints == ()


@pytest.mark.parametrize(
    ("name", "alias"),
    [
        ("PORT", "POSTGRES_PORT"),
        ("SIZE", "OLD_SIZE"),
        ("MAIL__HOST", "RELAY__HOST"),
        ("RELAY__PORT", "RELAY__SMTP_PORT"),
    ],
)
def test_the_alias_wins_over_such_a_name(name: str, alias: str) -> None:
    conversion = converted(Shop, {name: 1, alias: 2})
    assert (conversion.faults, conversion.hints, conversion.unknown_keys) == ((), (), {f"a/{name}"})
    assert conversion.settings == read(Shop, {alias: 2})


def test_other_duplicates_are_still_refused_and_different_parts_still_merge() -> None:
    assert "duplicate" in refusal(Shop, {"port": 1, "POSTGRES_PORT": 2})
    assert "duplicate" in refusal(Shop, {"port": 1, "PORT": 2})
    assert read(Shop, {"MAIL__HOST": "mx", "RELAY__SMTP_PORT": 587}).mail == Mail(host="mx", smtp_port=587)
    assert read(Shop, {"POSTGRES_PORT": 1}, {"PORT": 2}).port == 2


# A source before init_settings


class Disk(BaseModel):
    path: str


class VariablesFirst(BaseSettings, env_prefix="SHOP_", env_nested_delimiter="__"):
    password: SecretStr = SecretStr("")
    debug: bool = False
    ports: list[int] = []
    anything: Any = None
    rates: dict[str, int] = {}
    mail: Mail = Mail()
    outbox: Mail | Disk = Mail()

    @classmethod
    def settings_customise_sources(cls, settings_cls, init_settings, env_settings, dotenv_settings, **others):
        return env_settings, dotenv_settings, init_settings


def overridden(key: str, model: str = "VariablesFirst") -> str:
    return f"{key!r} is overridden by a source that {model} reads before init_settings"


@pytest.mark.parametrize(
    ("key", "value", "variable", "same", "different"),
    [
        ("PASSWORD", "hunter2", "PASSWORD", "hunter2", "hunter3"),
        ("debug", "on", "DEBUG", "True", "no"),
        ("ports", "[1, 2]", "PORTS", '["1",2]', "[1, 2, 3]"),
        ("ports", "[]", "PORTS", "[]", "[1]"),
        ("anything", '{"a": [1]}', "ANYTHING", '{"a": [1]}', '{"a": [2]}'),
        ("rates/gold", "1", "RATES", '{"gold": 1, "iron": 2}', '{"gold": 2}'),
        ("mail/port", "587", "MAIL__SMTP_PORT", "587", "25"),
        ("mail", '{"smtp_port": 587}', "MAIL__SMTP_PORT", "587", "25"),
        ("outbox/host", "mx", "OUTBOX", '{"host": "mx"}', '{"path": "/mail"}'),
    ],
)
def test_an_earlier_source_gets_a_warning_only_if_it_has_another_value(
    monkeypatch: pytest.MonkeyPatch, key: str, value: str, variable: str, same: str, different: str
) -> None:
    assert converted(VariablesFirst, {key: value}).hints == ()
    monkeypatch.setenv(f"SHOP_{variable}", same)
    assert converted(VariablesFirst, {key: value}).hints == ()
    monkeypatch.setenv(f"SHOP_{variable}", different)
    assert converted(VariablesFirst, {key: value}).hints == (overridden(f"a/{key}"),)


def test_only_the_first_source_with_a_part_counts(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> None:
    class WithFile(VariablesFirst, env_file=tmp_path / ".env"):
        pass

    (tmp_path / ".env").write_text("SHOP_MAIL__HOST=other\nSHOP_MAIL__SMTP_PORT=1\n", encoding="utf-8")
    monkeypatch.setenv("SHOP_MAIL__HOST", "mx")
    assert converted(WithFile, {"mail/host": "mx", "mail/port": 2}).hints == (overridden("a/mail/port", "WithFile"),)


def test_a_later_source_gets_no_warning(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("POSTGRES_PORT", "1")
    assert converted(Shop, {"POSTGRES_PORT": 2}).hints == ()


def test_both_warnings_are_in_the_log_and_the_record(program: Program, monkeypatch, caplog) -> None:
    class Both(VariablesFirst):
        port: int = Field(5432, alias="POSTGRES_PORT")

    monkeypatch.setenv("SHOP_PASSWORD", "development")
    program.write({"c/SHOP_PORT": 8000, "c/SHOP_PASSWORD": "production"})
    program.start("c/", model=Both, service="shop")
    program.write({"c/SHOP_DEBUG": "on"})
    warnings = [overridden("c/SHOP_PASSWORD", "Both"), bypass("c/SHOP_PORT", "Both.port", "POSTGRES_PORT")]
    assert caplog.messages == [f"{warning}." for warning in warnings]
    assert [(each["state"], each["warning"]) for each in program.records()] == [("current", "; ".join(warnings))]
