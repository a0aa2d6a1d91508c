"""How the change of a value is shown."""

import re
from random import Random

import click
import pytest

from minicloud.cli.display import comparison
from minicloud.cli.display.diffs import MAX_DIFF_LINES, DiffRenderer
from minicloud.client import KeyChange


def shown(old: str | bytes, new: str | bytes, renderer: DiffRenderer | None = None) -> list[str]:
    old, new = (value.encode() if isinstance(value, str) else value for value in (old, new))
    return (renderer or DiffRenderer()).lines(KeyChange("k", "change", new, old))


def numbered(count: int, word: str = "line") -> list[str]:
    return [f"{word} {number}\n" for number in range(count)]


def test_short_values_take_one_line() -> None:
    renderer = DiffRenderer()
    assert renderer.lines(KeyChange("k", "add", b"1", None)) == ["+ k = 1"]
    assert renderer.lines(KeyChange("k", "delete", None, b"a\x1b[2J\xff")) == [r"- k = a\x1b[2J\xff"]
    assert shown("db1", "db2") == ["~ k: db1 -> db2"]
    assert shown("same", "same") == ["~ k: only its flags change"]


def test_a_long_value_shows_each_changed_part_with_its_context() -> None:
    value = "a=1&" * 100 + "host={}&" + "b=2&" * 100 + "ssl={}"
    renderer = DiffRenderer()
    (line,) = shown(value.format("db1", "require"), value.format("db2", "disable"), renderer)
    excerpt = "...=1&a=1&a=1&a=1&a=1&host={}&b=2&b=2&b=2&b=2&b=2&b=2...b=2&b=2&b=2&b=2&b=2&ssl={}"
    assert line == f"~ k: {excerpt.format('db1', 'require')} -> {excerpt.format('db2', 'disable')}"
    assert not renderer.has_shortened, "all that changes is there"


@pytest.mark.parametrize("layout", ["{}", "first\n{}\nlast\n"])
def test_one_character_in_a_long_word_is_found(layout: str) -> None:
    lines = shown(layout.format("x" * 5000 + "A" + "y" * 5000), layout.format("x" * 5000 + "B" + "y" * 5000))
    text = "\n".join(lines)
    assert "xAy" in text and "xBy" in text and len(text) < 300


@pytest.mark.parametrize(
    ("old", "new"),
    [("a", "a "), ("a", "a\n"), ("a\tb", r"a\tb"), (b"\xff", rb"\xff"), ("caf\xe9", "cafe\u0301"), ("a b", "a\xa0b")],
)
def test_different_values_never_look_alike(old, new) -> None:
    (line,) = shown(old, new)
    before, after = line.removeprefix("~ k: ").split(" -> ")
    assert before.strip() != after.strip() and line.isascii()


def test_several_lines_are_a_unified_diff() -> None:
    old = numbered(9)
    new = [old[0], "new\n", *old[2:7], old[8].rstrip()]
    assert shown("".join(old), "".join(new)) == [
        "~ k:",
        "    @@ -1,3 +1,3 @@",
        "     line 0",
        "    -line 1",
        "    +new",
        "     line 2",
        "    @@ -7,3 +7,2 @@",
        "     line 6",
        "    -line 7",
        "    -line 8",
        "    +line 8",
        "    \\ The newline at the end is removed.",
    ]


def patched(old: list[str], diff: list[str]) -> list[str]:
    """Apply a unified diff, and check its context."""
    result, position = [], 0
    for line in (line.removeprefix("    ") for line in diff[1:]):
        if heading := re.match(r"@@ -(\d+)(,0)?", line):
            start = int(heading[1]) - (0 if heading[2] else 1)
            result += old[position:start]
            position = start
            continue
        if line[0] in " -":
            assert old[position] == line[1:]
            position += 1
        if line[0] in " +":
            result.append(line[1:])
    return result + old[position:]


