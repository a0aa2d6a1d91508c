"""An invalid config is rejected with one line: the file (or the variable), the key and what was expected."""

import re
from pathlib import Path

import pytest

from minicloud.config import ConfigError, load_settings

REMOTE = "node_id: n\nlisten_addr: 192.168.0.1:9001\n"
WILDCARD = "node_id: n\nlisten_addr: 0.0.0.0:9001\nallow_open_writes: true\ncluster_secret: s\n"


@pytest.mark.parametrize(
    ("text", "line"),
    [
        ("heartbeat: 5\n", "heartbeat: expected a known key; did you mean heartbeat_ms?"),
        ("Bootstrap: true\n", "Bootstrap: expected a known key; did you mean bootstrap?"),
        ("bootstrap: 1\n", "bootstrap: expected true or false, got 1"),
        ("bootstrap: 'maybe'\n", "bootstrap: expected true or false, got 'maybe'"),
        ("heartbeat_ms: fast\n", "heartbeat_ms: expected a whole number from 10 to 600000, got 'fast'"),
        ("heartbeat_ms: 9\n", "heartbeat_ms: expected a whole number from 10 to 600000, got 9"),
        ("heartbeat_ms: 50.5\n", "heartbeat_ms: expected a whole number from 10 to 600000, got 50.5"),
        ("snapshot_entries: true\n", "snapshot_entries: expected auto or a whole number from 1 to 10000000, got true"),
        ("max_value_bytes: 9MiB\n", "max_value_bytes: expected a whole number from 1 to 8388608, got 9437184"),
        (
            "max_value_bytes: 2M\n",
            "max_value_bytes: expected a whole number from 1 to 8388608, got '2M'; write a size as 512KiB, 8MiB or 2GiB",
        ),
        ("max_value_bytes: 8388609\n", "max_value_bytes: expected a whole number from 1 to 8388608, got 8388609"),
        ("auth_token: [[a]]\n", "auth_token: expected 1 to 8 tokens, each of at most 4096 printable"),
        ("data_dir: false\n", "data_dir: expected a path, got false"),
        ('data_dir: "a\\0b"\n', "data_dir: expected a path, got 'a\\x00b'"),
        ("log_format: xml\n", "log_format: expected text or json, got 'xml'"),
        ("follower_writes: [forward]\n", "follower_writes: expected redirect or forward, got a list"),
        ("raft_addr: 0.0.0.0:9011\n", "raft_addr: expected an address that other nodes can connect to, not 0.0.0.0;"),
        ("raft_addr: '[::]:9011'\n", "raft_addr: expected an address that other nodes can connect to, not ::;"),
        ("raft_addr: nowhere\n", "raft_addr: expected host:port, such as 127.0.0.1:9001, got 'nowhere'"),
        ("raft_addr: 127.0.0.1:9001\n", "raft_addr: expected another port than listen_addr (127.0.0.1:9001)"),
        ("advertise_addr: 0.0.0.0:9001\n", "advertise_addr: expected an address that others can connect to"),
        ("election_timeout_ms: 500\n", "election_timeout_ms: expected a list of two whole numbers from 1 to 600000,"),
        ("election_timeout_ms: [1, 2, 3]\n", "election_timeout_ms: expected a list of two whole numbers"),
        (
            "election_timeout_ms: [500, 500]\n",
            "election_timeout_ms: expected [shortest, longest] with shortest < longest",
        ),
        (
            "election_timeout_ms: [900, 500]\n",
            "election_timeout_ms: expected [shortest, longest] with shortest < longest",
        ),
        (
            "heartbeat_ms: 167\n",
            "heartbeat_ms: expected at most 166, a third of the shortest election timeout (500 ms)",
        ),
        ("election_timeout_ms: [90, 100]\n", "heartbeat_ms: expected at most 30"),
        (
            "join_url: 127.0.0.1:9001\n",
            "join_url: expected the HTTP address of a member, such as http://127.0.0.1:9001",
        ),
        ("join_url: ftp://a:1\n", "join_url: expected the HTTP address of a member"),
        ("join_url: http://\n", "join_url: expected the HTTP address of a member"),
        ("join_url: http://a:99999\n", "join_url: expected the HTTP address of a member"),
        ("join_url: http://me:pass@a:1\n", "join_url: expected the HTTP address of a member"),
        ("join_url: http://a:1/?x=1\n", "join_url: expected the HTTP address of a member"),
        ("join_url: [[a]]\n", "join_url: expected an http:// URL, or several (a list, or commas between them)"),
        ("allowed_hosts: {a: b}\n", "allowed_hosts: expected a host name, or several (a list, or commas"),
        ("auth_reads: true\n", "auth_token: expected a token, because auth_reads is true"),
        ("tls: yes\n", "tls: expected a mapping, got true"),
        ("tls: {certificate: x}\n", "tls.certificate: expected a known key; did you mean cert?"),
        ("tls: {zzz: x}\n", "tls.zzz: expected a known key, one of ca, cert, key, peer_ca, peer_cert, peer_key"),
        ("tls: {cert: none.pem}\n", "tls.cert: expected the path of a PEM file that exists, got 'none.pem'"),
        ("tls: {cert: node.yaml}\n", "tls.key: expected a PEM file: cert, key must be set together"),
        (
            "tls: {peer_ca: node.yaml}\n",
            "tls.peer_cert: expected a PEM file: peer_cert, peer_key, peer_ca must be set together",
        ),
    ],
)
def test_the_error_names_the_key_and_what_was_expected(complaint, text: str, line: str) -> None:
    assert complaint(text).startswith(f"node.yaml: {line}")


