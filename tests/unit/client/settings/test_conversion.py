"""The rules by which keys become fields. They are the same for all kinds of model."""

import re
from collections.abc import Mapping, Sequence
from datetime import UTC, date, datetime, timedelta
from decimal import Decimal
from enum import Enum, IntEnum
from ipaddress import IPv4Address
from pathlib import Path
from typing import Annotated, Any, Literal, NamedTuple, NewType, NotRequired

import msgspec
import pydantic
import pytest
from typing_extensions import TypeAliasType, TypedDict

from tests.unit.client.settings.models import LIBRARIES, converted, define, read, refusal

pytestmark = pytest.mark.parametrize("library", LIBRARIES)


class Color(Enum):
    RED = "red"
    ONE = 1


class Level(IntEnum):
    LOW = 10


class Address(NamedTuple):
    host: str
    port: int


class Limits(TypedDict):
    soft: int
    hard: NotRequired[int]


VALID = [
    (str, {" 1.10\n": " 1.10\n", "": "", "null": "null", '"x"': '"x"'}),
    (bytes, {b"\xff\x00": b"\xff\x00", "YQ==": b"YQ==", "": b""}),
    (bool, {"Yes": True, "ON": True, "1": True, "off": False, "\ufefffalse\r\n": False}),
    (int, {"08": 8, "0x10": 16, "1_000": 1000, "-5.0": -5, "1e3": 1000}),
    (float, {"1": 1.0, "1.10": 1.1, "-.inf": float("-inf")}),
    (Decimal, {"1.10": Decimal("1.10")}),
    (int | None, {"": None, "5": 5}),
    (str | None, {"": None, "null": "null", "5": "5"}),
    (Any, {"false": False, "1.10": "1.10", "1.5": 1.5, "007": "007", "no": "no", "NaN": "NaN", "": None}),
    (Any, {'["1",1,1.10,""]': ["1", 1, "1.10", ""], "{}": {}, b"\xff": b"\xff", " 1": " 1", "1\0": "1\0"}),
    (int | str, {"5": 5, "05": "05", "true": "true", "": ""}),
    (str | float, {"1.5": 1.5, "1.10": "1.10", "2": 2.0}),
    (int | float, {"1.10": 1.1, "1": 1, "1.0": 1.0}),
    (bool | int, {"1": 1, "true": True}),
    (str | list[int], {"[1]": [1], "[": "["}),
    (int | Literal["auto"], {"auto": "auto", "4": 4}),
    (Literal["off", 2, True], {"off": "off", "2": 2, "yes": True}),
    (Color, {"red": Color.RED, "1": Color.ONE}),
    (Level, {"10": Level.LOW}),
    (list[str], {'[1.10,true,""]': ["1.10", "true", ""], "[]": []}),
    (list[bool | None], {'["no",1,null]': [False, True, None]}),
    (list[str | None], {'["",null]': ["", None]}),
    (Sequence[Path], {'["a"]': [Path("a")]}),
    (frozenset[int], {"[1]": frozenset({1})}),
    (tuple[int, ...], {"[1,2]": (1, 2)}),
    (tuple[str, bool], {"[1,1]": ("1", True)}),
    (Address, {'["h","1"]': Address("h", 1)}),
    (Limits, {'{"SOFT":"1"}': {"soft": 1}}),
    (Mapping[int, bytes], {'{"1":"a"}': {1: b"a"}}),
    (dict[str, Any], {'{"a/b":{"c__d":"1"}}': {"a/b": {"c__d": "1"}}}),
    (date, {"2027-01-03": date(2027, 1, 3)}),
    (datetime, {"2027-01-03 10:00:00Z": datetime(2027, 1, 3, 10, tzinfo=UTC)}),
    (timedelta, dict.fromkeys(("90", "1m30s", "1M30S", "0:01:30", "PT90S"), timedelta(seconds=90))),
    (IPv4Address, {"10.0.0.1": IPv4Address("10.0.0.1")}),
    (re.Pattern[str], {"a+": re.compile(r"a+")}),
    (NewType("Port", int), {"1": 1}),
    (TypeAliasType("Ports", list[int]), {'["1"]': [1]}),
    (pydantic.SecretStr, {"1": pydantic.SecretStr("1")}),
    (pydantic.SecretBytes, {b"\xff": pydantic.SecretBytes(b"\xff")}),
    (pydantic.Json[list[int]], {"[1]": [1]}),
    (pydantic.JsonValue, {"false": False}),
    (pydantic.StrictInt, {"1": 1}),
    (pydantic.RootModel[list[bool]], {'["on"]': pydantic.RootModel[list[bool]]([True])}),
]

