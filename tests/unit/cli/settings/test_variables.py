"""Which settings become variables, and which keep a program from starting."""

import os
import sys

import pytest

from minicloud.cli.settings import names
from minicloud.cli.settings.names import InvalidSettings
from minicloud.cli.settings.variables import MAX_VARIABLE_BYTES, MAX_WINDOWS_CHARACTERS, NoSettings, VariableRules

MAX_LENGTH = MAX_WINDOWS_CHARACTERS if sys.platform == "win32" else MAX_VARIABLE_BYTES


def variables(values: dict[str, dict[str, bytes]], **rules: object) -> dict[str, str]:
    usual = {"name_prefix": "", "allowed": frozenset(), "allows_empty": False, "program": ["x"], "environment": {}}
    return VariableRules(**usual | rules).variables(values)


def refusal(values: dict[str, bytes], **rules: object) -> str:
    with pytest.raises(InvalidSettings) as caught:
        variables({"shop/": values}, **rules)
    assert "secret" not in caught.value.message
    return caught.value.message


def test_a_later_prefix_overrides_an_earlier_one() -> None:
    shared = {"shared/db/host": b"shared", "shared/region": b"eu"}
    shop = {"shop/db-host": b"own"}
    assert variables({"shared/": shared, "shop/": shop}) == {"DB_HOST": "own", "REGION": "eu"}
    assert variables({"shop/": shop, "shared/": shared}) == {"DB_HOST": "shared", "REGION": "eu"}


def test_a_value_that_is_overridden_does_no_harm() -> None:
    assert variables({"a/": {"a/x": b"\0"}, "b/": {"b/x": b""}}) == {"X": ""}


@pytest.mark.parametrize("keys", [{}, {"shop/": b"", "shop/db/": b""}], ids=["no keys", "only folders"])
def test_each_prefix_needs_a_setting(keys: dict[str, bytes]) -> None:
    values = {"shared/": {"shared/a": b"1"}, "shop/": keys}
    with pytest.raises(NoSettings, match="'shop/'"):
        variables(values)
    assert variables(values, allows_empty=True) == {"A": "1"}


@pytest.mark.parametrize(
    ("key", "name"),
    [
        ("path", "PATH"),
        ("ld/preload", "LD_PRELOAD"),
        ("dyld-insert-libraries", "DYLD_INSERT_LIBRARIES"),
        ("node/options", "NODE_OPTIONS"),
        ("pythonpath", "PYTHONPATH"),
        ("bash.env", "BASH_ENV"),
        ("ComSpec", "COMSPEC"),
        ("minicloud/server", "MINICLOUD_SERVER"),
        ("auth/token", "AUTH_TOKEN"),
        ("cloudctl/fence", "CLOUDCTL_FENCE"),
        ("https_proxy", "HTTPS_PROXY"),
    ],
)
def test_a_name_that_decides_on_code_or_cluster_must_be_allowed(key: str, name: str) -> None:
    values = {f"shop/{key}": b"secret"}
    message = refusal(values, allowed=frozenset({"EDITOR"}))
    assert f"'shop/{key}': {name} decides which" in message
    assert f"--allow {name}" in message
    assert variables({"shop/": values}, allowed=frozenset({name})) == {name: "secret"}
    assert variables({"shop/": values}, name_prefix="APP_") == {f"APP_{name}": "secret"}


def test_the_name_prefix_cannot_complete_such_a_name() -> None:
    assert "node_OPTIONS decides" in refusal({"shop/options": b"secret"}, name_prefix="node_")


@pytest.mark.parametrize("key", ["env", "node/env", "db/path", "ldap/url", "home/page", "port", "python/version"])
def test_similar_names_are_ordinary(key: str) -> None:
    assert variables({"shop/": {f"shop/{key}": b"1"}})


def test_all_invalid_values_are_named_at_once() -> None:
    message = refusal({"shop/a": b"secret\0", "shop/b": b"secret".ljust(MAX_LENGTH - 1), "shop/c": b"fine"})
    assert "'shop/a': the value has a NUL byte" in message
    assert "'shop/b': the value is too large" in message
    assert "shop/c" not in message


@pytest.mark.skipif(sys.platform == "win32", reason="Windows has no limit on the whole environment")
def test_values_that_are_too_large_together_are_refused() -> None:
    count = os.sysconf("SC_ARG_MAX") // 100_000
    values = {f"shop/k{number}": b"secret".ljust(100_000) for number in range(count)}
    assert "'shop/top': the environment would be" in refusal(values | {"shop/top": b"secret".ljust(100_001)})


@pytest.mark.skipif(sys.platform != "win32", reason="needs Windows: elsewhere, a variable holds bytes")
def test_windows_takes_only_text() -> None:
    assert "'shop/a': the value is not text" in refusal({"shop/a": b"secret\xff"})


def test_only_an_override_may_be_empty() -> None:
    shop = {"shop/host": b"db1"}
    assert variables({"shop/": shop, "berlin/": {}}, overrides=["berlin/"]) == {"HOST": "db1"}
    with pytest.raises(NoSettings, match=r"'berlin/'.* --override"):
        variables({"shop/": shop, "berlin/": {}})
    with pytest.raises(NoSettings, match=r"'shop/'.* --allow-empty"):
        variables({"shop/": {}, "berlin/": {"berlin/host": b"db2"}}, overrides=["berlin/"])


