"""``cloudctl`` reads env files as the table of examples says, which it shares with the dashboard."""

from base64 import b64encode
from io import BytesIO, StringIO
from random import Random
from textwrap import wrap

import pytest
from dotenv import dotenv_values

from minicloud.cli.formats.import_files import KeyFile, Purpose
from minicloud.parsing.secret_lines import secrets_in
from minicloud.parsing.text import BadInput, TextFile
from tests.support.env_examples import ACCEPTED, REFUSED, Accepted, Refused


def read(text: str, name: str = ".env") -> dict[str, str]:
    file = KeyFile(TextFile(BytesIO(text.encode())), name, purpose=Purpose.APPLY_SETTINGS)
    values = {entry.key: entry.value.decode() for _, entry in file.read().entries}
    assert file.warnings == []
    return values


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


def test_our_environment_is_not_read(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("DEPLOY_KEY", "plum")
    assert read("A=${DEPLOY_KEY:-none}") == {"A": "none"}
    with pytest.raises(BadInput, match="no earlier line"):
        read("A=${DEPLOY_KEY}")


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