INVALID = [
    (str, {b"\xff": "not_utf8"}),
    (bool, {"": "empty", "y": "invalid", "2": "invalid"}),
    (int, {"": "empty", "1.5": "invalid", "true": "invalid", "9" * 5000: "invalid"}),
    (int | None, {"null": "invalid"}),
    (int | float, {"hunter2": "invalid", "": "empty"}),
    (Path, {"": "empty"}),
    (Color, {"hunter2": "invalid"}),
    (Literal["a"], {"hunter2": "invalid"}),
    (list[str], {"": "empty", "hunter2,b": "invalid", "[null]": "empty", "[[]]": "invalid", "[" * 5000: "invalid"}),
    (tuple[int, int], {"[1]": "length"}),
    (dict[str, int], {"": "empty", '{"hunter2":"x"}': "invalid", '{"a":1,"a":2}': "invalid"}),
    (dict[int, int], {'{"hunter2":1}': "invalid_name"}),
    (dict[str, Limits], {'{"hunter2":{}}': "missing"}),
    (dict[str, pydantic.PositiveInt], {'{"hunter2":0}': "greater_than"}),
    (Annotated[int, msgspec.Meta(ge=1)], {"0": "refused"}),
    (Annotated[list[Path], msgspec.Meta(max_length=1)], {'["a","b"]': "refused"}),
    (pydantic.HttpUrl, {"hunter2": "url_parsing"}),
]


@pytest.fixture
def db(library: str) -> type:
    return define(library, "Db", {"host": str, "max_size": int}, host="localhost", max_size=5)


def test_the_declared_type_decides_what_a_value_means(library: str) -> None:
    for kind, values in VALID:
        model = define(library, "Shop", {"x": kind})
        for stored, expected in values.items():
            found = read(model, {"x": stored}).x
            assert (found, repr(found)) == (expected, repr(expected)), (kind, stored)


def test_a_refusal_has_the_key_and_a_code_but_no_value(library: str) -> None:
    for kind, codes in INVALID:
        model = define(library, "Shop", {"x": kind}, x=None)
        for stored, code in codes.items():
            message = refusal(model, {"x": stored})
            assert re.fullmatch(rf"'a/x': [^;]+ \({code}\)", message), (kind, stored)
            assert "hunter2" not in message


def test_names_match_in_the_spellings_of_all_files(library: str, db: type) -> None:
    shop = define(library, "Shop", {"db": db})
    for layer in ({"db/max_size": 1}, {"DB__MAX_SIZE": 1}, {"Db/max-size": 1}, {"db": '{"Max-Size": 1}'}):
        assert read(shop, layer).db == db(max_size=1)


def test_the_names_in_a_dict_stay_as_they_are(library: str, db: type) -> None:
    shop = define(library, "Shop", {"rates": dict[str, int], "dbs": dict[str, db], "more": dict[str, Any]})
    rates = {"EUR": 1, "eur": 2, "a-b__c": 3, "text/html": 4}
    more = {"A__b": {"C": False}}
    keys = {"rates": rates, "more": more, "DBS__Main__HOST": "x", "dbs/a__b/host": "y", "dbs//api/host": "z"}
    dbs = {"Main": db(host="x"), "a__b": db(host="y"), "/api": db(host="z")}
    assert read(shop, keys) == shop(rates=rates, dbs=dbs, more=more)


