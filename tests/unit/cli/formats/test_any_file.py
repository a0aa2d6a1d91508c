"""Any file gives keys or BadInput, and each export comes back. The examples are seeded."""

from contextlib import suppress
from io import BytesIO
from random import Random

import click
import pytest

from minicloud.cli.commands.transfers import IMPORT_FORMATS
from minicloud.cli.formats.import_files import KeyFile, Purpose
from minicloud.cli.formats.prepared_imports import PreparedImport
from minicloud.cli.formats.settings_files import dump
from minicloud.cli.settings.names import Variable
from minicloud.common.keys import key_problem
from minicloud.parsing.entries import ImportedKey
from minicloud.parsing.text import BadInput, TextFile
from minicloud.parsing.value_counts import yaml_setting_lengths
from tests.support.generated_texts import EXTREME_TEXTS, any_text, check_for_all, short_text

pytestmark = pytest.mark.medium


def any_file(random: Random) -> tuple[str, str, Purpose]:
    name = random.choice(["-", "-", "a.yaml", "a.toml", "a.properties", ".env"])
    return any_text(random), name, random.choice(list(Purpose))


def any_name(random: Random) -> str:
    while True:
        name = "/".join(random.choices(["a", "b", "key", "value", short_text(random)], k=random.randint(1, 3)))
        if key_problem(name.encode()) is None:
            return name


def text_value(random: Random) -> bytes:
    root = random.choice(["C:", ".", "..", "\\host", "\\\\host"])
    like_path = root + random.choice("\n\t\\\"$'") + random.choice("né")
    return (random.choice(["", "", like_path]) + short_text(random)).encode()


def text_folder(random: Random) -> dict[str, bytes]:
    return {any_name(random): text_value(random) for _ in range(random.randint(0, 3))}


def any_folder(random: Random) -> dict[str, bytes]:
    return {any_name(random): random.randbytes(2)} | text_folder(random)


def folder_of_variables(random: Random) -> dict[str, bytes]:
    """Return a folder that ``export --format env`` does not refuse."""
    while True:
        folder = {name: text_value(random) for name in random.sample(["A", "b_1", "_", "export", "key"], 2)}
        with suppress(click.ClickException):
            export("env", folder)
            return folder


def read(content: bytes, form: str) -> dict[str, bytes]:
    found = KeyFile(TextFile(BytesIO(content)), chosen=form).read()
    return {entry.key: entry.value for _, entry in found.entries}


def export(form: str, folder: dict[str, bytes]) -> bytes:
    return dump(form, [Variable(name=name, key=name, value=value) for name, value in folder.items()])


def prepare_in_all_formats(text: str, name: str, purpose: Purpose) -> None:
    for form in (None, *IMPORT_FORMATS):
        with suppress(BadInput):
            found = KeyFile(TextFile(BytesIO(text.encode())), name, form, purpose=purpose).read()
            PreparedImport(BytesIO()).add(found.entries, (), "", lambda: None)


def test_any_file_gives_keys_or_our_error(thorough: bool) -> None:
    check_for_all(any_file, lambda file: prepare_in_all_formats(*file), thorough)


@pytest.mark.thorough
@pytest.mark.parametrize("name", EXTREME_TEXTS)
def test_an_extreme_file_gives_keys_or_our_error(name: str) -> None:
    prepare_in_all_formats(EXTREME_TEXTS[name], "-", Purpose.IMPORT)


@pytest.mark.parametrize(
    ("form", "generate"), [("yaml", any_folder), ("json", text_folder), ("env", folder_of_variables)]
)
def test_an_export_comes_back(form: str, generate, thorough: bool) -> None:
    def check(folder: dict[str, bytes]) -> None:
        assert read(export(form, folder), form) == folder

    check_for_all(generate, check, thorough)


def test_lines_of_json_come_back(thorough: bool) -> None:
    def check(folder: dict[str, bytes]) -> None:
        lines = BytesIO()
        entries = ((0, ImportedKey(key, value)) for key, value in folder.items())
        PreparedImport(lines).add(entries, (), "", lambda: None)
        assert read(lines.getvalue(), "ndjson") == folder

    check_for_all(any_folder, check, thorough)


def test_counting_yaml_never_finds_more_than_parsing(thorough: bool) -> None:
    def check(folder: dict[str, bytes]) -> None:
        text = export("yaml", folder).decode()
        for prefix in ("", "a/", "a/b/"):
            counted = list(yaml_setting_lengths(text, 1, prefix))
            actual = [len(value) for name, value in folder.items() if name.startswith(prefix)]
            assert len(counted) <= len(actual)
            assert sum(counted) <= sum(actual)

    check_for_all(any_folder, check, thorough)
