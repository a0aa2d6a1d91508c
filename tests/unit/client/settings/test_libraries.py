"""The features that only some kinds of model have."""

from __future__ import annotations

import sys
from dataclasses import InitVar, dataclass, field
from pathlib import Path
from typing import Annotated, ClassVar, Generic, Literal, TypeVar

import attrs
import msgspec
import pydantic
import pytest
from pydantic import AliasChoices, AliasPath, BaseModel, Field
from pydantic_core import PydanticCustomError
from pydantic_settings import BaseSettings

from minicloud.client.settings.binding.model_types import type_of_model
from tests.unit.client.settings.models import read, refusal

Item = TypeVar("Item")


class Db(BaseModel):
    host: str = "localhost"
    port: int = 1


@dataclass
class Range(Generic[Item]):
    low: Item
    high: Item

    def __post_init__(self) -> None:
        if self.low > self.high:
            sys.exit(f"{self.low} is too high")


@dataclass
class Tree:
    size: int = 0
    child: Tree | None = None


class Disk(msgspec.Struct, tag="disk"):
    size: int = 0


class Memory(msgspec.Struct, tag="memory"):
    size: int = 0


class Cat(BaseModel):
    kind: Literal["cat"] = "cat"
    age: str = ""


class Dog(BaseModel):
    kind: Literal["dog"] = "dog"
    age: int = 0


def test_base_settings_read_the_environment_but_the_cluster_wins(monkeypatch: pytest.MonkeyPatch) -> None:
    class Shop(BaseSettings, env_prefix="SHOP_", env_nested_delimiter="__"):
        db: Db
        name: str
        rates: dict[str, int]
        url: str = Field(validation_alias=AliasChoices("shop_link", "shop_address"))

    for name in ("SHOP_NAME", "SHOP_DB__HOST", "SHOP_DB__PORT", "SHOP_ADDRESS"):
        monkeypatch.setenv(name, "7")
    found = read(Shop, {"SHOP_DB__PORT": 2, "rates/EUR": 1, "url": "x", "next": 1})
    assert found.model_dump() == {"db": {"host": "7", "port": 2}, "name": "7", "rates": {"EUR": 1}, "url": "x"}


def test_base_settings_must_not_ignore_the_cluster() -> None:
    class Shop(BaseSettings):
        shop_port: int = 1

        @classmethod
        def settings_customise_sources(cls, settings_cls, env_settings, **others):
            return (env_settings,)

    expected = "'a/shop_port': Shop.settings_customise_sources must return init_settings, too (ignored)"
    assert refusal(Shop, {"shop_port": 2}) == expected


@pytest.mark.parametrize("base", [BaseModel, BaseSettings])
def test_a_strict_model_gets_its_types(base: type) -> None:
    class Shop(base, strict=True):
        shop_db: Db
        shop_paths: set[Path]

    assert read(Shop, {"shop_db/port": 2, "shop_paths": ["a"]}) == Shop(shop_db=Db(port=2), shop_paths={Path("a")})


def test_a_field_matches_by_its_alias_or_its_name() -> None:
    class Model(BaseModel):
        max_size: int = Field(alias="maxSize")

    class Struct(msgspec.Struct, rename="camel"):
        max_size: int

    @attrs.define
    class Attrs:
        max_size: int = attrs.field(alias="maxSize")

    @pydantic.dataclasses.dataclass
    class Checked:
        max_size: int = Field(alias="maxSize")

    for model in (Model, Struct, Attrs, Checked):
        assert read(model, {"MAXSIZE": 1}).max_size == read(model, {"max-size": 1}).max_size == 1


def test_an_alias_path_is_a_folder() -> None:
    class Shop(BaseModel):
        port: int = Field(validation_alias=AliasPath("db", "port"))

    assert read(Shop, {"db/port": 1}).port == 1


def test_a_validator_may_parse_what_our_rules_cannot() -> None:
    class Shop(BaseModel):
        ports: list[int]
        level: Annotated[Literal["INFO"], pydantic.BeforeValidator(str.upper)]

        @pydantic.field_validator("ports", mode="before")
        @classmethod
        def split(cls, value: object) -> object:
            return value.split(",") if isinstance(value, str) else value

    assert read(Shop, {"ports": "1,2", "level": "info"}) == Shop(ports=[1, 2], level="INFO")
    assert refusal(Shop, {"ports": "1,x", "level": "info"}).startswith("'a/ports': ")