def test_two_keys_for_one_field_are_invalid_even_if_a_later_prefix_overrides_them(library: str, db: type) -> None:
    shop = define(library, "Shop", {"db": db | None})
    for other, value in {"DB__HOST": "y", "db": '{"host": "y"}', "DB": ""}.items():
        message = refusal(shop, {"db/host": "x", other: value}, {"db/host": "z"})
        assert re.fullmatch(rf"'a/{other}', 'a/db/host': .* \(duplicate\)", message)


def test_a_later_prefix_merges_into_models_and_dicts_and_replaces_the_rest(library: str, db: type) -> None:
    shop = define(library, "Shop", {"db": db | None, "rates": dict[str, int], "hosts": list[str]})
    first = {"db": {"host": "x", "max_size": "overridden"}, "rates": {"a": 1, "b": 1}, "hosts": ["x"]}
    second = {"DB__MAX_SIZE": 2, "RATES": '{"b": 2}', "HOSTS": ["y"]}
    assert read(shop, first, second) == shop(db=db(host="x", max_size=2), rates={"a": 1, "b": 2}, hosts=["y"])
    assert read(shop, first, {"db": None}).db is None
    assert read(shop, first, {"db": None}, second).db == db(max_size=2)


def test_a_default_model_keeps_its_rest_and_a_default_dict_is_replaced(library: str, db: type) -> None:
    inner = define(library, "Inner", {"db": db, "rates": dict[str, int]})
    shop = define(library, "Shop", {"inner": inner | None}, inner=inner(db=db(host="prod"), rates={"a": 1}))
    found = read(shop, {"inner/db/max_size": 1, "inner/rates/b": 2})
    assert found.inner == inner(db=db(host="prod", max_size=1), rates={"b": 2})


def test_an_unknown_key_changes_nothing(library: str, db: type) -> None:
    shop = define(library, "Shop", {"port": int, "db": db | None, "dbs": dict[str, db]}, db=None, dbs={})
    unknown = {"next": 1, "ports": 1, "port/comment": 1, "db/next": 1, "dbs/main/next": 1}
    conversion = converted(shop, {"port": 1, "db/": "", **unknown})
    assert conversion.settings == shop(port=1)
    assert conversion.unknown_keys == {f"a/{key}" for key in unknown}
    assert converted(shop, {"port": 1, "db": '{"next": 1}'}).partly_unknown_keys == {"a/db"}
    assert refusal(shop, {"port/read": 1}) == "'a/port/read': expected int, not a folder (folder)"


def test_a_prefix_must_set_a_field_unless_it_may_be_empty(library: str, db: type) -> None:
    assert re.fullmatch(r"'b/': .*may_be_empty \(empty_prefix\)", refusal(db, {"host": "x"}, {"other": 1}))
    conversion = converted(db, {}, may_be_empty=("a/",))
    assert (conversion.faults, conversion.settings) == ((), db())


def test_a_missing_field_is_named_by_its_key(library: str) -> None:
    shop = define(library, "Shop", {"db": define(library, "Db", {"host": str, "port": int})})
    assert refusal(shop, {"db/host": "x"}) == "'a/db/port': expected int for Db.port, which has no default (missing)"


def test_a_typo_does_not_choose_another_model_of_a_union(library: str, db: type) -> None:
    disk = define(library, "Disk", {"path": str}, path="/")
    shop = define(library, "Shop", {"store": disk | db})
    assert read(shop, {"store/max_size": 1}).store == db(max_size=1)
    assert refusal(shop, {"store/max_size": "x"}) == "'a/store/max_size': expected int (invalid)"


def test_a_failed_constraint_does_not_choose_another_model_of_a_union(library: str, db: type) -> None:
    disk = define(library, "Disk", {"size": pydantic.PositiveInt})
    shop = define(library, "Shop", {"store": disk | db})
    assert refusal(shop, {"store/size": 0}).endswith("(greater_than)")


def test_models_of_different_libraries_nest(library: str, db: type) -> None:
    shop = define("dataclass", "Shop", {"dbs": list[db]})
    assert read(shop, {"dbs": [{"max_size": "1"}]}).dbs == [db(max_size=1)]
