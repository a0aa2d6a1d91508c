"""Which keys belong to a model, beyond the usual names, and the hints for those that do not."""

from enum import Enum
from typing import Any, Literal
from unittest.mock import Mock

import pytest
from pydantic import AliasChoices, AliasPath, BaseModel, Field
from pydantic_settings import BaseSettings

from minicloud.client.settings.binding.model_types import type_of_model
from minicloud.client.settings.binding.names import expiring_hints
from minicloud.client.settings.binding.nesting import nested_fields
from tests.unit.client.settings.models import LIBRARIES, converted, define, read, refusal


class Db(BaseModel):
    host: str = "localhost"
    password: str = ""


class Mail(BaseSettings, env_prefix="SMTPX_"):
    host: str = "localhost"


class Disk(BaseModel):
    kind: Literal["disk"]
    max_size: int = 0


class Memory(BaseModel):
    kind: Literal["memory"]


# The options of a BaseSettings


def test_the_delimiter_enters_models_unions_and_dicts() -> None:
    class Shop(BaseSettings, env_prefix="SHOP_", env_nested_delimiter="_"):
        db: Db | None = None
        store: Disk | Memory
        shards: dict[str, Db]

    keys = {"SHOP_DB_HOST": "a", "SHOP_STORE_KIND": "disk", "SHOP_STORE_MAX_SIZE": 2, "SHOP_SHARDS_eu_HOST": "b"}
    expected = {"db": Db(host="a"), "store": Disk(kind="disk", max_size=2), "shards": {"eu": Db(host="b")}}
    assert dict(read(Shop, keys)) == expected


@pytest.mark.parametrize(("max_split", "expected"), [(None, {"a": {"b": 1}}), (1, {"a.b": 1})])
def test_the_delimiter_splits_at_most_as_often_as_declared(max_split: int | None, expected: dict) -> None:
    class Shop(BaseSettings, env_nested_delimiter=".", env_nested_max_split=max_split):
        extras: dict[str, Any]

    assert read(Shop, {"extras.a.b": 1}).extras == expected


def test_a_delimiter_may_begin_with_two_underscores() -> None:
    class Shop(BaseSettings, env_nested_delimiter="___"):
        rates: dict[str, int]

    assert read(Shop, {"RATES___EUR": 1}).rates == {"EUR": 1}


def test_a_variable_adds_to_an_object_in_json() -> None:
    class Shop(BaseSettings, env_prefix="SHOP_", env_nested_delimiter="_"):
        db: Db

    assert read(Shop, {"SHOP_DB": '{"host": "a"}', "SHOP_DB_PASSWORD": "p"}).db == Db(host="a", password="p")


def test_one_variable_sets_each_field_that_declares_it() -> None:
    class Shop(BaseSettings):
        smtpx_host: str = ""
        mail: Mail = Field(default_factory=Mail)
        main_url: str = ""
        read_url: str = Field("", validation_alias=AliasChoices("READ_URL", "MAIN_URL"))

    found = read(Shop, {"SMTPX_HOST": "m", "MAIN_URL": "a"})
    assert (found.smtpx_host, found.mail.host, found.main_url, found.read_url) == ("m", "m", "a", "a")
    found = read(Shop, {"MAIN_URL": "a", "READ_URL": "b"})
    assert (found.main_url, found.read_url) == ("a", "b")


def test_a_case_sensitive_class_shares_no_name_in_another_case() -> None:
    class Shop(BaseSettings, case_sensitive=True):
        SHOP_PORT: int = 0
        shop_port: int = 0

    assert dict(read(Shop, {"SHOP_PORT": 1})) == {"SHOP_PORT": 1, "shop_port": 0}


def test_an_alias_path_reaches_into_json() -> None:
    class Shop(BaseSettings):
        user: str = Field("", validation_alias=AliasPath("shop_login", "user"))
        first: str = Field("", validation_alias=AliasChoices("shop_first", AliasPath("shop_hosts", 0)))

    assert dict(read(Shop, {"SHOP_LOGIN": '{"user": "u"}', "SHOP_HOSTS": ["a", "b"]})) == {"user": "u", "first": "a"}


