"""A finished instance that we pass to pydantic comes out as it was, although it is validated again."""

import dataclasses
import threading
from secrets import token_hex
from typing import Annotated, Any
from urllib.parse import quote

import attrs
import msgspec
import pydantic
import pytest
from pydantic import BaseModel, Field, PrivateAttr, model_validator
from pydantic_settings import BaseSettings

from tests.unit.client.settings.models import LIBRARIES, define, one_after_another, read, refusal

SIZES = [{"size": str(size)} for size in range(3)]


class Session(BaseModel):
    key: str = ""
    lifetime: int = 2

    @model_validator(mode="after")
    def minutes_to_seconds(self):
        self.lifetime *= 60
        return self


class FrozenSession(BaseModel, frozen=True):
    key: str = ""
    lifetime: int = 2

    @model_validator(mode="after")
    def minutes_to_seconds(self):
        object.__setattr__(self, "lifetime", self.lifetime * 60)
        return self


class LockedSession(Session):
    _lock: Any = PrivateAttr(default_factory=threading.Lock)
    _owner: Any = None

    def model_post_init(self, context) -> None:
        self._owner = self


class RevalidatedSession(Session, revalidate_instances="always"):
    pass


@pydantic.dataclasses.dataclass(slots=True)
class SlotsSession:
    key: str = ""
    lifetime: int = 2

    @model_validator(mode="after")
    def minutes_to_seconds(self):
        self.lifetime *= 60
        return self


SESSIONS = [Session, FrozenSession, LockedSession, RevalidatedSession, SlotsSession]


@pytest.mark.parametrize("base", [BaseModel, BaseSettings])
@pytest.mark.parametrize("given", [{}, {"lifetime": 5}], ids=["class default", "argument"])
@pytest.mark.parametrize("kind", SESSIONS)
def test_a_kept_model_does_not_drift(kind: type, given: dict, base: type) -> None:
    class Shop(base):
        size: int = 0
        session: kind | None = Field(default_factory=lambda: kind(key=token_hex(), **given))

    states = one_after_another(Shop, *SIZES)
    assert [each.session.lifetime for each in states] == [Shop().session.lifetime] * 3
    assert len({each.session.key for each in states}) == 1


class RandomSession(Session):
    key: str = Field(default_factory=token_hex)


class SessionSettings(BaseSettings, RandomSession, env_prefix="SESSION_"):
    pass


class CheckedSession(BaseModel):
    key: str
    lifetime: int = 2

    @model_validator(mode="after")
    def minutes_to_seconds(self):
        assert self.lifetime < 100
        self.lifetime *= 60
        return self


@pytest.mark.parametrize("base", [BaseModel, BaseSettings])
@pytest.mark.parametrize("kind", [RandomSession, SessionSettings])
def test_a_model_with_a_kept_default_is_validated_as_often_as_by_its_own_loader(kind: type, base: type) -> None:
    class Shop(base):
        by_class: kind = Field(default_factory=kind)
        by_function: kind = Field(default_factory=lambda: kind())

    first, second = one_after_another(Shop)
    assert first == second
    for name, own in Shop():
        assert getattr(first, name).model_dump(exclude_unset=True) == own.model_dump(exclude_unset=True)


@pytest.mark.parametrize("kind", [Session, LockedSession, CheckedSession])
def test_an_outer_validator_sees_the_right_value_and_may_change_it(kind: type) -> None:
    class Shop(BaseModel):
        size: int = 0
        session: kind = Field(default_factory=lambda: kind(key=token_hex()))
        other: Session = Field(default_factory=lambda: Session(key=token_hex(), lifetime=5))

        @model_validator(mode="after")
        def adjust(self):
            assert self.session.lifetime == 120
            self.session.lifetime += self.size
            self.other.lifetime = self.size
            return self

    states = one_after_another(Shop, *SIZES)
    assert [(each.session.lifetime, each.other.lifetime) for each in states] == [(120, 0), (121, 1), (122, 2)]


@pytest.mark.parametrize("library", LIBRARIES)
def test_an_outer_class_changes_only_its_own_copy_of_a_kept_model(library: str) -> None:
    shared = ["global"]
    auth = define(library, "Auth", {"key": str, "scopes": list[str], "registry": Any})

    @dataclasses.dataclass
    class Shop:
        size: int = 0
        part: auth = dataclasses.field(default_factory=lambda: auth(key=token_hex(), scopes=[], registry=shared))

        def __post_init__(self) -> None:
            self.part.scopes.append(str(self.size))

    states = one_after_another(Shop, *SIZES)
    assert [each.part.scopes for each in states] == [["0"], ["1"], ["2"]]
    assert all(each.part.registry is shared and each.part.key == states[0].part.key for each in states)


def test_a_kept_model_does_not_drift_in_a_dataclass_that_pydantic_builds() -> None:
    @dataclasses.dataclass
    class Web:
        size: int = Field(0, ge=0)
        by_class: RandomSession = dataclasses.field(default_factory=RandomSession)
        by_function: Session = dataclasses.field(default_factory=lambda: Session(key=token_hex()))

    web = one_after_another(define("pydantic", "Shop", {"web": Web}), {"web/size": "1"})[0].web
    assert (web.by_class.lifetime, web.by_function.lifetime) == (120, 120)


