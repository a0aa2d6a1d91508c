"""What a saved folder changes. An editor must be able to touch one key without touching the others."""

import random
import re
from codecs import BOM_UTF8

import click
import pytest
import yaml
from attrs import evolve

from minicloud.cli.editing import folder_draft
from minicloud.cli.editing.drafts import Changes, EmptyText
from minicloud.cli.editing.folder_draft import FolderDraft
from minicloud.client import Item
from minicloud.parsing.text import BadInput

SHOP = {"db/host": b"db1", "db/tls/mode": b"strict", "password": b"hunter2"}


def item(name, value, **fields):
    return Item(f"shop/{name}", value, revision=7, create_revision=7, version=1, size_bytes=len(value), **fields)


def draft_of(values, *more):
    return FolderDraft.of("shop/", [*(item(name, value) for name, value in sorted(values.items())), *more])


def changes_after(old, new):
    draft = draft_of(SHOP)
    assert old in draft.text
    return draft.changes(draft.text.replace(old, new))


NAME_PARTS = [
    *["a", "b", "db", "/", "/", " ", "#", " #", ":", ": ", "-", "- ", "---", "...", "'", '"', "\\", "<<", "=", "?"],
    *["null", "~", "no", "007", "*", "&", "!", "|", "%", "{", "[", "é", "😀", "\u2028", "\ufeff", "\xa0", "x" * 130],
]
VALUE_PARTS = [
    *(part.encode() for part in NAME_PARTS),
    *[b"\n", b"\n", b"\n\n", b"\r\n", b"\r", b"\t", b"  ", b"\n...\n", b"\n---\n", b"\n# End of the folder\n"],
    *[b"\0", b"\x1b", b"\xff", b"\xc2\x85", b"C:\\temp\\new", b"caf\xe2\x94\x9c\xe2\x8c\x90", b'{"a": [1]}', b"1.10"],
]
EDITORS = {
    "saves exactly": lambda text: text,
    "Notepad": lambda text: BOM_UTF8 + text.replace(b"\n", b"\r\n"),
    "UTF-16": lambda text: text.decode().encode("utf-16"),
    "trims the end": lambda text: text.rstrip(),
    "adds blank lines": lambda text: text + b"\n\n",
    "trims each line": lambda text: re.sub(rb"[ \t]+\n", b"\n", text),
}


def awkward_folder(chance):
    def joined(parts, empty):
        return empty.join(chance.choices(parts, k=chance.randint(0, 4)))

    values = {joined(NAME_PARTS, ""): joined(VALUE_PARTS, b"") for _ in range(chance.randint(1, 8))}
    return values | {joined(NAME_PARTS, "") + "z": b"OLD"}


def test_editing_one_key_of_an_awkward_folder_changes_no_other_byte(thorough):
    for seed in range(1000 if thorough else 40):
        chance = random.Random(seed)
        values = awkward_folder(chance)
        (name,) = [name for name, value in values.items() if value == b"OLD"]
        draft = draft_of(values)
        editor = chance.choice(list(EDITORS))
        save = EDITORS[editor]
        assert draft.changes(save(draft.text)) == Changes(), (seed, editor)
        assert draft.changes(save(draft.text.replace(b"OLD", b"NEW"))) == Changes({name: b"NEW"}), (seed, editor)


@pytest.mark.parametrize(
    "typed",
    [
        *[
            "a #b",
            "null",
            "~",
            "Null",
            "&x y",
            "&x 'y'",
            "!!str y",
            "! y",
            "*x",
            "# b",
            "#b",
            "{a: 1}",
            "{ }",
            "[a, b]",
        ],
        *["\n  - a", "a\n  b", "&x\n  a: b", "|", ">", "a: b", "[::1]:9001", '"C:\\temp"'],
    ],
)
def test_a_value_that_yaml_would_alter_is_refused_with_advice(typed):
    with pytest.raises(BadInput, match=r"line \d") as refusal:
        changes_after(b"hunter2", typed.encode())
    assert "quotes" in refusal.value.reason


