"""What a saved value changes: only what the user has typed, and not what the editor has added."""

from codecs import BOM_UTF8

import click
import pytest

from minicloud.cli.editing.drafts import Changes, EmptyText
from minicloud.cli.editing.value_draft import ValueDraft
from minicloud.parsing.text import BadInput


@pytest.mark.parametrize(
    ("old", "saved", "new"),
    [
        (b"a", b"b\n", b"b"),
        (b"a", b"b\r\n\r\n", b"b"),
        (b"a", b"b\r\nc", b"b\nc"),
        (b"", b"b\n", b"b"),
        (b"a\n", b"b", b"b\n"),
        (b"a\n", b"b\r\n", b"b\n"),
        (b"a\n\n", b"b", b"b\n\n"),
        (b"a\n\n", b"a\n", b"a\n"),
        (b"a\r\nb", b"a\nc\n", b"a\r\nc"),
        (b"a\r\n", b"a\r\nb\n", b"a\r\nb\r\n"),
        (b"a\rb", b"a\rc\n", b"a\rc"),
        (b"a", BOM_UTF8 + b"b", b"b"),
        (BOM_UTF8 + b"a", b"b", BOM_UTF8 + b"b"),
        (BOM_UTF8 + b"a", BOM_UTF8 + b"b", BOM_UTF8 + b"b"),
        (b"a", "é\r\n".encode("utf-16"), "é".encode()),
        (b"a", b" b \n", b" b "),
    ],
)
def test_a_value_keeps_its_line_ends_and_its_ending(old, saved, new):
    assert ValueDraft.of("k", old, 1).changes(saved) == Changes({"k": new})


@pytest.mark.parametrize(("old", "saved"), [(b"a", b"a\n"), (b"a\nb\n", BOM_UTF8 + b"a\r\nb"), (b"", b"")])
def test_what_an_editor_adds_is_no_change(old, saved):
    assert not ValueDraft.of("k", old, 1).changes(saved)


@pytest.mark.parametrize("saved", [b"", b" \r\n", BOM_UTF8])
def test_an_emptied_file_cancels(saved):
    with pytest.raises(EmptyText):
        ValueDraft.of("k", b"a", 1).changes(saved)


def test_text_in_a_code_page_is_an_error():
    with pytest.raises(BadInput, match="save it as UTF-8"):
        ValueDraft.of("k", b"a", 1).changes("é".encode("cp1252"))


@pytest.mark.parametrize("value", [b"\xff", b"a\0", b"a\r\nb\n", b"a\rb\n"])
def test_a_value_that_an_editor_would_damage_is_refused(value):
    with pytest.raises(click.ClickException, match="cloudctl put"):
        ValueDraft.of("k", value, 1)


@pytest.mark.parametrize(
    ("key", "file_name"),
    [("a/features.json", "value.json"), ("a.b/c", "value.txt"), ("../x.$(y)", "value.txt"), ("CON", "value.txt")],
)
def test_only_a_plain_ending_of_the_key_gets_into_the_file_name(key, file_name):
    assert ValueDraft.of(key, b"", 1).file_name == file_name


@pytest.mark.parametrize(
    ("old", "new", "warns"),
    [
        (b'{"a": 1}', b'{"a": 1,}', True),
        (BOM_UTF8 + b" [1]", b"[NaN]", True),
        (b"[1]", b"[" * 100_000, True),
        (b"[1]", b"[" + b"9" * 5000 + b"]", False),
        (b"8", b"auto", False),
        (b"[::1]", b"[::2]", False),
    ],
    ids=range(6),
)
def test_only_a_broken_json_document_gets_a_warning(old, new, warns):
    assert bool(ValueDraft.of("k", old, 1).json_warnings(Changes({"k": new}))) == warns