def test_a_model_that_replaces_the_kept_one_has_its_own_private_attributes() -> None:
    class Signing(Session):
        _sign: Any = None

        def model_post_init(self, context) -> None:
            self._sign = lambda key=self.key: key

    class Shop(BaseModel):
        session: Signing = Field(default_factory=lambda: Signing(key=token_hex()))

        def model_post_init(self, context) -> None:
            self.session = Signing(key="vault")

    session = one_after_another(Shop)[1].session
    assert (session._sign(), session.lifetime) == ("vault", 120)


def test_private_attributes_do_not_drift() -> None:
    class Counting(BaseModel):
        key: str
        _runs: list = PrivateAttr(default_factory=list)
        _lock: Any = PrivateAttr(default_factory=threading.Lock)

        @model_validator(mode="after")
        def count(self):
            self._runs.append(1)
            return self

    class Shop(BaseModel):
        size: int = 0
        part: Counting = Field(default_factory=lambda: Counting(key=token_hex()))

    states = one_after_another(Shop, *SIZES)
    assert [(each.part._runs, each.part._lock) for each in states] == [([1], states[0].part._lock)] * 3


@pytest.mark.parametrize("kind", SESSIONS)
def test_the_models_in_the_rest_of_a_default_do_not_drift(kind: type) -> None:
    class Db(BaseModel):
        port: int = 1
        one: kind
        listed: list[kind]
        named: dict[str, kind]

    default = Db(one={"lifetime": 1}, listed=[{}], named={"a": {"lifetime": 3}})
    shop = define("pydantic", "Shop", {"db": Db}, db=default)
    for db in [each.db for each in one_after_another(shop, {"db/port": "2"}, {"db/port": "3"})] + [default]:
        assert (db.one.lifetime, db.listed[0].lifetime, db.named["a"].lifetime) == (60, 120, 180)


@pytest.mark.parametrize("library", ["dataclass", "pydantic"])
def test_the_subclass_of_a_default_is_changed_once(library: str) -> None:
    shop = define(library, "Shop", {"session": Session}, session=LockedSession())
    session = read(shop, {"session/lifetime": 3}).session
    assert (type(session), session.lifetime) == (LockedSession, 180)


AUTH_FIELDS = {"key": str, "scopes": list[str], "lock": Any}
FROZEN_AUTHS = {
    "dataclass": dataclasses.make_dataclass("Auth", AUTH_FIELDS.items(), frozen=True, slots=True),
    "attrs": attrs.frozen(type("Auth", (), {"__annotations__": AUTH_FIELDS})),
    "msgspec": msgspec.defstruct("Auth", AUTH_FIELDS.items(), frozen=True),
}


@pytest.mark.parametrize("auth", FROZEN_AUTHS.values(), ids=list(FROZEN_AUTHS))
def test_a_frozen_model_of_another_library_can_be_kept(auth: type) -> None:
    class Shop(BaseModel, arbitrary_types_allowed=True):
        size: int = 0
        part: auth = Field(default_factory=lambda: auth(token_hex(), [], threading.Lock()))

        def model_post_init(self, context) -> None:
            self.part.scopes.append("read")

    states = one_after_another(Shop, *SIZES)
    assert [(each.part.key, each.part.scopes) for each in states] == [(states[0].part.key, ["read"])] * 3


# Unions


class Postgres(BaseModel):
    password: str
    port: int = 1

    @model_validator(mode="after")
    def quote_password(self):
        self.password = quote(self.password)
        return self


class Replica(Postgres):
    pass


class Memory(BaseModel):
    size: int = 1


@pytest.mark.parametrize("library", ["dataclass", "pydantic"])
def test_a_member_of_a_union_is_changed_once(library: str) -> None:
    db, given = Memory | Postgres, {"password": "p@ss"}
    model = define(library, "Shop", {"one": db | None, "listed": list[db], "named": dict[str, db]})
    shop = read(model, {"one": given, "listed": [given], "named": {"a": given}})
    assert [shop.one, *shop.listed, *shop.named.values()] == [Postgres(**given)] * 3


def test_an_outer_validator_sees_the_member_after_one_validation() -> None:
    class Shop(BaseModel):
        db: Memory | Postgres
        url: str = ""

        def model_post_init(self, context) -> None:
            self.url = f"db://{self.db.password}"

    assert read(Shop, {"db/password": "p@ss"}).url == "db://p%40ss"


def test_the_member_stays_that_of_the_default_even_if_pydantic_would_choose_another() -> None:
    shop = define("pydantic", "Shop", {"db": Postgres | Replica}, db=Replica(password="plain"))
    assert read(shop, {"db/password": "p@ss"}).db == Replica(password="p@ss")


@pytest.mark.parametrize("password", ["plain", "p@ss"])
@pytest.mark.parametrize(
    "db", [Postgres | dict[str, str], Annotated[Memory | Postgres, Field(union_mode="left_to_right")]]
)
def test_the_member_does_not_depend_on_whether_its_validator_changes_the_value(db: Any, password: str) -> None:
    shop = define("pydantic", "Shop", {"db": db})
    assert read(shop, {"db/password": password}).db == Postgres(password=password)


def test_a_member_with_a_bad_key_is_refused_although_another_member_always_fits() -> None:
    class Checked(Postgres):
        port: int = Field(1, gt=0)

    shop = define("pydantic", "Shop", {"db": Memory | Checked})
    expected = "'a/db/port': a check of this int has failed (greater_than)"
    assert refusal(shop, {"db/password": "p@ss", "db/port": 0}) == expected