@pytest.mark.parametrize("name", ["http_proxy", "Path", "npm_config_script-shell", "LD_PRELOAD"])
def test_a_kept_name_is_guarded_in_any_case(name: str) -> None:
    values = {f"shop/{name}": b"secret"}
    assert f"--allow {name}" in refusal(values, keeps_names=True)
    assert variables({"shop/": values}, keeps_names=True, allowed={name.upper()}) == {name: "secret"}


@pytest.mark.parametrize(
    "values",
    [{"a/": {"a/Host": b"1", "a/host": b"2"}}, {"a/": {"a/Host": b"1"}, "b/": {"b/host": b"2"}}],
    ids=["one prefix", "two prefixes"],
)
def test_names_that_differ_in_case_are_refused_on_windows(values: dict, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(names, "NAMES_IGNORE_CASE", False)
    assert variables(values, keeps_names=True) == {"Host": "1", "host": "2"}
    monkeypatch.setattr(names, "NAMES_IGNORE_CASE", True)
    with pytest.raises(InvalidSettings, match=r"'a/Host' and './host' both give host"):
        variables(values, keeps_names=True)


DOTNET = {"expands_lists": True, "keeps_names": True}
"""The options ``--expand-lists --keep-names``."""


@pytest.mark.parametrize(
    ("value", "expected"),
    [
        ('["a", "é"]', {"L__0": "a", "L__1": "é"}),
        (
            " [1.10, 1e400, -0, true, null]\n",
            {"L__0": "1.10", "L__1": "1e400", "L__2": "-0", "L__3": "true", "L__4": ""},
        ),
        ('[{"Path": "/", "Limit": {"Per": 7}}]', {"L__0__Path": "/", "L__0__Limit__Per": "7"}),
        ('[[1, 2], {"In": [3]}]', {"L__0__0": "1", "L__0__1": "2", "L__1__In__0": "3"}),
        ('["[1]"]', {"L__0": "[1]"}),
        ("[[], {}, 1]", {"L__2": "1"}),
        ("[]", {}),
    ],
)
def test_each_item_of_a_list_becomes_a_variable(value: str, expected: dict[str, str]) -> None:
    values = {"shop/": {"shop/L": value.encode()}}
    assert variables(values, **DOTNET) == expected
    assert variables(values, keeps_names=True) == {"L": value}


@pytest.mark.parametrize("value", ["[::1]:80", "[1] and more", "[a, b]", '{"a": [1]}', '"[1]"', "7", ""])
def test_values_that_are_not_lists_stay_as_they_are(value: str) -> None:
    assert variables({"shop/": {"shop/L": value.encode()}}, **DOTNET) == {"L": value}


def test_the_names_of_items_are_converted_like_keys() -> None:
    values = {"shop/": {"shop/db/hosts": b'[{"max-size": 1}]'}}
    assert variables(values, expands_lists=True, name_prefix="App_") == {"App_DB_HOSTS_0_MAX_SIZE": "1"}


@pytest.mark.parametrize(
    ("override", "expected"),
    [
        ({"b/L": b'["x"]'}, {"L__0": "x"}),
        ({"b/L": b"[]"}, {}),
        ({"b/L": b"text"}, {"L": "text"}),
        ({"b/L/1": b"x"}, {"L__0": "a", "L__1": "x"}),
    ],
)
def test_a_later_prefix_overrides_a_whole_list_or_one_item(override: dict[str, bytes], expected: dict) -> None:
    assert variables({"a/": {"a/L": b'["a", "b"]'}, "b/": override}, **DOTNET) == expected


@pytest.mark.parametrize(
    ("values", "reason"),
    [
        ({"shop/L": b'["secret"]', "shop/L/0": b"secret"}, "'shop/L/0': this key and 'shop/L' both give L__0"),
        ({"shop/L": b'[{"a": "secret", "a": 2}]'}, "'shop/L': two fields of the list give L__0__a"),
        ({"shop/L": b'[{"a=b": "secret"}]'}, "'shop/L': the name of a variable cannot have '='"),
        ({"shop/L": '[{"é": "secret"}]'.encode()}, "'shop/L': the name of a variable has only ASCII"),
        ({"shop/L": rb'["secret\u0000"]'}, "'shop/L': the value has a NUL byte"),
        ({"shop/L": rb'["secret\ud800"]'}, "'shop/L': the item L__0 is not valid Unicode"),
        ({"shop/L": b'["%b"]' % b"secret".ljust(MAX_LENGTH)}, "'shop/L': the value is too large"),
        ({"shop/L": b"[" * 200_000 + b"]" * 200_000}, "'shop/L': the list is nested too deeply"),
        ({"shop/L": b'[{"%b": [%b0]}]' % (b"a" * 500_000, b"0," * 200_000)}, "'shop/L': the list is too large"),
        ({"shop/LD": b'["secret"]'}, "--allow LD__0"),
    ],
)
def test_the_rules_for_names_and_values_apply_to_items(values: dict[str, bytes], reason: str) -> None:
    assert reason in refusal(values, **DOTNET)


def test_fields_that_differ_in_case_are_refused_on_windows(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(names, "NAMES_IGNORE_CASE", True)
    with pytest.raises(InvalidSettings, match="both give L__0__a, since Windows ignores case"):
        variables({"shop/": {"shop/L": b'[{"A": 1, "a": 2}]'}}, **DOTNET)
