"""The readers of text, JSON, YAML and ``.env``, with seeded random input."""

import json
import os
from contextlib import suppress
from io import BufferedReader, BytesIO, FileIO
from random import Random

import pytest

from minicloud.common.keys import key_problem
from minicloud.parsing import entries, env_text, json_text, text, yaml_text
from minicloud.parsing.text import BadInput, Recoder, TextFile, UnknownEncoding
from tests.support.saved_files import powershell, random_text


def test_text_is_the_same_in_any_encoding_and_in_pieces_of_any_size(monkeypatch):
    random = Random(1)
    for _ in range(300):
        lines = ["ab", *(random_text(random, "a {é\u0a0d\u2028😀") for _ in range(random.randint(0, 5))), "z"]
        ending, encoding = random.choice(("\n", "\r\n", "\r")), random.choice(("8", "16-le", "16-be", "32-le"))
        mark = "\ufeff" if encoding != "8" or random.random() < 0.5 else ""
        data = (mark + ending.join(lines) + random.choice(("", ending))).encode(f"utf-{encoding}")
        monkeypatch.setattr(text, "PIECE_BYTES", random.randint(1, 20))
        assert [line.decode() for _, line in TextFile(BytesIO(data)).lines()] == lines, data


@pytest.mark.parametrize("data", [b"a\nb\ncaf\xe9\n", powershell("a\nb\nc")[:-1], powershell("a\nb\n") + b"\0\xd8a\0"])
def test_invalid_text_is_an_error_that_names_the_line(data):
    with pytest.raises(BadInput, match="line 3: expected text in UTF-8"):
        TextFile(BytesIO(data)).text()


def test_a_line_without_end_is_refused(monkeypatch):
    monkeypatch.setattr(text, "MAX_TEXT_BYTES", 100)
    with pytest.raises(BadInput, match="at most 100 bytes"):
        TextFile(BytesIO(b"a" * 101)).text()


def test_a_pipe_on_windows_is_not_read_twice(monkeypatch):
    class Pipe(BufferedReader):
        def seekable(self):
            return True

    reader, writer = os.pipe()
    os.close(writer)
    with Pipe(FileIO(reader)) as pipe, open(__file__, "rb") as file, monkeypatch.context() as patch:
        patch.setattr("sys.platform", "win32")
        assert (text.is_seekable(pipe), text.is_seekable(file)) == (False, True)


def test_clean_text_passes_without_a_copy():
    piece = "Größe\n".encode()
    assert Recoder().add(piece) is piece


@pytest.mark.parametrize("words", ["Größe café", "caf├⌐", "cafÃ©", "日本語"])
def test_text_is_taken_as_it_is_even_if_it_looks_garbled(words):
    assert TextFile(BytesIO(powershell(words))).text() == words + "\n"


@pytest.mark.parametrize("encoding", ["utf-16-le", "utf-16-be", "utf-32-le", "cp1252", "cp850"])
def test_another_encoding_is_not_guessed(encoding):
    data = "a=café\n".encode(encoding)
    with pytest.raises(UnknownEncoding, match="line 1: "):
        TextFile(BytesIO(data)).text()
    assert TextFile(BytesIO(data), encoding).text() == "a=café\n"


@pytest.mark.parametrize("encoding", ["utf-8-sig", "utf-16", "utf-32"])
def test_a_byte_order_mark_overrides_the_named_encoding(encoding):
    assert TextFile(BytesIO("café\n".encode(encoding)), "cp1252").text() == "café\n"


def test_an_entry_has_the_same_meaning_for_the_fast_and_the_slow_parser_and_for_the_store():
    random = Random(2)
    for _ in range(300):
        key, value = random_text(random, "aé/ \x7f\x85\u2028") * random.choice((1, 1, 200)), random_text(random)
        for extra in ({}, {"ttl": None}):
            line = json.dumps({"key": key, "value": value, **extra}, ensure_ascii=random.random() < 0.5).encode()
            if key_problem(key.encode()) is None:
                assert entries.from_line(line) == entries.ImportedKey(key, value.encode())
            else:
                with pytest.raises(BadInput, match="a key"):
                    entries.from_line(line)