@pytest.mark.parametrize(
    ("typed", "stored"),
    [
        *((text, text) for text in ["007", "1.10", "no", "12:30", "a#b", "http://a/?b=c#d", "C:\\temp", "it's", ""]),
        ("'a #b'  # a comment", "a #b"),
        ('"a\\nb"', "a\nb"),
        ("|\n  a #b\n  c", "a #b\nc\n"),
        ("!!binary |\n  YQ==", "a"),
    ],
)
def test_other_values_are_stored_as_typed(typed, stored):
    assert changes_after(b"hunter2", typed.encode()) == Changes({"password": stored.encode()})


@pytest.mark.parametrize(("old", "new"), [(b"mode: strict", b"mode:strict"), (b"password: ", b"password=")])
def test_a_line_without_a_space_after_a_colon_is_an_error(old, new):
    with pytest.raises(BadInput, match="space after the colon"):
        changes_after(old, new)


def test_a_new_key_that_the_editor_has_made_a_comment_is_an_error():
    draft = draft_of(SHOP)
    for saved in (draft.text + b"# timeout: 30\n", b"# mail:\n#   host: a\n" + draft.text):
        with pytest.raises(BadInput, match="remove the #"):
            draft.changes(saved)
    assert not draft.changes(draft.text + b"# ask Ann about this: she knows\n")
    assert changes_after(b"password:", b"# password:") == Changes(deleted=("password",))


def test_a_pasted_export_may_begin_the_file_but_not_a_second_document():
    draft = draft_of(SHOP)
    assert not draft.changes(b"# mine\n---\n" + draft.text)
    with pytest.raises(BadInput, match="remove this line"):
        draft.changes(draft.text + b"---\na: 1\n")


def test_a_heading_without_keys_is_no_key():
    assert changes_after(b"    mode: strict\n", b"") == Changes(deleted=("db/tls/mode",))
    assert changes_after(b"    mode: strict\n", b"    # mode: strict\n") == Changes(deleted=("db/tls/mode",))
    both = changes_after(b"  host: db1\n  tls:\n    mode: strict\n", b"  tls:\n")
    assert both == Changes(deleted=("db/host", "db/tls/mode"))


def test_keys_can_be_added_anywhere_and_with_their_whole_name():
    draft = draft_of(SHOP)
    saved = b"first: 1\n" + draft.text + b"db/port: 5432\nempty:\n"
    changes = draft.changes(saved)
    assert changes == Changes({"first": b"1", "db/port": b"5432", "empty": b""})
    assert draft.seen_revisions(Changes({"first": b"1"}, ("password",))) == {"first": 0, "password": 7}


@pytest.mark.parametrize("added", [b"db/host: other", b"password: other", b'"a\\x01": 1', b"x" * 1020 + b": 1"])
def test_a_name_that_occurs_twice_or_is_no_key_is_an_error(added):
    draft = draft_of(SHOP)
    with pytest.raises(BadInput):
        draft.changes(draft.text + added)


@pytest.mark.parametrize("saved", [b"", b"\n", b"# only a comment\n", b"db:\n  tls:\n", b"{}", BOM_UTF8])
def test_a_file_without_settings_deletes_nothing(saved):
    with pytest.raises(EmptyText):
        draft_of(SHOP).changes(saved)


def test_markers_locks_and_expiring_keys_are_neither_shown_nor_deleted():
    others = [
        item("", b""),
        item("db/", b""),
        item("visit", b"v", expires_in_s=5),
        item("job", b"j", document={"lease": 3}),
    ]
    draft = draft_of({"a": b"1", "notes/": b"text"}, *others)
    lines = draft.text.decode().splitlines()
    assert [line for line in lines if not line.startswith("#")] == ["a: '1'", "notes/: text"]
    assert [line.rpartition(" ")[2] for line in lines if "Left out" in line] == ["'visit'", "'job'"]
    assert lines[-1].startswith("#")
    assert draft.changes(draft.text.replace(b"'1'", b"2")) == Changes({"a": b"2"})


