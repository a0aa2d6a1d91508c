"""``export --format`` writes files that are read as the same keys."""

import json
import shutil
import subprocess
import sys
from io import BytesIO, StringIO
from itertools import product
from pathlib import Path
from random import Random
from types import SimpleNamespace

import click
import pytest
from dotenv import dotenv_values
from ruamel.yaml import YAML

from minicloud.cli.formats.import_files import KeyFile, Purpose
from minicloud.cli.formats.settings_files import dump, warnings
from minicloud.cli.settings.names import Variable
from minicloud.parsing.text import BadInput, TextFile
from tests.support.scripted_servers import Network, raw
from tests.unit.cli.in_process import SERVER, Cloudctl

pytestmark = pytest.mark.medium

NAMES = ["a", "b", "/", "/", "key", "value", "revision", "header", "<<", "=", "#", " ", "é", "1", "no", "x" * 130, "["]
TEXTS = [*"'\"\\\\$`\n\t #=:~{}!*&", "C:", ".", "a", "n", "é", "007", "null", "$(x)", "${X}", "\n[a]\n", "---"]
SPECIAL = ["\r", "\x85", "\u2028", "\ufeff", "\0", "\x1b", "\xa0", "😀"]


def random_text(random: Random, pieces: list[str]) -> str:
    return "".join(random.choices(pieces, k=random.randint(0, 4)))


def settings(values: dict[str, bytes]) -> list[Variable]:
    return [Variable(name=name, key=name, value=value) for name, value in values.items()]


def as_apply_reads(content: bytes) -> dict[str, bytes]:
    return {
        one.key: one.value
        for _, one in KeyFile(TextFile(BytesIO(content)), purpose=Purpose.APPLY_SETTINGS).read().entries
    }


def variables(count: int) -> dict[str, bytes]:
    """Return random values that an env file can hold."""
    random, values = Random(1), {}
    for number in range(count):
        one = {f"V{number}": random_text(random, TEXTS + SPECIAL).encode()}
        try:
            dump("env", settings(one))
        except click.ClickException:
            continue
        values |= one
    assert len(values) > count / 2
    return values


@pytest.mark.thorough
@pytest.mark.parametrize("form", ["yaml", "json"])
def test_random_keys_are_read_as_they_were(form: str) -> None:
    random = Random(1)
    for _ in range(200):
        values = {random_text(random, NAMES): random_text(random, TEXTS + SPECIAL).encode() for _ in range(4)}
        assert as_apply_reads(dump(form, settings(values))) == values
        escaped = dump(form, settings(values), in_ascii=True)
        assert (escaped.isascii(), as_apply_reads(escaped)) == (True, values)


@pytest.mark.parametrize("form", ["yaml", "json"])
@pytest.mark.parametrize(
    "names", [[], ["key", "value", "revision"], ["header/revision"], ["a/" * 500], ["a", "a/b", "a/b/c", "a//d", "e/"]]
)
def test_keys_that_look_like_something_else_are_read_as_they_were(form: str, names: list[str]) -> None:
    values = dict.fromkeys(names, b"1")
    assert as_apply_reads(dump(form, settings(values))) == values


@pytest.mark.parametrize("form", ["yaml", "json"])
def test_keys_that_look_like_version_2_of_etcd_are_read_as_they_were(form: str) -> None:
    values = {"action": b"get", "node/key": b"/a", "node/modifiedIndex": b"4", "node/dir": b"true"}
    assert as_apply_reads(dump(form, settings(values))) == values


GATEWAY_HEADER = {"cluster_id": "11", "member_id": "12", "revision": "7", "raft_term": "2"}


@pytest.mark.parametrize("indent", [None, 2])
@pytest.mark.parametrize(
    "export",
    [
        {"header": GATEWAY_HEADER, "kvs": [{"key": "YQ==", "value": "MQ==", "version": "3"}], "count": "1"},
        {"header": GATEWAY_HEADER},
        {"header": {"revision": 7}},
        {"action": "get", "node": {"key": "/a", "value": "1", "modifiedIndex": 4, "createdIndex": 4}},
        {"action": "get", "node": {"dir": True, "nodes": [{"key": "/a", "value": "1"}]}},
    ],
    ids=["gateway", "gateway without keys", "etcdctl without keys", "key of version 2", "folder of version 2"],
)
def test_a_response_of_etcd_is_not_taken_for_settings(export: dict, indent: int | None) -> None:
    with pytest.raises(BadInput, match="export"):
        as_apply_reads(json.dumps(export, indent=indent).encode())


