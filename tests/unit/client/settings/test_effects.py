"""Which changed keys the record of typed settings lists as having had no effect."""

from dataclasses import dataclass, field
from time import perf_counter_ns

import pytest

from tests.unit.client.settings.program import Program


@dataclass
class Database:
    host: str = ""
    pool: int = 0


@dataclass
class Shop:
    port: int
    password: str = ""
    region: str = ""
    db: Database = field(default_factory=Database)
    tags: set[str] = field(default_factory=set)
    limits: dict[str, int] = field(default_factory=dict)
    loaded_at: int = field(default_factory=perf_counter_ns)

    def __post_init__(self) -> None:
        self.region = "from a variable"


CHANGES = {
    "all take effect": ([{"a/port": 2, "a/db/host": "h", "b/password": None}], []),
    "overridden": ([{"a/port": 2, "a/password": 2}], ["a/password"]),
    "overridden by a key of the same change": ([{"a/port": 2, "b/port": 3}], ["a/port"]),
    "overridden in a folder": ([{"b/db/pool": 1}, {"a/db/pool": 2, "a/db/host": "h"}], ["a/db/pool"]),
    "overridden, and deleted": ([{"a/password": 2}, {"a/password": None, "a/port": 2}], ["a/password"]),
    "replaced by the class": ([{"a/region": "eu"}], ["a/region"]),
    "replaced by the class, beside another key": ([{"a/region": "eu", "a/port": 2}], ["a/region"]),
    "another spelling of the value": ([{"a/port": "01"}], ["a/port"]),
    "a set loses an item": ([{"a/tags": '["x", "y"]'}, {"a/tags": '["x"]'}], []),
    "a dict loses an item": ([{"a/limits": '{"x": 1, "y": 2}'}, {"a/limits": '{"x": 1}'}], []),
    "unknown": ([{"a/colour": "red"}, {"a/colour": None}], []),
    "listed until it changes again": ([{"a/password": 2}, {"a/region": "eu"}], ["a/region", "a/password"]),
    "effective the next time": ([{"a/password": 2}, {"a/password": 3, "b/password": None}], []),
}


@pytest.mark.medium(but_first=2)
@pytest.mark.parametrize("name", CHANGES)
def test_a_key_takes_effect_if_its_field_gets_another_value(program: Program, name: str) -> None:
    changes, expected = CHANGES[name]
    program.start("a/", "b/", model=Shop, service="shop", may_be_empty=["b/"])
    for change in changes:
        program.write(change)
    (record,) = program.records()
    assert (record["state"], record["ineffective_keys"]) == ("current", expected)
