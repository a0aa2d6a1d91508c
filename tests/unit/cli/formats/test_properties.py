"""A ``.properties`` file gives the values that ``java.util.Properties`` reads from it."""

from io import BytesIO

import pytest

from minicloud.cli.formats.import_files import KeyFile
from minicloud.parsing.properties_text import MAX_VALUE_LINES
from minicloud.parsing.text import BadInput, TextFile
from tests.support.saved_files import SAVED


def read(content: str | bytes, chosen: str | None = None, *, document: int = 0, encoding: str = "") -> dict[str, str]:
    file = TextFile(BytesIO(content.encode() if isinstance(content, str) else content), encoding)
    found = KeyFile(file, "App.Properties", chosen, document).read()
    return {entry.key: entry.value.decode() for _, entry in found.entries}


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        (' db.url = jdbc:x://a?b=c#d "e"\r\nempty= \r\n', {"db.url": 'jdbc:x://a?b=c#d "e"', "empty": ""}),
        ("a=\"b\"\nc = 'd' #e \n", {"a": '"b"', "c": "'d' #e "}),
        ("a: 1\nb 2\nc\nd[0]=3\ne\\ f\\==4", {"a": "1", "b": "2", "c": "", "d[0]": "3", "e f=": "4"}),
        ("a=x\\://caf\\u00e9\\n\\ud83d\\ude00", {"a": "x://café\n😀"}),
        ("a=C:\\\\data\\\\\nb=<b>", {"a": "C:\\data\\", "b": "<b>"}),
        ("a=b,\\\n   c=d\\\n#---\ne=f\\\n\ng=h\\", {"a": "b,c=d#---", "e": "f", "g": "h"}),
        ("! a comment \\\na=1\n  # C:\\users \\\nb=2\n\\\n\n", {"a": "1", "b": "2"}),
        ("a=1\na=2\u2028\x853", {"a": "2\u2028\x853"}),
        ("\\\n# a comment \\\na=1", {"a": "1"}),
        ("//host/a=1", {"//host/a": "1"}),
        ("! only a comment", {}),
    ],
)
def test_the_syntax_is_that_of_java(text: str, expected: dict[str, str]) -> None:
    assert read(text) == expected


def test_the_encoding_does_not_change_the_keys() -> None:
    text = "größe=sehr \\\n  groß\n"
    for how in SAVED.keys() - {"blank lines"}:  # That variant adds spaces, which Java keeps.
        assert read(SAVED[how](text)) == {"größe": "sehr groß"}, how
    assert read(text.encode("latin-1"), encoding="latin-1") == {"größe": "sehr groß"}


@pytest.mark.parametrize(
    ("line", "message"),
    [
        ("=secret", "expected a name"),
        ("  <html>secret", "error page"),
        ("a=secret\\ud83d", "lone surrogate"),
        ("\\ude00=secret", "lone surrogate"),
        ("a=C:\\usecret", "double each backslash"),
    ],
)
def test_an_error_names_the_line_but_not_the_value(line: str, message: str) -> None:
    with pytest.raises(BadInput, match=f"line 5: .*{message}") as raised:
        read(f"# first\na=1\\\n2\n\n{line}\n")
    assert "secr" not in str(raised.value)


PEM = ["-----BEGIN PRIVATE KEY-----", "U2Fs" * 16, "dGVkXw==", "-----END PRIVATE KEY-----"]


@pytest.mark.parametrize(
    "text",
    [
        "key=" + "\n".join(PEM),
        "key=\n" + "\n".join(PEM),
        "key=" + "\\n\n".join(PEM),
        'key="' + "\n  ".join(PEM) + '"',
        "U2Fs" * 16 + "\r\ndGVkXw==\r\n",
        "AQIC" * 50 + "Aaw=",
    ],
    ids=["pasted", "in the next line", "not continued", "quoted", "encrypted", "encrypted in one line"],
)
def test_the_lines_of_a_key_do_not_become_names(text: str) -> None:
    with pytest.raises(BadInput, match="a part of a key") as raised:
        read(text, "properties")
    assert "U2Fs" not in str(raised.value)


def test_a_key_with_continued_lines_is_one_value() -> None:
    text = "key=" + "\\n\\\n".join(PEM) + f"\nheader={PEM[0]}\nsecret={PEM[1]}\nverbose\nproxy=\n"
    assert read(text) == {"key": "\n".join(PEM), "header": PEM[0], "secret": PEM[1], "verbose": "", "proxy": ""}


