"""Warnings of values that are probably not stored as their author meant. ``_`` is a no-break space."""

from io import BytesIO

import pytest

from minicloud.cli.formats.import_files import KeyFile
from minicloud.parsing.text import TextFile
from tests.unit.cli.in_process import pipe_in


def read(form, text, space="\xa0"):
    file = KeyFile(TextFile(BytesIO(text.replace("_", space).encode())), chosen=form)
    values = {entry.key: entry.value.decode().replace(space, "_") for _, entry in file.read().entries}
    return values, file.warnings


@pytest.mark.parametrize(
    ("form", "text", "stored"),
    [
        ("yaml", "db:\n  port: _ 5432", "_ 5432"),
        ("yaml", "db/port: 5432 _# default", "5432 _# default"),
        ("yaml", "db/port: 5432_ # default", "5432_"),
        ("yaml", "db/port: [5432_]", '["5432_"]'),
        ("yaml", "- Key: db/port\n  Value: 5432_", "5432_"),
        ("env", "db/port=5432 _# default", "5432 _# default"),
        ("env", "db/port=_'5432'", "_'5432'"),
        ("dotenv", "db/port=5432_ ", "5432_"),
        ("properties", "db/port = 5432_ ", "5432_ "),
    ],
)
def test_a_stray_no_break_space_is_stored_with_a_warning(form, text, stored):
    for space in "\xa0\u2007\u202f":
        values, (warning,) = read(form, text, space)
        assert values == {"db/port": stored}
        assert "'db/port' has a no-break space" in warning
        assert "5432" not in warning


@pytest.mark.parametrize(
    ("form", "text"),
    [
        ("yaml", "a: '1_'\nb: 5_432\nc: |-\n  1_\nd: 1 # one_"),
        ("yaml", "<<: {a: [False], b: 1_}\na: []\nb: 1"),
        ("env", "a='1_'\nb=\"_1\"\nc=5_432\nd=1 # one_\ne=1_\ne=1"),
        ("properties", "a=1\\u00a0\nb=5_432"),
    ],
)
def test_what_is_deliberate_or_not_stored_gets_no_warning(form, text):
    assert read(form, text)[1] == []


@pytest.mark.parametrize("text", ["a/x: 1\xa0\nb/x: 1\xa0", "a/x=1\xa0\nb/x=1\xa0"])
def test_an_import_warns_only_of_the_keys_that_it_takes(cloudctl, monkeypatch, text):
    pipe_in(monkeypatch, text.encode())
    messages = cloudctl("import", "-", "--only", "a/", "--dry-run").err
    assert "'a/x'" in messages and "'b/x'" not in messages
