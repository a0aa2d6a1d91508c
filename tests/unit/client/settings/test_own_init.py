"""A class's own ``__init__`` may change its arguments, but must not drop them."""

from dataclasses import dataclass
from typing import Annotated

import pytest
from pydantic import BaseModel, ValidationError, WrapValidator
from pydantic_settings import BaseSettings

from tests.unit.client.settings.models import read, refusal


class Deaf(BaseSettings):
    shop_port: int = 1

    def __init__(self, _env_file=None, **ignored):
        super().__init__(_env_file=_env_file)


class HalfDeaf(BaseModel):
    shop_port: int = 1
    shop_host: str = "localhost"

    def __init__(self, shop_port=None, **given):
        super().__init__(**given)


@dataclass(init=False)
class DeafDataclass:
    shop_port: int = 1

    def __init__(self, **ignored):
        self.shop_port = 1


@pytest.mark.parametrize("model", [Deaf, HalfDeaf, DeafDataclass])
@pytest.mark.parametrize("port", [1, 2])
def test_a_dropped_key_is_refused_even_if_it_has_the_default(model, port):
    expected = f"'a/shop_port': {model.__name__}.__init__ must pass its arguments on (ignored)"
    assert refusal(model, {"shop_port": port}) == expected


def test_a_variable_does_not_hide_that_the_key_is_dropped(monkeypatch):
    monkeypatch.setenv("SHOP_PORT", "3")
    assert "(ignored)" in refusal(Deaf, {"shop_port": 2})


def test_only_the_dropped_key_is_blamed():
    assert refusal(HalfDeaf, {"shop_port": 2, "shop_host": "db1"}).startswith("'a/shop_port': HalfDeaf")
    assert read(HalfDeaf, {"shop_host": "db1"}).shop_host == "db1"


def test_an_inner_model_is_checked_too():
    class Shop(BaseModel):
        db: HalfDeaf

    assert refusal(Shop, {"db/shop_port": 2}).startswith("'a/db/shop_port': HalfDeaf.__init__")


def or_five(raw, validate):
    try:
        return min(validate(raw), 5)
    except ValidationError:
        return 5


class Changing(BaseModel):
    debug: bool = False
    level: str = "info"
    name: str = ""
    workers: Annotated[int, WrapValidator(or_five)] = 1

    def __init__(self, debug=False, name="", **given):
        super().__init__(level="debug" if debug else "info", name=f"shop-{name}", **given)


@pytest.mark.parametrize(
    ("keys", "field", "expected"),
    [({"debug": True}, "level", "debug"), ({"name": "eu"}, "name", "shop-eu"), ({"workers": 9}, "workers", 5)],
)
def test_an_argument_that_is_used_or_changed_is_not_dropped(keys, field, expected):
    assert getattr(read(Changing, keys), field) == expected


@pytest.mark.parametrize("port", [1, 2])
def test_an_init_may_drop_what_is_of_no_use(port):
    class Picky(BaseModel):
        port: int = 1

        def __init__(self, **given):
            super().__init__(**{name: value for name, value in given.items() if isinstance(value, int)})

    assert read(Picky, {"port": port}).port == port