def test_the_format_overrides_the_name() -> None:
    assert read('a="b" #c', "env") == {"a": "b"}
    with pytest.raises(BadInput, match="looks like JSON"):
        read('{"message": "Not Found"}')
    assert read("{a}=b", "properties") == {"{a}": "b"}


def test_the_lines_of_a_value_are_limited() -> None:
    lines = "\\\n".join("x" * MAX_VALUE_LINES)
    assert read(f"a={lines}") == {"a": "x" * MAX_VALUE_LINES}
    with pytest.raises(BadInput, match="line 1: expected a value of at most 500 lines"):
        read(f"a=\\\n{lines}")


def test_the_number_of_values_is_limited(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("minicloud.cli.formats.documents.MAX_SETTINGS", 2)
    assert len(read("# a=1\na=\\\nb=\\\nc\n \nd\n")) == 2
    with pytest.raises(BadInput, match="at most 2 settings"):
        read("a\nb: 1\nc 2\n")


@pytest.mark.parametrize("separator", ["#---", "!---", "#--- ", "# old\n\n#---\n", "! old\n#---"])
def test_one_of_several_documents_must_be_chosen(separator: str) -> None:
    text = f"url=db\n{separator}\nurl=memory\n"
    with pytest.raises(BadInput, match="choose one of its 2 Spring documents with --document N"):
        read(text)
    assert [read(text, document=number) for number in (1, 2)] == [{"url": "db"}, {"url": "memory"}]


@pytest.mark.parametrize("comment", ["#----", " #---", "# ---", "#--- title", "#---\n# title\n#---"])
def test_comments_and_empty_documents_do_not_count(comment: str) -> None:
    assert read(f"#---\na=1\n{comment}\nb=2\n#---\n") == {"a": "1", "b": "2"}


@pytest.mark.parametrize("error", ["404: Not Found", "404 page not found\n", "Unauthorized\r\n"])
def test_a_saved_http_error_is_refused(error):
    """Java reads it as one property, so ``apply`` would delete all other keys."""
    with pytest.raises(BadInput, match="saved HTTP error"):
        read(error)


def test_properties_may_be_named_after_http_errors():
    assert read("404=Not Found") == {"404": "Not Found"}
    assert read("404: Not Found\n410: Gone") == {"404": "Not Found", "410": "Gone"}


def refusal_of(text: str, name: str, chosen: str | None = None) -> str:
    try:
        list(KeyFile(TextFile(BytesIO(text.encode())), name, chosen).read().entries)
    except BadInput as error:
        return str(error)
    return ""


@pytest.mark.parametrize(
    "text",
    [
        "$ANSIBLE_VAULT;1.2;AES256;prod\n6231\n",
        "version https://git-lfs.github.com/spec/v1\noid sha256:ab\nsize 7\n",
        "upstream connect error, reason: overflow",
        "# a=1\n! b: 2\nnull\n",
        "a b\\\nc=d\n",
        "a\\=b c\n",
    ],
)
def test_a_file_without_any_assignment_is_refused(text: str) -> None:
    assert "--format properties" in refusal_of(text, "a.properties")
    assert refusal_of(text, "a.properties", "properties") == ""


@pytest.mark.parametrize("text", ["", "# nothing", "a 1\nb=", " a : 1", "a\\ b=1", "a\\\n  =1"])
def test_an_empty_file_or_one_with_an_assignment_is_accepted(text: str) -> None:
    assert refusal_of(text, "a.properties") == ""


@pytest.mark.parametrize(
    "line",
    [
        r"URL=http\://db",
        r"name=caf\u00E9",
        r"folder=C:\\data",
        r"mail.footer=one\ntwo",
        "spring.config.activate.on-profile=dev",
        "spring.profiles=dev",
    ],
)
def test_properties_that_are_guessed_to_be_env_are_refused(line: str) -> None:
    text = f"a=1\r\n#---\r\n{line}\r\n"
    for name in ("-", "a.properties.txt"):
        assert refusal_of(text, name).startswith("line 3: this has Java's escapes or Spring's profiles")
    assert refusal_of(text, "-", "env") == ""
    assert refusal_of(text, "prod.env") == ""


@pytest.mark.parametrize(
    "line",
    [
        r"A=C:\temp\users",
        r"A=\\server\share",
        r"A=one\ntwo",
        r"A='caf\u00e9'",
        r"A=1 # http\://db",
        "A='\nspring.profiles=a\\:b\n'",
        "db.url=jdbc:x://db",
    ],
)
def test_an_ordinary_env_file_is_accepted(line: str) -> None:
    assert refusal_of(f"B=1\n#---\n{line}\n", "-") == ""
