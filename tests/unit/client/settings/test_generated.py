"""A random default stays the same from one change of the keys to the next."""

import dataclasses
from datetime import datetime, timedelta
from itertools import count
from secrets import token_bytes, token_hex
from typing import Annotated
from uuid import UUID, uuid4

import attrs
import msgspec
import pytest
from pydantic import AfterValidator, BaseModel, Field, SecretStr, model_validator
from pydantic_settings import BaseSettings

from tests.unit.client.settings.models import one_after_another


@dataclasses.dataclass
class DataclassAuth:
    user: str = ""
    key: bytes = dataclasses.field(default_factory=token_bytes)


@attrs.frozen
class AttrsAuth:
    user: str = ""
    key: UUID = attrs.Factory(uuid4)


class StructAuth(msgspec.Struct):
    user: str = ""
    key: str | None = msgspec.field(default_factory=token_hex)


class PydanticAuth(BaseModel):
    user: str = ""
    key: SecretStr = Field(default_factory=lambda: SecretStr(token_hex()))


class SettingsAuth(BaseSettings, env_prefix="AUTHX_"):
    user: str = ""
    key: SecretStr = Field(default_factory=token_hex)


AUTH_MODELS = [DataclassAuth, AttrsAuth, StructAuth, PydanticAuth, SettingsAuth]


@pytest.mark.parametrize("model", AUTH_MODELS)
def test_a_random_default_stays_while_no_key_sets_it(model: type) -> None:
    first, second, while_set, last = one_after_another(model, {}, {"user": "u"}, {"key": uuid4().hex}, {})
    assert first.key == second.key == last.key != while_set.key
    assert one_after_another(model)[0].key != first.key


@pytest.mark.parametrize("model", AUTH_MODELS)
def test_it_stays_in_an_inner_model_whether_keys_set_a_part_or_not(model: type) -> None:
    class Shop(BaseModel, arbitrary_types_allowed=True):
        by_class: model = Field(default_factory=model)
        by_function: model = Field(default_factory=lambda: model(user="shop"))
        fixed: model = model()

    states = one_after_another(Shop, {}, {f"{name}/user": "u" for name in Shop.model_fields}, {})
    for name in Shop.model_fields:
        assert len({getattr(each, name).key for each in states}) == 1, name


def test_a_variable_beats_it(monkeypatch: pytest.MonkeyPatch) -> None:
    class Shop(BaseSettings, env_prefix="SHOP_", env_nested_delimiter="__"):
        key: str = Field(default_factory=token_hex)
        auth: PydanticAuth = Field(default_factory=PydanticAuth)
        other: PydanticAuth

    for name in ("SHOP_KEY", "SHOP_AUTH__KEY", "SHOP_OTHER__USER"):
        monkeypatch.setenv(name, "mine")
    first, second = one_after_another(Shop)
    assert (first.key, first.auth.key.get_secret_value(), first.other.user) == ("mine", "mine", "mine")
    assert first == second


def test_a_value_from_the_models_own_code_beats_it(monkeypatch: pytest.MonkeyPatch) -> None:
    class Keys(BaseSettings, env_prefix="SHOP_"):
        key: str = Field(default_factory=token_hex)
        salt: str = Field(default_factory=token_hex)

    class ByValidator(Keys):
        @model_validator(mode="before")
        @classmethod
        def from_vault(cls, given):
            return {"key": "mine"} | given

    class ByInit(Keys):
        def __init__(self, **given):
            super().__init__(_env_prefix="OTHER_", **given)

    monkeypatch.setenv("OTHER_KEY", "mine")
    for model in (ByValidator, ByInit):
        first, second = one_after_another(model)
        assert (first.key, second.key, first.salt) == ("mine", "mine", second.salt)


def test_it_is_converted_once_and_fails_no_check_that_a_default_skips() -> None:
    class Marked(BaseSettings, env_prefix="SHOP_"):
        key: Annotated[str, AfterValidator(lambda key: "k-" + key)] = Field(default_factory=token_hex)

    class Unchecked(BaseModel):
        key: str = Field(default_factory=lambda: token_hex(4), min_length=20)
        id: str = Field(default_factory=uuid4)

    first, second = one_after_another(Marked)
    assert first.key == second.key
    assert first.key.count("k-") == 1
    assert len(one_after_another(Unchecked)[0].key) == 8


def test_times_numbers_and_computed_defaults_go_on_changing() -> None:
    ticks = count()

    def now() -> datetime:
        return datetime.min + timedelta(seconds=next(ticks))

    class Shop(BaseModel):
        number: int = Field(default_factory=lambda: next(ticks))
        loaded_at: datetime = Field(default_factory=now)
        as_text: str = Field(default_factory=lambda: now().isoformat())
        label: str = Field(default_factory=lambda given: str(given["number"]))

    first, second = one_after_another(Shop)
    assert [name for name, value in first if getattr(second, name) == value] == []


def test_each_item_has_a_default_of_its_own() -> None:
    class Shop(BaseModel):
        named: dict[str, PydanticAuth]
        listed: list[PydanticAuth]

    keys = {"named": '{"a": {}, "b": {}}', "listed": "[{}, {}]"}
    first, second = one_after_another(Shop, keys, keys)
    assert first.named == second.named
    assert len({each.key for each in [*first.named.values(), *first.listed]}) == 4