@pytest.mark.parametrize(
    ("text", "line"),
    [
        ("", "expected a YAML mapping of keys to values, got nothing"),
        ("- a\n", "expected a YAML mapping of keys to values, got a list"),
        ("just words\n", "expected a YAML mapping of keys to values, got text"),
        ("1: a\n", "expected keys that are words, got 1"),
        ("a: b: c\n", "line 1, column 5: expected valid YAML: mapping values are not allowed here"),
        ("node_id: a\nnode_id: b\n", "line 2, column 1: expected valid YAML: the key 'node_id' occurs twice"),
        ("tls: {key: a, key: b}\n", "line 1, column 15: expected valid YAML: the key 'key' occurs twice"),
        ("[a]: b\n", "line 1, column 1: expected valid YAML: a key must be a word, not a list or a mapping"),
        (
            "a: !!python/object:os.system {}\n",
            "line 1, column 4: expected valid YAML: a value that begins with ! is a tag",
        ),
        ("a: &a {b: *a}\n", "line 1: expected valid YAML: an alias is inside its own anchor"),
        ("tls:\n\tkey: a\n", "line 2, column 1: expected valid YAML: use spaces, not tabs"),
        (b"node_id: \xff\xfe\xfd\n", "line 1: expected text in UTF-8"),
        ("listen_addr: 127.0.0.1:9001\n", "node_id: expected a name for this node, 1 to 64 of A-Z a-z 0-9 . _ -, got"),
        ("node_id: a b\nlisten_addr: a:1\n", "node_id: expected a name for this node"),
        (f"node_id: {'a' * 65}\nlisten_addr: a:1\n", "node_id: expected a name for this node"),
        ("node_id: ..\nlisten_addr: a:1\n", "node_id: expected a name for this node"),
        ("node_id: n\n", "listen_addr: expected host:port, such as 127.0.0.1:9001, got nothing"),
        ("node_id: n\nlisten_addr: 9005\n", "listen_addr: expected host:port, such as 127.0.0.1:9001, got 9005"),
        ("node_id: n\nlisten_addr: :9001\n", "listen_addr: expected host:port, such as 127.0.0.1:9001, got ':9001'"),
        (
            "node_id: n\nlisten_addr: 127.0.0.1:65530\n",
            "raft_addr: expected host:port, because the default (the HTTP port + 10) is above 65535",
        ),
        (WILDCARD, "advertise_addr: expected host:port that others use for this node, because listen_addr"),
        (WILDCARD + "advertise_addr: a:1\nraft_addr: a:9001\n", "raft_addr: expected another port than listen_addr"),
        (WILDCARD + "raft_addr: 0.0.0.0:9011\n", "raft_addr: expected an address that other nodes can connect to"),
        (REMOTE, "auth_token: expected a token, because listen_addr 192.168.0.1:9001 can be"),
        (
            REMOTE + "auth_token: t\n",
            "cluster_secret: expected a secret that all nodes share, because raft_addr 192.168",
        ),
        (REMOTE + "allow_open_writes: true\n", "cluster_secret: expected a secret that all nodes share"),
    ],
)
def test_the_error_names_the_file_and_what_was_expected(complaint, text: str, line: str) -> None:
    assert complaint(text, whole=True).startswith(f"node.yaml: {line}")