@pytest.mark.parametrize("written", ["8080", "1.10", "-0", "1e3", "123456789012345678901234567890", "true"])
def test_a_number_or_a_boolean_stays_as_it_is_written(written):
    assert entries.from_line(f'{{"key": "a", "value": {written}}}'.encode()).value == written.encode()
    assert yaml_text.parse(f"a: {written}")[0] == {"a": written}
    assert json_text.dump(json_text.parse(f"[{written}]")) == f"[{written}]"


def test_a_quoted_value_in_an_env_file_is_read_back():
    random = Random(3)
    for _ in range(200):
        value = random_text(random, 'x #="\\$\n\té')
        escaped = value.replace("\\", "\\\\").replace('"', '\\"').replace("\n", "\\n").replace("$", "\\$")
        written = f"# comment\nexport A = \"{escaped}\" # comment\n\nB='{value}'\nC=x#y # z\n"
        last = 5 + value.count("\n")
        found = [(each.line, each.name, each.value) for each in env_text.assignments(written)]
        assert found == [(2, "A", value), (4, "B", value), (last, "C", "x#y")]


@pytest.mark.parametrize(
    ("read", "sample"),
    [
        (
            lambda text: [entries.from_object(each) for _, each in json_text.items(text)],
            '[{"key":"a","value":1,"ttl":"3s"}]',
        ),
        (lambda text: entries.from_line(text.encode()), '{"key":"a\\u00e9","value_base64":"eA==","version":1}'),
        (yaml_text.parse, 'a: &x {b: !!int 1, c: "\\U000000e9"}\nd: [*x, !!binary eA==]\n<<: *x\n'),
        (lambda text: list(env_text.assignments(text)), "A=\"x\\n\"\nexport B='y' # z\n"),
    ],
    ids=["JSON", "line", "YAML", "env"],
)
def test_damaged_input_raises_nothing_but_bad_input(read, sample):
    random = Random(4)
    assert read(sample)
    for _ in range(200):
        start = random.randrange(len(sample))
        with suppress(BadInput):
            read(sample[:start] + random_text(random)[:3] + sample[start + random.randint(0, 4) :])


@pytest.mark.parametrize("parse", [json_text.parse, yaml_text.parse], ids=["transaction", "config"])
def test_a_fence_of_markdown_is_named(parse):
    with pytest.raises(BadInput, match=r"line 1\b.*Markdown"):
        parse('```json\n{"a": 1}\n```\n')


def test_a_long_line_reaches_the_slow_parser_only_if_it_is_flat():
    assert entries.from_line(b'{"key":"a","ttl":1,"value":"%b"}' % (b"," * 100_000)) == entries.ImportedKey(
        "a", b"," * 100_000, 1000
    )
    with pytest.raises(BadInput, match="without lists"):
        entries.from_line(b'{"key":"a","value":[%b1]}' % (b"1," * 100_000))


def test_comments_and_last_commas_are_removed_only_outside_strings():
    random = Random(5)
    for _ in range(200):
        values = [random_text(random, '/*,]}" \\\n') for _ in range(2)]
        first, second = map(json.dumps, values)
        assert json.loads(json_text.relax(f'[{first}, // "a\n{second}, /* ] */]')) == values


@pytest.mark.parametrize("field", [b'"key":"a",', b'"key":"\\\\",'])
def test_a_long_line_of_repeated_fields_does_not_reach_the_slow_parser(field, monkeypatch):
    monkeypatch.setattr(json_text, "parse", lambda text: pytest.fail("this would block a node"))
    with pytest.raises(BadInput, match="expected valid JSON"):
        entries.from_line(b"{" + field * 10_000 + b'"value":"1"}')


def test_the_quotes_in_a_long_value_are_no_fields():
    value = '"key": "\\", ' * 6000
    line = json.dumps({"Key": "a", "Value": value}).encode()
    assert entries.from_line(line).value == value.encode()