@pytest.mark.parametrize("limit", ["MAX_APPLY_KEYS", "MAX_APPLY_BYTES"])
def test_a_folder_beyond_the_limits_is_refused_before_it_is_read_whole(monkeypatch, limit):
    monkeypatch.setattr(folder_draft, limit, 5)
    items = iter([item(str(number), b"v") for number in range(9)])
    with pytest.raises(click.ClickException, match="Edit a subfolder"):
        FolderDraft.of("shop/", items)
    assert list(items)


@pytest.mark.parametrize("save", ["saves exactly", "Notepad"])
def test_lines_are_joined_only_on_request(save):
    draft = draft_of(SHOP)

    def stored(typed):
        return draft.changes(EDITORS[save](draft.text.replace(b"hunter2", typed.encode()))).values["password"]

    for typed in ("'a\nb'", '"a\n  b"', "'a\\\n  b'", '"a\\\\\n  b"', '"a\\\n  b\n  c"', "'a\n\nb'", "a\n  b"):
        with pytest.raises(BadInput, match=r"line 7: .*NAME: \|"):
            stored(typed)
    assert stored('"a\\\n  b"') == b"ab"
    assert stored(">-\n  a\n  b") == b"a b"
    assert stored("\n  'a'") == b"a"


@pytest.mark.parametrize(
    "value", [b"a\n\tb\n", b"a\r\nb", b"a \nb", b"a\nb ", BOM_UTF8 + b"a\nb", b"a\n  b\n", b"a\n\xff"]
)
def test_a_comment_says_how_to_edit_lines_that_are_shown_as_one(value):
    draft = draft_of({"a.conf": value, "single": b"a\tb\n"})
    commands = re.findall(rb"(?m)^# .*: (cloudctl .*)", draft.text)
    is_one_line = b'a.conf: "' in draft.text
    assert commands == ([b"cloudctl edit shop/a.conf"] if is_one_line else [])


def test_only_a_new_second_name_of_a_variable_gets_a_warning():
    draft = draft_of(SHOP | {"PASSWORD": b"other"})
    (warning,) = draft.variable_warnings(Changes({"DB_HOST": b"db2"}))
    assert "'shop/DB_HOST', 'shop/db/host'" in warning
    assert draft.variable_warnings(Changes({"a-b": b"1", "a/b": b"2"}))
    assert not draft.variable_warnings(Changes({"DB_HOST": b"db2"}, deleted=("db/host",)))
    assert not draft.variable_warnings(Changes({"password": b"new", "workers": b"8"}))


def test_an_emptied_heading_is_not_compared_with_every_name():
    comparisons = []

    class Name(str):
        def startswith(self, prefix):
            comparisons.append(prefix)
            return super().startswith(prefix)

    values = {Name(f"tenant{number}/beta"): b"x" for number in range(50)} | {"host": b"db1"}
    draft = evolve(draft_of(values), values=values)
    changes = draft.changes(draft.text.replace(b"  beta: x\n", b""))
    assert (changes.values, len(changes.deleted)) == ({}, 50)
    assert len(comparisons) <= 50


@pytest.mark.parametrize("style", [None, "'", '"'])
@pytest.mark.parametrize("value", ["BEGIN\nAAAA\nEND\n", '{"a": 1, "b": 2} ' * 9, "many words " * 20 + "end"])
def test_a_tool_may_wrap_a_value_that_it_does_not_change(value, style):
    draft = draft_of({"port": b"1", "other": value.encode()})
    saved = yaml.safe_dump({"port": "2", "other": value}, default_style=style).encode()
    assert draft.changes(saved) == Changes({"port": b"2"})
