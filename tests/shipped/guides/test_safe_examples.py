"""A reader who combines examples from the help and the manual neither deletes nor prints the secrets.

``apply`` deletes all keys under its prefix that its file lacks. That includes the keys of another
file whose prefix lies inside.
"""

import re
from collections.abc import Iterator
from itertools import permutations

import click

from minicloud.cli.command import cli
from tests.support import document

_LOADING_A_FILE = re.compile(r"(?:cloudctl |`)(?:apply|import) [^`|&\n]+")
_RUN = re.compile(r"cloudctl run (?P<options>.*?)(?: -- |[`'\n])")


def help_texts(command: click.Command) -> Iterator[str]:
    yield command.help or ""
    yield from (option.help or "" for option in command.params if isinstance(option, click.Option))
    if isinstance(command, click.Group):
        for subcommand in command.commands.values():
            yield from help_texts(subcommand)


def all_text() -> str:
    """Return the help and the manual, with each continued command on one line."""
    return "\n".join([*help_texts(cli), *map(document.read, document.GUIDES)]).replace("\\\n", " ")


def target_of(command: str) -> str | None:
    """Return the prefix to which ``apply`` or ``import`` writes."""
    found = re.search(r"--prefix[ =](\S+/)", command) or re.search(r"--only[ =](\S+/)", command)
    return found and found[1]


def nested(prefixes: set[str]) -> list[tuple[str, str]]:
    return [(outer, inner) for outer, inner in permutations(prefixes, 2) if inner.startswith(outer)]


def test_no_file_goes_to_a_prefix_inside_that_of_another_file() -> None:
    prefixes = set(filter(None, map(target_of, _LOADING_A_FILE.findall(all_text()))))
    assert {"shop/", "secrets/shop/"} <= prefixes
    assert nested(prefixes) == []


def test_no_program_gets_a_prefix_inside_another_of_its_prefixes() -> None:
    lists = [{word for word in options.split() if word.endswith("/")} for options in _RUN.findall(all_text())]
    assert any({"shop/", "secrets/shop/"} <= prefixes for prefixes in lists)
    assert [pair for prefixes in lists for pair in nested(prefixes)] == []


def test_no_example_has_a_folder_of_secrets_inside_another_prefix() -> None:
    assert re.findall(r"(?<![\w/.-])[\w-]+/secrets/\S*", all_text()) == []


def test_examples_that_apply_secrets_hide_all_values() -> None:
    """Masks only guess."""
    commands = [each for each in _LOADING_A_FILE.findall(all_text()) if "secret" in (target_of(each) or "")]
    assert commands
    assert [each for each in commands if "--hide-values" not in each] == []


def test_no_example_skips_the_question_of_a_restore() -> None:
    commands = re.findall(r"cloudctl [^`\n]*\brestore [^`\n]+", all_text())
    assert commands
    assert [each for each in commands if "--yes" in each] == []