def test_yaml_holds_any_value() -> None:
    values = {"binary": b"\xff\0", "like a path": b"C:\temp"}
    assert as_apply_reads(dump("yaml", settings(values))) == values


@pytest.mark.parametrize("text", ["Q:\nÉté? \nA:\n", "Q:\nÉté?\n", 'C:\temp "a" \\', "\\" + "a" * 400 + "\tb"])
def test_text_whose_escapes_look_like_a_windows_path_stays_text(text: str) -> None:
    values = {"first": text.encode(), "second": b"a\tb"}
    content = dump("yaml", settings(values))
    assert as_apply_reads(content) == values
    assert YAML(typ="safe").load(content)["first"] == text
    assert rb'second: "a\tb"' in content


def test_variables_are_read_as_they_were() -> None:
    values = variables(1000)
    assert as_apply_reads(dump("env", settings(values))) == values


@pytest.mark.skipif(sys.platform == "win32", reason="needs a POSIX shell")
def test_shells_read_variables_as_text(tmp_path: Path) -> None:
    values = variables(1000) | {"FIRST": b"=ls", "LATER": b"/bin:=ls"}
    (tmp_path / "env").write_bytes(dump("env", settings(values)))
    script = ". ./env; printf '%s\\0' " + " ".join(f'"${name}"' for name in values)
    for shell in ["sh", *filter(shutil.which, ("bash", "zsh"))]:
        done = subprocess.run([shell, "-c", script], cwd=tmp_path, capture_output=True, check=True)
        assert (done.stdout.split(b"\0")[:-1], done.stderr) == (list(values.values()), b""), shell


def test_what_zsh_would_expand_is_quoted() -> None:
    assert dump("env", settings({"A": b"=ls", "B": b"/bin:=ls", "C": b"YQ=="})) == b"A='=ls'\nB='/bin:=ls'\nC=YQ==\n"


def test_a_warning_names_exactly_the_keys_that_python_dotenv_misreads() -> None:
    values = variables(300) | {"DEFAULT": b"${X:-1}", "NO_VARIABLE": b"${X:1} ${"}
    read = dotenv_values(stream=StringIO(dump("env", settings(values)).decode()))
    misread = [name for name, value in values.items() if read[name] != value.decode()]
    assert [warning.split("'")[1] for warning in warnings("env", settings(values))] == misread != []


def test_yaml_of_any_version_reads_text_as_text() -> None:
    texts = ["08540", "12e4567", "1e3", "0o17", "-.5", "+1_0e3", "0b1", "y", "N", "1.", ".NaN", "-_", "1:30", "1.2.3"]
    values = {text: text.encode() for text in texts}
    written = dump("yaml", settings(values)).decode()
    for directive in ("%YAML 1.1\n", "%YAML 1.2\n"):
        assert YAML(typ="safe", pure=True).load(directive + written) == {text: text for text in texts}
    assert "\n1.2.3: 1.2.3\n" in written


@pytest.mark.parametrize("text", ["80,443", "1,000.5", "0x1,F", "08:30", "0:30:15.5", ":8080", "nO", "nULL", ".iNf"])
def test_what_ruby_would_not_read_as_text_is_quoted(text: str) -> None:
    assert dump("yaml", settings({text: text.encode()})).decode() == f"---\n'{text}': '{text}'\n"


@pytest.mark.parametrize("form", ["yaml", "json"])
def test_true_and_false_are_booleans(form: str) -> None:
    values = {"key": b"false", "value": b"False", "revision": b"true", "true": b"no"}
    content = dump(form, settings(values))
    assert YAML(typ="safe").load(content) == {"key": False, "value": "False", "revision": True, "true": "no"}
    assert as_apply_reads(content) == values


def test_an_empty_variable_below_a_secret_is_read_as_it_was() -> None:
    values = {"SECRET": b"aB1" * 16, "KEY": b"", "apiKeys": b""}
    assert as_apply_reads(dump("env", settings(values))) == values


def serve(network: Network, *lines: dict[str, object]) -> None:
    body = "".join(f"{json.dumps(line | {'revision': 4})}\n" for line in lines)
    network.serve(SERVER, always=raw(200, body.encode(), content_type="application/x-ndjson"))