def test_the_error_does_not_contain_the_secret(complaint) -> None:
    assert complaint("auth_token: 'hush hush'\n").endswith("at most 4096 printable ASCII characters, without spaces")
    assert "1234567" not in complaint("auth_token: 1234567 8\n")
    assert "1234567" not in complaint("cluster_secret: [[1234567]]\n")


def test_the_error_shortens_a_long_value(complaint) -> None:
    assert len(complaint(f"log_format: {'x' * 10_000}\n")) < 200


def test_the_error_stays_one_line_when_the_value_has_a_line_break(complaint) -> None:
    assert complaint('log_format: "a\\nb"\n').endswith(r"got 'a\nb'")


@pytest.mark.parametrize(
    ("name", "value", "line"),
    [
        (
            "MINICLOUD_HEARTBEAT_MS",
            "fast",
            "MINICLOUD_HEARTBEAT_MS: expected a whole number from 10 to 600000, got 'fast'",
        ),
        ("MINICLOUD_ELECTION_TIMEOUT_MS", "[1", "MINICLOUD_ELECTION_TIMEOUT_MS: line 1, column 3: expected valid YAML"),
        ("MINICLOUD_TLS", "{cert: no.pem}", "MINICLOUD_TLS.cert: expected the path of a PEM file that exists, got"),
        ("AUTH_TOKEN", "two words", "AUTH_TOKEN: expected 1 to 8 tokens, each of at most 4096 printable"),
        ("MINICLOUD_JOIN_URL", "[http://a", "MINICLOUD_JOIN_URL: line 1, column 10: expected valid YAML"),
    ],
)
def test_the_error_names_the_variable_when_its_value_is_invalid(complaint, name: str, value: str, line: str) -> None:
    assert complaint(environ={name: value}).startswith(f"environment: {line}")


@pytest.mark.parametrize(
    ("name", "hint"),
    [
        ("MINICLOUD_BOOTSTRP", "; did you mean MINICLOUD_BOOTSTRAP?"),
        ("MINICLOUD_heartbeat_ms", "; did you mean MINICLOUD_HEARTBEAT_MS?"),
        ("MINICLOUD_PORT", ", one of MINICLOUD_ADVERTISE_ADDR, "),
    ],
)
def test_an_unknown_minicloud_variable_is_rejected_like_an_unknown_key(complaint, name: str, hint: str) -> None:
    assert complaint(environ={name: "9001"}).startswith(f"environment: {name}: expected a known key{hint}")


def test_the_error_names_a_missing_file(tmp_path: Path) -> None:
    with pytest.raises(ConfigError, match=r"nowhere\.yaml: no such file; expected a YAML config"):
        load_settings(tmp_path / "nowhere.yaml", {})


def test_the_error_names_a_folder_given_as_the_file(tmp_path: Path) -> None:
    with pytest.raises(ConfigError, match="expected a readable file: "):
        load_settings(tmp_path, {})


def test_a_file_of_more_than_1_mib_is_rejected(complaint) -> None:
    assert "expected a YAML config of at most 1048576 bytes" in complaint(b"\0" * (1024 * 1024 + 1), whole=True)


def test_a_variable_that_is_not_utf_8_is_rejected(complaint) -> None:
    bad = b"caf\xe9".decode(errors="surrogateescape")
    assert complaint(environ={"MINICLOUD_CLUSTER_SECRET": bad}) == (
        "environment: MINICLOUD_CLUSTER_SECRET: expected text in UTF-8"
    )


def test_the_error_names_the_key_when_the_system_cannot_look_up_its_path(complaint) -> None:
    """A name that is too long causes such an error for every user. A folder without permissions would not for root."""
    assert complaint(f"tls: {{cert: {'x' * 300}}}\n").startswith(
        "node.yaml: tls.cert: expected the path of a PEM file that exists"
    )


@pytest.mark.parametrize(
    ("text", "missing"),
    [
        ("", ["advertise_addr", "auth_token", "cluster_secret"]),
        ("raft_addr: localhost:9011", ["advertise_addr", "auth_token"]),
        ("raft_addr: node1:9011", ["auth_token", "cluster_secret"]),
        ("raft_addr: node1:9011\nauth_reads: true", ["auth_token", "cluster_secret"]),
    ],
)
def test_one_message_names_all_that_a_reachable_node_lacks(complaint, text: str, missing: list[str]) -> None:
    line = complaint(text, {"MINICLOUD_LISTEN_ADDR": "0.0.0.0:9001"})
    assert re.findall(r"(\w+): expected", line) == missing