def test_an_inner_variable_does_what_it_does_in_the_library() -> None:
    class Shop(BaseSettings):
        usual: Mail = Mail()
        fixed: Mail = Mail(host="fixed")
        optional: Mail | None = None

    found = read(Shop, {"SMTPX_HOST": "m"})
    assert (found.usual.host, found.fixed.host, found.optional) == ("m", "fixed", None)


def test_an_inner_class_without_a_prefix_takes_no_foreign_name() -> None:
    class Inner(BaseSettings):
        shop_port: int = 1

    shop = define("dataclass", "Shop", {"size": int, "db": Inner}, db=Inner())
    assert read(shop, {"SIZE": 1, "SHOP_PORT": 80}).db.shop_port == 1


def test_an_ignored_empty_value_sets_nothing_but_is_not_unknown() -> None:
    class Shop(BaseSettings, env_prefix="SHOP_", env_ignore_empty=True):
        secret: str
        proxy: str | None = "p"
        db: Db | None = None
        mail: Mail = Field(default_factory=Mail)

    empty = {"SHOP_SECRET": "", "SHOP_PROXY": "", "SHOP_DB__HOST": "", "SMTPX_HOST": ""}
    conversion = converted(Shop, {"secret": "s"}, empty)
    assert (conversion.faults, conversion.unknown_keys) == ((), set())
    assert conversion.settings.model_dump() == {"secret": "s", "proxy": "p", "db": None, "mail": {"host": ""}}
    assert refusal(Shop, empty).endswith("(missing)")
    assert read(Shop, {"secret": "s", "proxy": None}).proxy is None


def test_the_text_for_none_and_the_names_of_an_enum_count() -> None:
    class Side(Enum):
        left = "right"
        right = "left"

    class Shop(BaseSettings, env_prefix="SHOP_", env_parse_none_str="none", env_parse_enums=True):
        proxy: str | None
        same_site: str
        side: Side

    found = read(Shop, {"proxy": "none", "same_site": "none", "side": "left"})
    assert dict(found) == {"proxy": None, "same_site": "none", "side": Side.left}


class Prefixed(BaseSettings, env_prefix="PGX_"):
    secret: str
    size: int = 0
    port: int = 5432
    url: str = Field("", alias="PG_LINK")
    pgx_size: int = 0


@pytest.mark.parametrize(
    ("layers", "expected"),
    [
        ([{"PGX_SECRET": "s", "PORT": 80, "URL": "u"}], {}),
        ([{"PGX_SECRET": "s", "SECRET": "other"}], {}),
        ([{"PGX_SECRET": "s", "port": 80, "PG_LINK": "u"}], {"port": 80, "url": "u"}),
        ([{"SECRET": "s", "PORT": 80}], {"port": 80}),
        ([{"SECRET": "s", "PGX_SIZE": 1}], {"size": 1}),
        ([{"PGX_SECRET": "s"}, {"PORT": 80}], {"port": 80}),
        ([{"port": 1}, {"PGX_SECRET": "s", "PORT": 80}], {"port": 1}),
    ],
)
def test_a_name_without_env_prefix_is_foreign_beside_one_with_it(layers: list[dict], expected: dict) -> None:
    assert read(Prefixed, *layers).model_dump(exclude_defaults=True) == {"secret": "s", **expected}


# Flat names


@pytest.mark.parametrize("library", LIBRARIES)
def test_names_are_the_same_if_run_makes_one_variable_of_them(library: str) -> None:
    db = define(library, "Db", {"host": str, "password": str})
    shop = define(library, "Shop", {"db": db, "log_level": str})
    found = read(shop, {"db": {"host": "a", "password": "dev"}, "log/level": "info"}, {"DB_PASSWORD": "real"})
    assert (found.db.host, found.db.password, found.log_level) == ("a", "real", "info")


def test_in_base_settings_a_flat_name_only_overrides() -> None:
    class Shop(BaseSettings):
        shop_db: Db

    assert read(Shop, {"shop_db/host": "a", "SHOP_DB_PASSWORD": "p"}).shop_db.password == ""
    assert read(Shop, {"shop_db": '{"password": "dev"}'}, {"SHOP_DB_PASSWORD": "p"}).shop_db.password == "p"


