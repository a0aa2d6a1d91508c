"""A no-break space from a web page does not become a part of a value. ``_`` stands for that space."""

from io import BytesIO

import pytest

from minicloud.cli.formats.import_files import KeyFile
from minicloud.parsing.text import BadInput, TextFile


def read(form, text, space="\xa0"):
    file = KeyFile(TextFile(BytesIO(text.replace("_", space).encode())), chosen=form)
    return [entry.value.decode().replace(space, "_") for _, entry in file.read().entries]


@pytest.mark.parametrize(
    ("form", "text"),
    [
        ("yaml", "db:\n  port: _ 5432"),
        ("yaml", "\ndb/port: 5432 _# default"),
        ("yaml", "\ndb/port: 5432_ # default"),
        ("yaml", "\ndb/port: [5432_]"),
        ("yaml", "- Key: db/port\n  Value: 5432_"),
        ("env", "\ndb/port=5432 _# default"),
        ("env", "\ndb/port=_'5432'"),
        ("properties", "\ndb/port = 5432_ "),
    ],
)
def test_a_stray_no_break_space_is_refused(form, text):
    for space in "\xa0\u2007\u202f":
        with pytest.raises(BadInput, match="line 2: expected a space, found a no-break space") as raised:
            read(form, text, space)
        assert "If it belongs to the value" in raised.value.reason and "5432" not in raised.value.reason


@pytest.mark.parametrize(
    ("form", "text", "values"),
    [
        ("yaml", "a: '1_'\nb: 5_432\nc: |-\n  1_\nd: 1 # one_", ["1_", "5_432", "1_", "1"]),
        ("env", "a='1_'\nb=\"_1\"\nc=5_432\nd=1 # one_", ["1_", "_1", "5_432", "1"]),
        ("yaml", "a: Nom_:_", ["Nom_:_"]),
        ("env", "a=«_\nb=_»", ["«_", "_»"]),
        ("dotenv", "a=1_\nb=1_# one", ["1", "1"]),
        ("properties", "a=1\\u00a0\nb=5_432\nc=Build_#1", ["1_", "5_432", "Build_#1"]),
    ],
)
def test_a_space_that_is_deliberate_or_not_stored_is_accepted(form, text, values):
    assert read(form, text) == values
