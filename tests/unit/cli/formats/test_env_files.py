"""``cloudctl`` reads env files as the table of examples says, which it shares with the dashboard."""

from base64 import b64encode
from io import BytesIO, StringIO
from random import Random
from textwrap import wrap

import pytest
from dotenv import dotenv_values
from dotenv.parser import parse_stream
from dotenv.variables import Variable, parse_variables

from minicloud.cli.formats.import_files import KeyFile, Purpose
from minicloud.parsing.secret_lines import secrets_in
from minicloud.parsing.text import BadInput, TextFile
from tests.support.env_examples import ACCEPTED, REFUSED, Accepted, Refused


def read(text: str, name: str = ".env", chosen: str | None = None) -> dict[str, str]:
    file = KeyFile(TextFile(BytesIO(text.encode())), name, chosen, purpose=Purpose.APPLY_SETTINGS)
    return {entry.key: entry.value.decode() for _, entry in file.read().entries}


@pytest.mark.parametrize("example", ACCEPTED, ids=lambda example: ascii(example.text[-30:]))
def test_a_file_has_the_values_that_other_programs_read(example: Accepted, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("os.environ", {})
    assert read(example.text) == example.values
    assert (dotenv_values(stream=StringIO(example.text)) != example.values) == example.differs_in_dotenv


@pytest.mark.parametrize("example", REFUSED, ids=lambda example: ascii(example.text[-30:]))
def test_a_refusal_names_the_line_and_shows_no_value(example: Refused) -> None:
    with pytest.raises(BadInput) as raised:
        read(f"FIRST=1\n{example.text}")
    assert raised.value.line == example.line + 1
    assert example.reason in raised.value.reason
    assert "plum" not in str(raised.value)


@pytest.mark.parametrize("chosen", [None, "env", "dotenv"])
def test_our_environment_gives_no_value_and_is_not_overruled(
    monkeypatch: pytest.MonkeyPatch, chosen: str | None
) -> None:
    monkeypatch.setattr("os.environ", {"DEPLOY_KEY": "plum"})
    assert read("DEPLOY_KEY=own\nA=${DEPLOY_KEY:-none}${B:-2}", chosen=chosen) == {"DEPLOY_KEY": "own", "A": "own2"}
    with pytest.raises(BadInput, match="no earlier line"):
        read("A=${DEPLOY_KEY}", chosen=chosen)
    with pytest.raises(BadInput, match="line 2: the environment sets DEPLOY_KEY") as raised:
        read("A=1\nDEPLOY_KEY=${DEPLOY_KEY:-none}", chosen=chosen)
    assert "plum" not in str(raised.value)


@pytest.mark.parametrize("chosen", [None, "env", "dotenv"])
def test_a_default_is_taken_if_our_environment_does_not_contradict_it(
    monkeypatch: pytest.MonkeyPatch, chosen: str | None
) -> None:
    monkeypatch.setattr("os.environ", {"TZ": "UTC", "EMPTY": ""})
    assert read("A=${TZ:-UTC}\nB=${EMPTY:-}", chosen=chosen) == {"A": "UTC", "B": ""}
    with pytest.raises(BadInput, match="the environment sets TZ"):
        read("A=${TZ:-}", chosen=chosen)
    if chosen == "dotenv":
        with pytest.raises(BadInput, match="the environment sets EMPTY"):
            read("A=${EMPTY:-1}", chosen=chosen)
    else:
        assert read("A=${EMPTY:-1}", chosen=chosen) == {"A": "1"}


DOTENV_NAMES = ["A=", "B = ", "export C=", "'D E'=", "\tf:g=\xa0", "export =", "# A=", "H", "Z\nI=", "A\nJ="]
DOTENV_PIECES = [
    *"xé \t\xa0\n#$'\"\\{}:=`",
    "$$",
    "$A",
    "${A}",
    "${B:-b}",
    "${Z:-$A}",
    "${Z}",
    "${",
    "\\n",
    "\\a",
    "\\$",
]


def has_gap_for_python_dotenv(text: str) -> bool:
    """Return whether the library skips a line, drops a value, or finds none for a reference."""
    values: dict[str | None, str | None] = {}
    for binding in parse_stream(StringIO(text)):
        references = [each for each in parse_variables(binding.value or "") if isinstance(each, Variable)]
        lacks_name = any(values.get(each.name, each.default) is None for each in references)
        if binding.error or lacks_name or (binding.value is None and values.get(binding.key) is not None):
            return True
        values[binding.key] = binding.value
    return False


@pytest.mark.medium(but_first=1)
@pytest.mark.parametrize("seed", range(10))
def test_the_format_dotenv_has_the_values_of_python_dotenv(seed: int, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("os.environ", {})
    random = Random(seed)
    for _ in range(300):
        text = "A=first\nB=\n"
        for name in random.choices(DOTENV_NAMES, k=2):
            quote = random.choice(["", "'", '"'])
            value = "".join(random.choices(DOTENV_PIECES, k=random.randrange(5)))
            text += name + quote + value + quote + random.choice(["\n", "\n", " # note\n", "#\n"])
        if has_gap_for_python_dotenv(text):
            with pytest.raises(BadInput):
                read(text, chosen="dotenv")
        else:
            loaded = {name: value for name, value in dotenv_values(stream=StringIO(text)).items() if value is not None}
            assert read(text, chosen="dotenv") == loaded, text


@pytest.mark.parametrize(
    ("name", "text"),
    [("a.yaml", "A: ${B}$$"), ("a.json", '{"A": "${B}$$"}'), ("a.toml", 'A = "${B}$$"'), ("a.properties", "A=${B}$$")],
)
def test_other_formats_have_no_references(name: str, text: str) -> None:
    assert read(text, name) == {"A": "${B}$$"}


def test_a_file_of_secrets_has_the_same_references() -> None:
    assert secrets_in("SHOP=plum\nAUTH_TOKEN=${SHOP}\n", "auth_token") == ["plum"]
    assert secrets_in("OTHER=$HOME\nAUTH_TOKEN='${SHOP'\n", "auth_token") == ["${SHOP"]
    with pytest.raises(BadInput, match="line 1: no earlier line"):
        secrets_in("AUTH_TOKEN=${SHOP}\n", "auth_token")


@pytest.mark.parametrize("name", [".env", "a.properties"])
@pytest.mark.parametrize("width", [60, 64, 76])
def test_a_wrapped_secret_of_any_length_is_refused(name: str, width: int) -> None:
    random = Random(1)
    for length in range(58, 130):
        lines = "\n".join(wrap(b64encode(random.randbytes(length)).decode(), width))
        with pytest.raises(BadInput, match="line 3: "):
            read(f"A=1\nKEY={lines}\nB=2\n", name)
