"""Quotes, variables, home folders and secrets with characters that mean something in YAML."""

import string
from pathlib import Path
from random import Random

import pytest

from minicloud.config import ConfigError

SECRETS = ("auth_token", "cluster_secret")


@pytest.fixture
def home(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    for name in ("HOME", "USERPROFILE"):
        monkeypatch.setenv(name, str(tmp_path / "home"))
    (tmp_path / "home").mkdir()
    return tmp_path / "home"


@pytest.mark.parametrize(
    ("written", "clean"),
    [
        ('bootstrap: "true"', "bootstrap: true"),
        ("bootstrap: Yes", "bootstrap: true"),
        ("bootstrap: 'false'", "bootstrap: false"),
        ("heartbeat_ms: '50'", "heartbeat_ms: 50"),
        ("heartbeat_ms: 050", "heartbeat_ms: 50"),
        ("heartbeat_ms: 50ms", "heartbeat_ms: 50"),
        ("election_timeout_ms: ['600', 1.5s]", "election_timeout_ms: [600, 1500]"),
        ("max_value_bytes: 1_000", "max_value_bytes: 1000"),
        ("max_store_bytes: 2GiB", "max_store_bytes: 2147483648"),
        ("max_store_bytes: 1.5 gi", "max_store_bytes: 1610612736"),
        ("max_value_bytes: 500kB", "max_value_bytes: 500000"),
        ("max_value_bytes: 10 B", "max_value_bytes: 10"),
        ("max_value_bytes: 0x400", "max_value_bytes: 1024"),
        ("data_dir: 2024-01-31", "data_dir: '2024-01-31'"),
        ("heartbeat_ms:\t50\t# short\n\t\n\t# more\nbootstrap: true\t", "heartbeat_ms: 50\nbootstrap: true"),
        ("election_timeout_ms: [\n\t600,\t900\n]", "election_timeout_ms: [600, 900]"),
        ("auth_token:", ""),
        ("auth_token: ''", ""),
        ("auth_token:  # AUTH_TOKEN sets it", ""),
        ("auth_token: &both abc\ncluster_secret: *both", "auth_token: abc\ncluster_secret: abc"),
    ],
)
def test_other_spellings_mean_the_same(load, written: str, clean: str) -> None:
    assert load(written) == load(clean)


@pytest.mark.parametrize("text", ["1", "007", "1.10", "0x1F", "1_000", "1e3", "2024-01-45"])
def test_unquoted_digits_are_text_as_written(load, text: str) -> None:
    settings = load(f"node_id: {text}\nlisten_addr: 127.0.0.1:1\nauth_token: {text}\n", whole=True)
    assert (settings.node_id, settings.auth_token) == (text, text)
    assert type(settings.node_id) is type(settings.auth_token) is str


def test_variables_are_expanded_once(load) -> None:
    settings = load(
        "auth_token: ${KV_TOKEN}\nheartbeat_ms: ${BEAT}\ncluster_secret: $${NOT}-${UNSET:-x}\njoin_url:\n- http://${MINICLOUD_PEER}:1\n",
        {"KV_TOKEN": "#a${BEAT}", "BEAT": "50", "MINICLOUD_PEER": "b"},
    )
    assert (settings.auth_token, settings.heartbeat_ms) == ("#a${BEAT}", 50)
    assert (settings.cluster_secret, settings.join_url) == ("${NOT}-x", ("http://b:1",))


@pytest.mark.parametrize("environ", [{}, {"KV_TOKEN": ""}])
def test_a_missing_variable_is_an_error_unless_the_key_is_overridden(load, complaint, environ) -> None:
    text = "auth_token: ${KV_TOKEN}"
    assert "auth_token: expected the environment variable KV_TOKEN to be set" in complaint(text, environ)
    assert load(text, environ | {"AUTH_TOKEN": "${literal}"}).auth_token == "${literal}"


@pytest.mark.parametrize("text", ["$KV_TOKEN", "'%KV_TOKEN%'", "$env:KV_TOKEN", "${env:KV_TOKEN}"])
def test_a_variable_in_the_syntax_of_a_shell_does_not_become_the_token(complaint, text: str) -> None:
    assert "auth_token: expected ${" in complaint(f"auth_token: {text}", {"KV_TOKEN": "abc"})


def test_a_tilde_is_the_home_folder(load, home: Path) -> None:
    (home / "ca.pem").write_text("")
    settings = load("data_dir: ~/data\ntls: {ca: ~/ca.pem}")
    assert (settings.data_dir, settings.tls.ca) == (home / "data", home / "ca.pem")
    assert load(environ={"MINICLOUD_DATA_DIR": "~/other"}).data_dir == home / "other"


@pytest.mark.parametrize("name", ["~/data", "${PLACE}/data"])
def test_a_node_keeps_the_folder_that_an_older_release_made_under_the_unexpanded_name(
    load, home, tmp_path, name
) -> None:
    (tmp_path / name).mkdir(parents=True)
    assert load(f"data_dir: {name}", {"PLACE": "elsewhere"}).data_dir == Path(name)


@pytest.mark.parametrize("path", [r"D:\temp\node1", r"C:\Users\ann", r"D:\data", r"C:\Program Files", r"D:\Node"])
def test_a_windows_path_needs_single_quotes_or_none(load, complaint, path: str) -> None:
    assert "single quotes" in complaint(f'data_dir: "{path}"')
    assert load(f"data_dir: '{path}'").data_dir == load(f"data_dir: {path}").data_dir == Path(path)


@pytest.mark.parametrize("key", SECRETS)
@pytest.mark.parametrize("first", "#&!*|>@%`")
def test_a_secret_that_yaml_would_swallow_is_an_error(load, complaint, key: str, first: str) -> None:
    line = complaint(f"{key}: {first}Kq7xPw2\n")
    assert "single quotes" in line
    assert "Kq7" not in line
    assert getattr(load(f"{key}: '{first}Kq7xPw2'\n"), key) == f"{first}Kq7xPw2"


def test_false_is_not_taken_for_a_token(complaint) -> None:
    assert "omit the key" in complaint("auth_token: false")


@pytest.mark.parametrize(
    "text",
    [
        "Kq7xPw2",
        "auth_token:Kq7xPw2",
        "{auth_token:Kq7xPw2}",
        "node_id: a\n  auth_token:Kq7xPw2",
        "node_id: a\nlisten_addr: a:1\nauth_token: x${Kq7xPw2}",
        "node_id: a\nlisten_addr: a:1\njoin_url: http://me:Kq7xPw2@a:1",
        "node_id: a\nlisten_addr: a:1\njoin_url: me:Kq7xPw2@a:1",
    ],
)
def test_a_misplaced_secret_is_not_shown(complaint, text: str) -> None:
    assert "Kq7" not in complaint(text, whole=True)


@pytest.mark.parametrize(
    "text",
    [
        "auth_token: a${KQ7}b",
        "cluster_secret: ${KQ7}b",
        "auth_tokn: a${KQ7}b",
        "tls: {auth_token: 'a${KQ7}b'}",
        "join_url: http://me:a${KQ7}b@a:1",
        "auth_token: $KQ7_SET-b",
        "auth_token: a${KQ7_BINARY}b",
    ],
)
def test_a_part_of_a_secret_that_looks_like_a_variable_is_not_shown(complaint, text: str) -> None:
    message = complaint(text, {"KQ7_SET": "x", "KQ7_BINARY": "\udcff"})
    assert "${" in message
    assert "KQ7" not in message


def test_a_missing_variable_in_a_value_that_is_no_secret_is_named(complaint) -> None:
    assert "the environment variable PEER to be set" in complaint("join_url: ['http://${PEER}:1']")


@pytest.mark.thorough
def test_a_random_secret_is_read_as_written_or_rejected_without_being_shown(load) -> None:
    random = Random(1)
    accepted = 0
    for _ in range(200):
        key = random.choice(SECRETS)
        before, after = ("".join(random.choices(string.punctuation, k=random.randint(0, 2))) for _ in range(2))
        secret = f"{before}Kq7xPw2{after}"
        try:
            read = getattr(load(f"{key}: {secret}\r\n"), key)
        except ConfigError as error:
            assert "Kq7" not in str(error), secret
        else:
            assert read == secret or secret[0] in "'\"", secret
            accepted += 1
    assert 50 < accepted < 200


def test_aliases_cannot_make_a_huge_value(complaint) -> None:
    levels = [f"&a{level + 1} [{', '.join([f'*a{level}'] * 9)}]" for level in range(12)]
    assert "at most 10000 values" in complaint(f"allowed_hosts: [&a0 x, {', '.join(levels[:5])}]")
    assert "the aliases stand for more" in complaint(f"allowed_hosts: [&a0 x, {', '.join(levels)}]")


def test_a_line_that_was_appended_to_utf16_is_neither_lost_nor_a_secret(complaint) -> None:
    config = "node_id: a\r\nlisten_addr: 127.0.0.1:1 # HTTP".encode("utf-16") + b"\r\nauth_token: Kq7xPw\r\n"
    assert "in one encoding" in complaint(config, whole=True)
    Path("secrets").write_bytes("old\r\n".encode("utf-16") + b"Kq7xPw\r\n")
    assert "in one encoding" in complaint("cluster_secret_file: secrets")


@pytest.mark.parametrize("name", ["key", "peer_key"])
def test_a_private_key_in_place_of_its_path_is_not_shown(complaint, name: str) -> None:
    pem = "-----BEGIN PRIVATE KEY-----\nKq7xPw2\n-----END PRIVATE KEY-----\n"
    message = complaint(f"tls:\n  {name}: ${{KEY}}\n", {"KEY": pem})
    assert "save this text in a file" in message
    assert "Kq7" not in message


@pytest.mark.parametrize("key", SECRETS)
def test_a_swallowed_secret_on_the_next_line_is_an_error(complaint, key: str) -> None:
    assert "single quotes" in complaint(f"{key}:\n  &Kq7xPw2\n")


@pytest.mark.parametrize(
    ("text", "message"),
    [
        ("raft_addr: [::1]:9011", "put [::1]:9001 or ${NAME} in single quotes"),
        ("auth_token: [${OLD}, ${NEW}]", "put [::1]:9001 or ${NAME} in single quotes"),
        ("bootstrap:true\n\nheartbeat_ms: 50", "line 3, column 1: expected valid YAML: expected NAME: value"),
        ("data_dir: 'a\nheartbeat_ms: 50\n", "line 3, column 11: expected valid YAML: expected a closing quote"),
        ("tls:\n    cert: a\n  key: b", "line 5, column 3: expected valid YAML: check the indentation"),
        ("advertise_addr: http://10.0.0.1:9001", "not a URL"),
    ],
)
def test_a_usual_slip_is_named_in_its_line(complaint, text: str, message: str) -> None:
    assert message in complaint(text)


@pytest.mark.parametrize("text", ["auth_token:\t#Kq7xPw2", "auth_token: Kq7\txPw2", "tls:\n  ca:\n\tKq7"])
def test_a_tab_does_not_change_a_value(complaint, text: str) -> None:
    assert "Kq7" not in complaint(text)


@pytest.mark.parametrize("key", SECRETS)
@pytest.mark.parametrize("text", ["KV_TOKEN=Kq7xPw2\nDEBUG=true\n", '$env:AUTH_TOKEN="Kq7xPw2"\n'])
def test_other_variables_of_an_env_file_do_not_become_secrets(load, complaint, key: str, text: str) -> None:
    Path("secrets").write_text(text)
    message = complaint(f"{key}_file: secrets")
    assert "line 1: expected a secret alone or after" in message
    assert "Kq7" not in message
    Path("secrets").write_text("KQ7XPW2=\nKQ7XPW==\n")
    assert getattr(load(f"{key}_file: secrets"), key) == ("KQ7XPW2=", "KQ7XPW==")