@pytest.mark.parametrize("form", ["yaml", "json"])
def test_a_pipe_gets_ascii_and_a_file_stays_readable(network, cloudctl, tmp_path: Path, form: str) -> None:
    serve(network, {"key": "app/größe", "value": "東京 🙂\n€\n"})
    piped = cloudctl("export", "app/", "--format", form).out
    assert (piped.isascii(), as_apply_reads(piped)) == (True, {"größe": "東京 🙂\n€\n".encode()})
    cloudctl("export", "app/", "--format", form, "--to", str(tmp_path / "out"))
    assert "東京 🙂".encode() in (tmp_path / "out").read_bytes()


def test_on_windows_a_pipe_gets_an_env_file_only_in_ascii(network, cloudctl, monkeypatch, tmp_path: Path) -> None:
    as_env = ("export", "app/", "--format", "env")
    serve(network, {"key": "app/A", "value": "1"}, {"key": "app/B", "value": "café"})
    monkeypatch.setattr("minicloud.cli.commands.export.sys", SimpleNamespace(platform="linux"))
    assert cloudctl(*as_env).out == "A=1\nB='café'\n".encode()
    monkeypatch.setattr("minicloud.cli.commands.export.sys", SimpleNamespace(platform="win32"))
    refused = cloudctl(*as_env)
    assert (refused.status, refused.out) == (1, b"")
    assert "'app/B'" in refused.err and "--to" in refused.err and "caf" not in refused.err
    assert cloudctl(*as_env, "--to", str(tmp_path / "out")).status == 0
    serve(network, {"key": "app/A", "value": "1"})
    assert cloudctl(*as_env).out == b"A=1\n"


def test_the_keys_are_relative_and_those_that_expire_are_left_out(network: Network, cloudctl: Cloudctl) -> None:
    serve(
        network,
        {"key": "app/db/port", "value": "5432", "flags": 7},
        {"key": "app/motd", "value": "one\ntwo\n"},
        {"key": "app/session", "value": "", "expires_in": "3s", "lease": 2},
        {"key": "app/lock", "value": "", "expires_in": "3s", "lock": True},
    )
    done = cloudctl("export", "app/", "--format", "yaml")
    assert done.out == b"---\ndb:\n  port: '5432'\nmotd: |\n  one\n  two\n"
    assert done.err == "Left out: 2 keys with a TTL or a lease.\n"
    assert cloudctl("export", "app", "--format", "yaml").status == 2


@pytest.mark.parametrize(
    ("form", "line"),
    [
        ("json", {"key": "app/B", "value_base64": "/w=="}),
        ("env", {"key": "app/B", "value_base64": "/w=="}),
        ("env", {"key": "app/db/port", "value": "1"}),
        ("env", {"key": "app/B", "value": "a\r\n"}),
        ("env", {"key": "app/B", "value": "it's `x`"}),
    ],
)
def test_what_a_format_cannot_hold_is_refused_by_name(network, cloudctl, tmp_path: Path, form: str, line) -> None:
    serve(network, {"key": "app/A", "value": "1"}, line)
    done = cloudctl("export", "app/", "--format", form, "--to", str(tmp_path / "out"))
    assert (done.status, list(tmp_path.iterdir())) == (1, [])
    assert repr(line["key"]) in done.err and "app/A" not in done.err


def test_the_warning_about_python_dotenv_goes_to_stderr(network: Network, cloudctl: Cloudctl) -> None:
    serve(network, {"key": "app/A", "value": "$1"}, {"key": "app/B", "value": "${HOME}"})
    done = cloudctl("export", "app/", "--format", "env")
    assert (done.status, done.out) == (0, b"A='$1'\nB='${HOME}'\n")
    assert done.err.startswith("Warning: python-dotenv reads 'app/B' differently") and "app/A" not in done.err


def test_keys_become_the_variables_of_run(network: Network, cloudctl: Cloudctl) -> None:
    serve(network, {"key": "app/db/", "value": ""}, {"key": "app/db/host-name", "value": "a b"})
    as_env = ("export", "app/", "--format", "env")
    assert "--as-variables" in cloudctl(*as_env).err
    assert cloudctl(*as_env, "--as-variables").out == b"DB_HOST_NAME='a b'\n"
    assert cloudctl(*as_env, "--as-variables", "--name-prefix", "APP_").out == b"APP_DB_HOST_NAME='a b'\n"
    assert cloudctl(*as_env, "--name-prefix", "APP_").status == 2
    assert cloudctl("export", "app/", "--format", "json", "--as-variables").status == 2