def test_a_flat_name_is_the_weakest_match() -> None:
    class Shop(BaseModel):
        db: Db
        db_password: str = ""
        cache: Db | None = None
        limits: dict[str, int] = {}

    keys = {"db/host": "a", "DB_HOST": "b", "DB_PASSWORD": "p", "CACHE_PASSWORD": "p", "LIMITS_FILE": 1}
    conversion = converted(Shop, keys)
    assert conversion.settings == Shop(db=Db(host="a"), db_password="p")
    assert conversion.unknown_keys == {"a/DB_HOST", "a/CACHE_PASSWORD", "a/LIMITS_FILE"}
    assert read(Shop, keys, {"cache/host": "c"}).cache == Db(host="c", password="p")


def test_a_flat_name_does_not_switch_on_a_model_that_a_key_has_switched_off() -> None:
    class Shop(BaseModel):
        size: int
        db: Db | None = Db()

    assert read(Shop, {"db": None}, {"SIZE": 1, "DB_PASSWORD": "p"}).db is None


# Hints


class Site(BaseModel):
    port: int = 80
    require_login: bool = False
    db: Db = Db()
    shards: dict[str, Db] = {}


@pytest.mark.parametrize(
    ("key", "field"),
    [
        ("require_logon", "require_login"),
        ("prot", "port"),
        ("db/hots", "db.host"),
        ("DB_PASWORD", "db.password"),
        ("shards/eu/pasword", "shards.eu.password"),
    ],
)
def test_a_misspelt_key_gets_a_hint(key: str, field: str) -> None:
    assert converted(Site, {key: 1}).hints == (f"'a/{key}' does not set the similar field {field}",)


def test_a_hint_names_only_a_field_that_the_keys_prefix_and_later_ones_leave_unset() -> None:
    typo, right = {"require_logon": 1}, {"require_login": 1}
    assert converted(Site, typo | right).hints == converted(Site, typo, right).hints == ()
    assert converted(Site, {"COMPOSE_PROJECT_NAME": "shop"}).hints == ()
    assert len(converted(Site, right, typo).hints) == 1


def test_a_foreign_name_gets_a_hint() -> None:
    assert converted(Prefixed, {"PGX_SECRET": "s", "PORT": 1}).hints == (
        "'a/PORT' does not set the similar field port",
    )


def test_a_hint_shows_no_name_from_inside_json() -> None:
    hints = converted(Site, {"db": '{"passwort": "p"}'}).hints
    assert hints == ("a name in the JSON of 'a/db' does not set the similar field Db.password",)


def test_an_expiring_key_gets_a_hint_if_a_field_would_take_it() -> None:
    keys = ["a/port", "a/db/host", "b/DB_PASSWORD", "a/leader", "a/db/" + "x/" * 2000]
    hints = expiring_hints(type_of_model(Site), ["a/", "b/"], keys)
    assert hints == [f"{key!r} is ignored, because it expires" for key in sorted(keys[:3])]


@pytest.mark.parametrize("module", ["names", "variables"])
def test_the_fields_are_listed_only_once_for_many_expiring_keys(monkeypatch, module: str) -> None:
    listing = Mock(wraps=nested_fields)
    monkeypatch.setattr(f"minicloud.client.settings.binding.{module}.nested_fields", listing)
    model = type_of_model(Site)
    for number in range(3):
        assert expiring_hints(model, ["a/"], [f"a/sessions/{number}"]) == []
    assert listing.call_count == 1


def test_many_misspelt_names_find_their_fields_in_a_large_model() -> None:
    names = [f"{area}_{what}" for area in ("mail", "queue", "search", "billing") for what in ("host", "timeout")]
    names = [f"{region}_{name}" for region in ("asia", "europe", "america", "africa", "oceania") for name in names]
    model = define("dataclass", "Shop", dict.fromkeys(names, int), **dict.fromkeys(names, 0))
    misspelt = {name[: index % len(name)] + "x" + name[index % len(name) :]: name for index, name in enumerate(names)}
    hints = converted(model, dict.fromkeys(misspelt, 1)).hints
    assert set(hints) == {f"'a/{key}' does not set the similar field {name}" for key, name in misspelt.items()}
