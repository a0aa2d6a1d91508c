"""``put`` notices the double quotes that a Windows shell has lost."""

import subprocess
import sys
from unittest.mock import patch

import pytest
from hypothesis import given
from hypothesis import strategies as st

from minicloud.cli.console import lost_quotes
from tests.support.processes import START_LIMIT_S, environment

# Each table maps a part of a raw command line to the arguments that Python finds there.
DAMAGED = {
    '{"dark":true}': ["{dark:true}"],
    '["a"]': ["[a]"],
    '[""]': ["[]"],
    '"{"max": 5}"': ["{max: 5}"],
    '{"name":"Café Blue"}': ["{name:Café Blue}"],
    r'{"text":"a\"b","folder":"C:\\"}': ['{text:a"b,folder:C:\\}'],
    "'{\"cmd\":1}'": ["'{cmd:1}'"],
    '"<a href="x">"': ["<a href=x>"],
    '"say "hi""': ["say hi"],
}
SPLIT = {
    '"{"max": 5, "unit": "a b"}"': ["{max: 5, unit: a", "b}"],
    '"{"run": "ls -l"}"': ["{run: ls", "-l}"],
    '{"a": 1}': ["{a:", "1}"],
}
WHOLE = {
    "[a]": ["[a]"],
    '""': [""],
    '"{dark: true}"': ["{dark: true}"],
    r"{\"dark\":true}": ['{"dark":true}'],
    '"{""dark"": true}"': ['{"dark": true}'],
    '{"""dark""":true}': ['{"dark":true}'],
    r'"C:\my files\\"': ["C:\\my files\\"],
    'blue --note="my note"': ["blue", "--note=my note"],
}


def typed(raw: str):
    return patch.object(lost_quotes, "command_line", lambda: rf'"C:\my tools\cloudctl.exe" put k {raw}')


@pytest.mark.medium(but_first=4)
@pytest.mark.parametrize("raw", [*DAMAGED, *WHOLE])
def test_put_refuses_only_a_value_that_has_lost_quotes(cloudctl, world, raw):
    arguments = (DAMAGED | WHOLE)[raw]
    with typed(raw):
        done = cloudctl("put", "k", *arguments)
        assert (done.status, world.value("k")) == ((2, None) if raw in DAMAGED else (0, arguments[0].encode()))
        assert (lost_quotes.HOW_TO_KEEP_QUOTES in done.err) == (raw in DAMAGED)
        assert (cloudctl("put", "--raw", "k", *arguments).err, world.value("k")) == ("", arguments[0].encode())


@pytest.mark.parametrize("raw", SPLIT)
def test_a_split_value_gets_the_same_explanation(cloudctl, raw):
    with typed(raw):
        done = cloudctl("put", "k", *SPLIT[raw])
    assert done.status == 2
    assert lost_quotes.HOW_TO_KEEP_QUOTES in done.err
    assert "needs quotes" not in done.err
    assert SPLIT[raw][0] not in done.err, "it may be a password"


def test_quotes_around_a_file_or_an_option_are_not_blamed_for_an_error(cloudctl):
    with typed('@"no file" --note="my note"'):
        done = cloudctl("put", "k", "@no file", "--note=my note")
    assert done.status == 2
    assert "double quotes" not in done.err


@given(st.lists(st.text('a "\\\t\n{'), min_size=1))
def test_arguments_that_a_program_has_escaped_lose_nothing(arguments):
    with typed(subprocess.list2cmdline(arguments)):
        assert not any(map(lost_quotes.has_lost_quotes, arguments))


@pytest.mark.skipif(sys.platform != "win32", reason="needs Windows")
@pytest.mark.parametrize("table", [DAMAGED, SPLIT, WHOLE], ids=["damaged", "split", "whole"])
def test_a_real_process_agrees_with_the_tables(table):
    program = (
        "import sys; from minicloud.cli.console.lost_quotes import has_lost_quotes; "
        "print(ascii(sys.argv[1:]), any(map(has_lost_quotes, sys.argv[1:])))"
    )
    line = " ".join([subprocess.list2cmdline([sys.executable, "-c", program]), *table])
    printed = subprocess.check_output(line, env=environment(), text=True, timeout=START_LIMIT_S)
    expected = [argument for arguments in table.values() for argument in arguments]
    assert printed == f"{expected!a} {table is not WHOLE}\n"