def test_a_variable_that_run_would_refuse_gets_a_warning(network: Network, cloudctl: Cloudctl) -> None:
    serve(network, {"key": "app/host", "value": "1"}, {"key": "app/ld/preload", "value": "secret"})
    as_variables = ("export", "app/", "--format", "env", "--as-variables")
    done = cloudctl(*as_variables)
    assert (done.status, done.out) == (0, b"HOST=1\nLD_PRELOAD=secret\n")
    assert done.err.startswith("Warning: 'app/ld/preload' becomes LD_PRELOAD, which decides which code runs.")
    assert "secret" not in done.err and "app/host" not in done.err
    assert cloudctl(*as_variables, "--name-prefix", "APP_").err == ""


@pytest.mark.parametrize("line", [{"key": "app/db.host", "value": "2"}, {"key": "app/db/port", "value": "\0"}])
def test_a_key_that_cannot_be_a_variable_is_named(network: Network, cloudctl: Cloudctl, line) -> None:
    serve(network, {"key": "app/db/host", "value": "1"}, line)
    done = cloudctl("export", "app/", "--format", "env", "--as-variables")
    assert (done.status, done.out) == (1, b"")
    assert repr(line["key"]) in done.err


def test_an_empty_value_has_no_quotes_which_docker_would_keep() -> None:
    assert dump("env", settings({"A": b"", "B": b"1"})) == b"A=\nB=1\n"


def test_an_export_can_keep_names(network: Network, cloudctl: Cloudctl) -> None:
    serve(network, {"key": "app/Db/Host", "value": "1"}, {"key": "app/http_proxy", "value": "2"})
    done = cloudctl("export", "app/", "--format", "env", "--as-variables", "--keep-names")
    assert (done.status, done.out) == (0, b"Db__Host=1\nhttp_proxy=2\n")
    assert "becomes http_proxy, which decides" in done.err
    assert cloudctl("export", "app/", "--format", "env", "--keep-names").status == 2


def test_a_colon_in_a_kept_name_counts_as_a_slash(network: Network, cloudctl: Cloudctl) -> None:
    as_variables = ("export", "app/", "--format", "env", "--as-variables", "--keep-names", "--expand-lists")
    serve(network, {"key": "app/Db:Host", "value": "1"}, {"key": "app/Rules", "value": '[{"Match:Port": 2}]'})
    assert cloudctl(*as_variables).out == b"Db__Host=1\nRules__0__Match__Port=2\n"
    serve(network, {"key": "app/Db/Host", "value": "1"}, {"key": "app/Db:Host", "value": "2"})
    assert "both give Db__Host" in cloudctl(*as_variables).err


@pytest.mark.parametrize("key", ["app/Microsoft.AspNetCore", "app/log-level"])
def test_an_export_refuses_a_kept_name_that_a_shell_cannot_read(network: Network, cloudctl: Cloudctl, key) -> None:
    serve(network, {"key": key, "value": "1"})
    done = cloudctl("export", "app/", "--format", "env", "--as-variables", "--keep-names")
    assert (done.status, done.out) == (1, b"")
    assert f"{key!r}: a shell cannot read" in done.err


def test_an_export_can_expand_lists(network: Network, cloudctl: Cloudctl) -> None:
    as_variables = ("export", "app/", "--format", "env", "--as-variables", "--keep-names", "--expand-lists")
    serve(network, {"key": "app/Rules", "value": '[{"Path": "/a b"}, 7]'})
    assert cloudctl(*as_variables).out == b"Rules__0__Path='/a b'\nRules__1=7\n"
    assert cloudctl("export", "app/", "--format", "env", "--expand-lists").status == 2
    serve(network, {"key": "app/Rules", "value": '[{"log-level": 1}]'})
    done = cloudctl(*as_variables)
    assert (done.status, done.out) == (1, b"")
    assert "'app/Rules': a shell cannot read the name Rules__0__log-level" in done.err


@pytest.mark.parametrize("start", ["C:", "d:", ".", "..", "\\a", "\\\\a"])
def test_an_env_file_holds_values_that_begin_like_a_windows_path(start: str) -> None:
    for rest in product(["", "\\", '"', "'", "$", "temp", "\n"], repeat=3):
        values = {"A": (start + "".join(rest)).encode()}
        assert as_apply_reads(dump("env", settings(values))) == values


def test_yaml_keeps_emoji_readable() -> None:
    written = dump("yaml", settings({"🎉": "Hi 😀\nthere".encode(), "private": "\ue000\ue001".encode()}))
    assert written.decode() == '---\n🎉: |-\n  Hi 😀\n  there\nprivate: "\ue000\ue001"\n'
