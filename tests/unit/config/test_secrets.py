"""Lists of tokens and secrets, and their files."""

from pathlib import Path

import pytest

from tests.support.saved_files import SAVED


def test_tokens_and_secrets_may_be_lists(load) -> None:
    settings = load("auth_token: [old, '${NEW}', old]\ncluster_secret:\n- 007\n- a, b\n", {"NEW": "new"})
    assert (settings.tokens, settings.secrets) == (("old", "new"), ("007", "a, b"))
    assert "007" not in repr(settings)


@pytest.mark.parametrize(
    ("text", "tokens"),
    [("[a, b]", ("a", "b")), ('["a","b"]', ("a", "b")), ("a,b", ("a,b",)), ("[a]", ("[a]",)), ("[a,b", ("[a,b",))],
)
def test_a_variable_is_a_list_only_with_brackets_and_a_comma(load, text: str, tokens: tuple[str, ...]) -> None:
    settings = load("", {"AUTH_TOKEN": text, "MINICLOUD_CLUSTER_SECRET": text})
    assert settings.tokens == settings.secrets == tokens


@pytest.mark.parametrize("key", ["auth_token", "cluster_secret"])
@pytest.mark.parametrize(
    "value", ["[]", "[Kq7, '']", "[Kq7, null]", "[Kq7, false]", "[a, {Kq7: b}]", "[a, *Kq7]", f"[{'Kq7, ' * 9}]"]
)
def test_a_bad_list_is_rejected_without_being_shown(complaint, key: str, value: str) -> None:
    assert "Kq7" not in complaint(f"{key}: {value}\n")
    if "," in value:
        assert "Kq7" not in complaint("", {f"MINICLOUD_{key.upper()}": value})


@pytest.mark.parametrize("saved", SAVED)
def test_a_file_has_one_value_on_each_line(load, saved: str) -> None:
    Path("values").write_bytes(SAVED[saved]("# since May\nnew=\n#retired\nold\n"))
    settings = load("auth_token_file: values\ncluster_secret_file: values\nauth_reads: true\n")
    assert settings.tokens == settings.secrets == ("new=", "old")


def test_a_file_of_variables_serves_both_settings(load) -> None:
    Path("values").write_text("OTHER=x\nexport AUTH_TOKEN='#a'\nMINICLOUD_CLUSTER_SECRET=b c\n")
    settings = load("auth_token_file: values\ncluster_secret_file: values\n")
    assert (settings.tokens, settings.secrets) == (("#a",), ("b c",))


@pytest.mark.parametrize(
    "content",
    [
        b"",
        b"#Kq7\n",
        b"Kq7 x\n",
        b"Kq7\xff",
        b"Kq7\n" * 9,
        b"Kq7" * 30_000,
        b"AUTH_TOKEN='Kq7",
        b"MINICLOUD_CLUSTER_SECRET=Kq7",
    ],
    ids=lambda content: repr(content[:12]),
)
def test_a_bad_file_is_named_but_not_quoted(complaint, content: bytes) -> None:
    Path("values").write_bytes(content)
    line = complaint("auth_token_file: values\n")
    assert line.startswith("auth_token_file: values: ")
    assert "Kq7" not in line


@pytest.mark.parametrize("text", ["[old, new]", "- old\n- new\n", "MINICLOUD_CLUSTER_SECRET=[old,new]"])
def test_a_list_in_yaml_is_not_taken_for_a_secret(complaint, text: str) -> None:
    Path("values").write_text(text)
    assert complaint("cluster_secret_file: values\n").endswith("one value on each line, not a list in YAML")


@pytest.mark.parametrize(
    "text",
    [
        "-----BEGIN PRIVATE KEY-----\nKq7\n-----END PRIVATE KEY-----\n",
        "cluster_secret: Kq7\n",
        "cluster_secret:\n  Kq7\n",
        '{\n  "cluster_secret": "Kq7"\n}\n',
        '[\n  "Kq7"\n]\n',
    ],
)
def test_the_lines_of_another_kind_of_file_are_not_taken_for_secrets(complaint, text: str) -> None:
    Path("values").write_text(text)
    line = complaint("cluster_secret_file: values\n")
    assert line.endswith("not a file in PEM, YAML or JSON")
    assert "Kq7" not in line


def test_a_secret_in_a_file_may_have_punctuation(load) -> None:
    Path("values").write_text("a:b\n{c\n--d, e\n")
    assert load("cluster_secret_file: values\n").secrets == ("a:b", "{c", "--d, e")


def test_a_value_and_its_file_exclude_each_other(complaint) -> None:
    Path("values").write_text("a")
    line = complaint("auth_token_file: values\n", {"AUTH_TOKEN": "b"})
    assert line == "environment: AUTH_TOKEN: expected no value, because auth_token_file is set"


def test_a_token_in_place_of_its_file_is_not_shown(complaint) -> None:
    assert complaint("auth_token_file: Kq7\n") == "node.yaml: auth_token_file: expected the path of a file that exists"


def test_listening_for_peers_on_all_interfaces_needs_a_secret(complaint) -> None:
    assert "because raft_listen_addr 0.0.0.0:9011 can be reached" in complaint("raft_listen_addr: 0.0.0.0:9011\n")