@pytest.mark.parametrize(
    "error", [ValueError("hunter2"), KeyError("hunter2"), PydanticCustomError("hunter2", "hunter2")]
)
def test_no_text_of_a_validator_is_passed_on(error: Exception) -> None:
    class Shop(BaseModel):
        password: str

        @pydantic.field_validator("password")
        @classmethod
        def check(cls, value: str) -> str:
            raise error

    message = refusal(Shop, {"password": "hunter2"})
    assert message.startswith("'a/password': ")
    assert "hunter2" not in message


def test_a_validator_of_attrs_is_traced_to_its_key() -> None:
    @attrs.define
    class Shop:
        _name: str
        port: int = attrs.field(validator=attrs.validators.gt(0))

    assert refusal(Shop, {"name": "x", "port": 0}) == "'a/port': a check of this int has failed (refused)"


def test_a_tag_chooses_the_model_of_a_union() -> None:
    class Struct(msgspec.Struct):
        store: Disk | Memory

    class Model(BaseModel):
        pet: Cat | Dog = Field(Dog(), discriminator="kind")

    assert read(Struct, {"store": {"type": "memory", "size": 1}}).store == Memory(1)
    assert refusal(Struct, {"store/type": "tape"}).startswith("'a/store/type': ")
    assert read(Model, {"pet": {"kind": "cat", "age": 1}}).pet == Cat(age="1")
    assert read(Model, {"pet/age": 1}).pet == Dog(age=1)


def test_a_model_may_be_generic_and_may_check_itself() -> None:
    class Letters(Range[str]):
        pass

    assert read(Letters, {"low": 10, "high": 9}) == Letters("10", "9")
    message = refusal(Range[int], {"low": 10, "high": 9})
    assert message == "'a/high', 'a/low': a check of this Range has failed in __post_init__ (refused)"


def test_a_model_may_contain_itself() -> None:
    assert read(Tree, {"child/child/size": 1}) == Tree(0, Tree(0, Tree(1)))
    assert refusal(Tree, {"child": '{"child":' * 600 + "{}" + "}" * 600}).endswith("(too_deep)")


def test_only_the_arguments_of_a_dataclass_are_set() -> None:
    @dataclass
    class Shop:
        half: InitVar[int]
        whole: int = field(init=False)
        shared: ClassVar[int] = 0

        def __post_init__(self, half: int) -> None:
            self.whole = 2 * half

    assert vars(read(Shop, {"half": 2, "whole": 9, "shared": 9})) == {"whole": 4}


def test_a_default_keeps_its_subclass() -> None:
    class Replica(Db):
        lag: int

    class Shop(BaseModel):
        db: Db = Replica(lag=3)

    assert read(Shop, {"db/port": 2}).db == Replica(port=2, lag=3)


def test_a_plain_dataclass_in_a_pydantic_model_may_use_its_fields() -> None:
    @dataclass
    class Pool:
        size: int = Field(3, gt=0, alias="poolSize")
        name: str = ""

    shop = pydantic.create_model("Shop", pool=(Pool, ...))
    assert read(shop, {"pool/name": "x"}).pool == Pool(3, "x")
    assert refusal(shop, {"pool/size": 0}).endswith("(greater_than)")


def test_a_default_that_needs_other_fields_is_not_dropped_silently() -> None:
    @attrs.define
    class Shop:
        name: str = "shop"
        db: Db = attrs.Factory(lambda self: Db(host=self.name), takes_self=True)

    assert refusal(Shop, {"db/port": 2}).startswith("'a/db/host': ")
    assert read(Shop, {"db/port": 2, "db/host": "x"}).db == Db(host="x", port=2)


def test_a_model_that_cannot_work_is_refused_before_any_key_is_read() -> None:
    class Local:
        pass

    @dataclass
    class Shop:
        local: Local | None = None

    for model, message in ((Shop, "'Local', which cannot be found"), (Local, "not Local"), (Db(), "instance of Db")):
        with pytest.raises(TypeError, match=message):
            type_of_model(model)
