"""A key that sets one field of a default model changes only what the class computes from it."""

from dataclasses import dataclass, make_dataclass
from pathlib import Path
from typing import Annotated
from urllib.parse import quote

import attrs
import msgspec
import pytest
from pydantic import AfterValidator, BaseModel, model_validator
from pydantic_settings import BaseSettings

from tests.unit.client.settings.models import define, read, refusal


@dataclass
class DataclassDb:
    password: str = "a@b"
    port: int = 1

    def __post_init__(self) -> None:
        self.password = quote(self.password)


@attrs.frozen
class AttrsDb:
    password: str = attrs.field(default="a@b", converter=quote)
    port: int = 1


class StructDb(msgspec.Struct):
    password: str = "a@b"
    port: int = 1

    def __post_init__(self) -> None:
        self.password = quote(self.password)


class PydanticDb(BaseModel, validate_default=True):
    password: Annotated[str, AfterValidator(quote)] = "a@b"
    port: int = 1


QUOTING_MODELS = {"dataclass": DataclassDb, "attrs": AttrsDb, "msgspec": StructDb, "pydantic": PydanticDb}


class Db(BaseModel):
    host: str
    user: str = "nobody"
    port: int = 1


class Shop(BaseSettings, env_prefix="SHOP_", env_nested_delimiter="__"):
    db: Db = Db(host="localhost", user="shop")


@pytest.mark.parametrize(("library", "db"), QUOTING_MODELS.items())
def test_a_default_of_the_class_is_converted_once(library: str, db: type) -> None:
    shop = define(library, "Shop", {"db": db}, db=db())
    assert read(shop, {"db/port": 2}).db == db(port=2)


@pytest.mark.parametrize(("library", "db"), QUOTING_MODELS.items())
def test_a_default_that_would_be_converted_twice_needs_a_key(library: str, db: type) -> None:
    shop = define(library, "Shop", {"db": db}, db=db(password="c@d"))
    expected = f"'a/db/password': expected str, because {db.__name__} would convert its default twice (missing)"
    assert refusal(shop, {"db/port": 2}) == expected
    assert read(shop, {"db/password": "e@f"}).db.password == "e%40f"


@pytest.mark.parametrize(("library", "db"), QUOTING_MODELS.items())
def test_a_default_that_a_second_conversion_leaves_alone_is_kept(library: str, db: type) -> None:
    shop = define(library, "Shop", {"db": db}, db=db(password="plain"))
    assert read(shop, {"db/port": 2}).db == db(password="plain", port=2)


def test_a_computed_field_follows_the_keys_unless_the_default_has_set_it() -> None:
    @dataclass
    class Plain:
        host: str = "localhost"
        port: int = 1
        url: str = ""

        def __post_init__(self) -> None:
            self.url = self.url or f"{self.host}:{self.port}"

    class Checked(BaseModel):
        host: str = "localhost"
        port: int = 1
        url: str = ""

        @model_validator(mode="after")
        def add_url(self) -> "Checked":
            self.url = self.url or f"{self.host}:{self.port}"
            return self

    for library, db in (("dataclass", Plain), ("pydantic", Checked)):
        for default, url in ((db(), "localhost:2"), (db(host="prod"), "prod:2"), (db(url="own"), "own")):
            assert read(define(library, "Shop", {"db": db}, db=default), {"db/port": 2}).db.url == url


def test_a_value_that_differs_in_each_instance_needs_no_key() -> None:
    @attrs.frozen
    class Pool:
        size: int = 1
        handle: object = attrs.field(default=None, converter=lambda _: object())

    assert read(define("attrs", "Shop", {"pool": Pool}, pool=Pool()), {"pool/size": 2}).pool.size == 2


def test_a_variable_overrides_the_default_but_not_the_cluster(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("SHOP_DB__HOST", "prod")
    monkeypatch.setenv("SHOP_DB__PORT", "7")
    assert read(Shop, {"db/port": 2}).db == Db(host="prod", user="shop", port=2)


def test_an_env_file_overrides_the_default(tmp_path: Path) -> None:
    class WithFile(Shop, env_file=tmp_path / ".env"):
        pass

    (tmp_path / ".env").write_text("SHOP_DB__HOST=prod\n", encoding="utf-8")
    assert read(WithFile, {"db/port": 2}).db == Db(host="prod", user="shop", port=2)


def test_a_variable_that_the_model_ignores_leaves_the_default(monkeypatch: pytest.MonkeyPatch) -> None:
    class WithoutEnvironment(Shop):
        @classmethod
        def settings_customise_sources(cls, settings_cls, init_settings, **others):
            return (init_settings,)

    monkeypatch.setenv("SHOP_DB__HOST", "prod")
    assert read(WithoutEnvironment, {"db/port": 2}).db == Db(host="localhost", user="shop", port=2)


def test_a_large_default_is_built_only_a_few_times_and_its_computed_fields_still_follow() -> None:
    built = []

    def compute(db) -> None:
        built.append(db)
        assert db.password  # So the class's own defaults are invalid.
        db.url = db.url or f"{db.host}:{db.port}"
        if db.is_secure:
            db.secure_port = db.secure_port or db.port + 1

    own = {"password": "", "host": "localhost", "port": 1, "url": "", "is_secure": False, "secure_port": 0}
    numbers = {f"number{index}": 0 for index in range(400)}
    fields = [(name, type(default), default) for name, default in (own | numbers).items()]
    db = make_dataclass("Db", fields, namespace={"__post_init__": compute})
    given = {"password": "p", "host": "prod", "is_secure": True, **dict.fromkeys(list(numbers)[::2], 7)}
    shop = define("dataclass", "Shop", {"db": db}, db=db(**given))
    assert read(shop, {"db/port": 2}).db == db(**given, port=2)
    assert len(built) < 40


@pytest.mark.medium(but_first=2)
@pytest.mark.parametrize("distance", range(8))
@pytest.mark.parametrize("size", [40, 250])
def test_a_field_that_is_computed_under_a_condition_follows_wherever_it_stands(size: int, distance: int) -> None:
    def compute(site) -> None:
        if site.has_tls:
            site.url = site.url or f"https://{site.host}"

    numbers = {f"number{index}": 1 for index in range(size)}
    fields = [("has_tls", bool, False), *((name, int, 0) for name in numbers), ("host", str, "localhost")]
    fields.insert(1 + distance, ("url", str, ""))
    site = make_dataclass("Site", fields, namespace={"__post_init__": compute})
    shop = define("dataclass", "Shop", {"site": site}, site=site(has_tls=True, **numbers))
    assert read(shop, {"site/host": "prod"}).site.url == "https://prod"