def test_a_full_diff_turns_the_old_value_into_the_new(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(comparison, "LINE_WINDOW", 5)
    monkeypatch.setattr(comparison, "WORD_WINDOW", 4)
    monkeypatch.setattr(comparison, "MAX_WORD_DIFFERENCES", 2)
    random = Random(1)
    for _ in range(60):
        old, new = (["x", *random.choices(["a", "b b", "c a", ""], k=random.randint(0, 20)), "y"] for _ in range(2))
        diff = shown("\n".join(old) + "\n", "\n".join(new) + "\n", DiffRenderer(full=True))
        assert patched(old, diff) == new


def test_changes_far_apart_in_a_large_value_are_all_shown() -> None:
    old = numbered(8000)
    new = [*old[:10], "first\n", *old[10:4000], "middle\n", *old[4001:], "last\n"]
    changed = [line.strip() for line in shown("".join(old), "".join(new)) if line[4:5] in ("+", "-")]
    assert changed == ["+first", "-line 4000", "+middle", "+last"]


def test_a_long_diff_is_shortened_but_shows_both_sides() -> None:
    renderer = DiffRenderer()
    lines = shown("".join(numbered(100, "old")), "".join(numbered(100, "new")), renderer)
    assert "    -old 0" in lines and "    +new 0" in lines and "    ... and 85 more lines" in lines
    assert len(lines) <= MAX_DIFF_LINES and renderer.has_shortened


@pytest.mark.parametrize(
    "change",
    [
        KeyChange("k", "add", b"x" * 300 + b"end", None),
        KeyChange("k", "change", b"x" * 300 + b"end" + b"x" * 300, b"y"),
        KeyChange("k", "change", (b"a" + b" -" * 30) * 40 + b"end", (b"b" + b" -" * 30) * 40),
        KeyChange(
            "k",
            "change",
            b"".join(b"%d\nx\n" % n for n in range(50)) + b"end\n",
            b"".join(b"%d\n" % n for n in range(50)),
        ),
    ],
    ids=["added", "one long part", "many parts", "many lines"],
)
def test_what_is_left_out_is_noted_and_full_shows_it(change: KeyChange) -> None:
    for full in (False, True):
        renderer = DiffRenderer(full=full)
        assert ("end" in "\n".join(renderer.lines(change)), renderer.has_shortened) == (full, not full)


def test_a_terminal_gets_two_lines_that_fit_and_mark_the_changed_words() -> None:
    value = "option=1&" * 30 + "ssl={}&" + "option=2&" * 30
    lines = shown(value.format("on"), value.format("off"), DiffRenderer(has_colors=True, width=80))
    assert [click.unstyle(line)[:5] for line in lines] == ["~ k:", "    -", "    +"]
    assert max(len(click.unstyle(line)) for line in lines) <= 80
    assert click.style("on", fg="red", reverse=True) in lines[1]
    assert click.style("off", fg="green", reverse=True) in lines[2]


def test_hidden_values_leave_only_the_key() -> None:
    renderer = DiffRenderer(hide_values=True)
    assert shown("a\nsecret", "b\nsecret", renderer) == ["~ k"]
    assert renderer.lines(KeyChange("k", "add", b"secret", None)) == ["+ k"]
    assert renderer.lines(KeyChange("k", "delete", None, b"secret")) == ["- k"]


def test_other_line_ends_get_one_remark_and_hide_no_change() -> None:
    unix = "".join(numbered(50))
    windows = unix.replace("\n", "\r\n")
    assert shown(unix, windows) == ["~ k:", r"    \ The line ends change from LF to CRLF."]
    assert shown(windows, unix.replace("line 30", "other")) == [
        "~ k:",
        "    @@ -30,3 +30,3 @@",
        "     line 29",
        "    -line 30",
        "    +other",
        "     line 31",
        r"    \ The line ends change from CRLF to LF.",
    ]


@pytest.mark.parametrize("old", ["a\nb\n", "a\r\nb\r\n", "a"])
def test_mixed_line_ends_are_shown_line_by_line(old: str) -> None:
    text = "\n".join(shown(old, "a\r\nb\n"))
    assert r"\r" in text and "line ends" not in text
