"""A kept random default does not count as given, although pydantic gets it as an argument."""

import dataclasses
from secrets import token_hex
from typing import Annotated

import pydantic
import pytest
from pydantic import AfterValidator, BaseModel, Field, RootModel, field_validator, model_validator
from pydantic_settings import BaseSettings

from tests.unit.client.settings.models import conversions, define, one_after_another


class Auth(BaseModel):
    stage: str = "development"
    key: str = Field(default_factory=token_hex)


class Other(BaseModel):
    path: str


def demand_key(auth: Auth) -> Auth:
    if auth.stage == "production" and "key" not in auth.model_fields_set:
        raise ValueError("give a key")
    return auth


class ByValidator(Auth):
    check = model_validator(mode="after")(demand_key)


class ByPostInit(Auth):
    def model_post_init(self, context) -> None:
        demand_key(self)


class ByInit(Auth):
    def __init__(self, **given) -> None:
        super().__init__(**given)
        demand_key(self)


class ByInput(Auth):
    @model_validator(mode="before")
    @classmethod
    def check(cls, given):
        assert given.get("stage") != "production" or "key" in given
        return given


class InSettings(BaseSettings, ByValidator, env_prefix="SHOP_"):
    pass


def assert_needs_key(model: type, folder: str = "") -> None:
    development, production = ({f"{folder}stage": stage} for stage in ("development", "production"))
    results = conversions(model, development, production, production | {f"{folder}key": "k"})
    assert [bool(each.faults) for each in results] == [False, True, False]


@pytest.mark.parametrize("model", [ByValidator, ByPostInit, ByInit, ByInput, InSettings])
def test_a_class_that_demands_a_given_key_refuses_a_kept_one(model: type) -> None:
    assert_needs_key(model)


PLACES = {
    "model": (lambda auth: auth, "auth/"),
    "optional": (lambda auth: auth | None, "auth/"),
    "union": (lambda auth: auth | Other, "auth/"),
    "dict": (lambda auth: dict[str, auth], "auth/eu/"),
    "dict of unions": (lambda auth: dict[str, auth | Other], "auth/eu/"),
    "root model": (lambda auth: RootModel[dict[str, auth]], "auth/eu/"),
}


@pytest.mark.parametrize("library", ["dataclass", "pydantic"])
@pytest.mark.parametrize("auth", [ByValidator, Annotated[Auth, AfterValidator(demand_key)]], ids=["own", "annotated"])
@pytest.mark.parametrize(("wrap", "folder"), PLACES.values(), ids=list(PLACES))
def test_so_does_an_inner_class(library: str, auth: type, wrap, folder: str) -> None:
    assert_needs_key(define(library, "Shop", {"auth": wrap(auth)}), folder)


def test_so_does_a_check_of_an_outer_class() -> None:
    class ByField(BaseModel):
        auth: Auth
        check = field_validator("auth")(demand_key)

    class ByModel(BaseModel):
        auth: Auth | Other

        @model_validator(mode="after")
        def check(self):
            demand_key(self.auth)
            return self

    class Checking:
        def __post_init__(self) -> None:
            demand_key(self.auth)

    plain = dataclasses.make_dataclass("Plain", [("auth", Auth)], bases=(Checking,))
    for model in (ByField, ByModel, plain, pydantic.dataclasses.dataclass(plain)):
        assert_needs_key(model, "auth/")


def test_model_fields_set_has_only_what_keys_variables_and_validators_set(monkeypatch: pytest.MonkeyPatch) -> None:
    class Stripped(Auth):
        @model_validator(mode="after")
        def strip(self):
            self.key = self.key.strip()
            return self

    class Shop(BaseSettings, env_prefix="SHOP_", env_nested_delimiter="__"):
        salt: str = Field(default_factory=token_hex, alias="SHOP_PEPPER")
        unset: Auth = Field(default_factory=Auth)
        made: Auth = Field(default_factory=lambda: Auth(key=token_hex()))
        by_variable: Auth = Field(default_factory=Auth)
        named: dict[str, Auth]
        stripped: Stripped

    monkeypatch.setenv("SHOP_BY_VARIABLE__STAGE", "test")
    keys = {"named/eu/stage": "test", "stripped": "{}"}
    first, second = one_after_another(Shop, keys, keys)
    own = Shop(named={"eu": {"stage": "test"}}, stripped={})
    assert first.model_dump() == second.model_dump()
    for shop in (first, second):
        assert shop.model_fields_set == own.model_fields_set == {"by_variable", "named", "stripped"}
        for name in ("unset", "made", "by_variable", "stripped"):
            assert getattr(shop, name).model_fields_set == getattr(own, name).model_fields_set, name
        assert shop.named["eu"].model_fields_set == {"stage"}


def test_the_last_key_that_a_validator_sees_is_the_kept_one_even_after_a_refusal() -> None:
    seen = []

    class Exporting(Auth):
        @model_validator(mode="after")
        def export(self):
            seen.append(self.key)
            return demand_key(self)

    (accepted,) = conversions(Exporting, {})
    assert seen[-1] == accepted.settings.key
    accepted, refused = conversions(Exporting, {}, {"stage": "production"})
    assert (seen[-1], bool(refused.faults)) == (accepted.settings.key, True)


def test_the_factory_is_not_called_again_unless_a_check_can_see_its_field() -> None:
    made = []

    def new_key() -> str:
        made.append(token_hex())
        return made[-1]

    class Shop(BaseModel):
        key: str = Field(default_factory=new_key)
        size: int = Field(1, gt=0)
        sibling: ByValidator

    @pydantic.dataclasses.dataclass
    class WithoutFieldsSet:
        key: str = Field(default_factory=new_key)
        size: int = 1

        def __post_init__(self) -> None:
            assert self.size > 0

    for model in (Shop, WithoutFieldsSet):
        made.clear()
        one_after_another(model, *({"size": str(size), "sibling": "{}"} for size in range(1, 6)))
        assert len(made) == 2  # Two results show that the factory is random.
