"""Completion knows keys and members."""

import pytest
from click.shell_completion import ShellComplete

from minicloud.cli.completion import VARIABLE
from minicloud.cli.group import cli
from tests.support.scripted_servers import NO_LEADER, Network, Responder, document, member, members, silence
from tests.unit.cli.in_process import SERVER, Cloudctl

OTHER = "127.0.0.1:9002"


def page(*keys: str, more: bool = False) -> Responder:
    """Respond with keys, and with prefixes, which end with a slash."""
    items = [
        {"key": key, "revision": 1, "create_revision": 1, "version": 1, "size_bytes": 1}
        for key in keys
        if not key.endswith("/")
    ]
    prefixes = [{"prefix": key, "count": 2} for key in keys if key.endswith("/")]
    return document({"items": items, "prefixes": prefixes, "revision": 1, "next_cursor": "c" if more else None})


def suggested(line: str) -> list[str]:
    """Return what is suggested for the last word, which may be empty."""
    *words, incomplete = line.split(" ")
    return [item.value for item in ShellComplete(cli, {}, "cloudctl", VARIABLE).get_completions(words, incomplete)]


pytestmark = pytest.mark.usefixtures("cloudctl")


@pytest.mark.parametrize(
    "command",
    ["get", "put", "delete", "add", "list", "watch", "lock", "export", "delete --prefix", "ls", "rm --prefix"],
)
def test_every_command_for_keys_completes_keys(network: Network, command: str) -> None:
    network.serve(SERVER, page("users/ann", "users/ops/"))
    assert suggested(f"{command} users/") == ["users/ann", "users/ops/"]
    assert "prefix=users%2F&" in network.seen[0].uri


def test_a_single_folder_is_opened(network: Network) -> None:
    network.serve(SERVER, page("users/"), page("users/ann", "users/bob"))
    assert suggested("get u") == ["users/ann", "users/bob"]


def test_if_there_are_more_keys_no_letters_are_added_by_mistake(network: Network) -> None:
    """Shells insert what all suggestions have in common."""
    network.serve(SERVER, page("key1", "key11", more=True))
    assert suggested("get k") == ["key1", "key11", "k"]
    network.serve(SERVER, page("key1", "key11", more=True))
    assert suggested("get ") == []


@pytest.mark.parametrize("key", ["$(reboot)", "a b", "a;b", "`a`", "*", "~", "-o", "@a", "a'", 'a"', "a|b", "a\\b"])
def test_keys_that_a_shell_could_misunderstand_are_not_suggested(network: Network, key: str) -> None:
    network.serve(SERVER, page(key, "safe"))
    assert suggested("get ") == ["safe"]


def test_members_are_suggested_where_an_id_is_expected(network: Network) -> None:
    network.serve(SERVER, always=members(member("node1", SERVER), member("node2", OTHER), member("x", OTHER)))
    assert suggested("transfer n") == ["node1", "node2"]
    assert suggested("remove node2") == ["node2"]


def test_the_servers_on_the_command_line_are_asked(network: Network) -> None:
    network.serve(OTHER, page("k"))
    assert suggested(f"-s {OTHER} get ") == ["k"]


def test_it_is_silent_if_no_node_responds(
    network: Network, cloudctl: Cloudctl, capfdbinary: pytest.CaptureFixture[bytes]
) -> None:
    assert suggested("get ") == []
    network.serve(SERVER, NO_LEADER, always=silence)
    assert suggested("get ") == []
    assert network.clock.seconds() < 1.5
    assert capfdbinary.readouterr() == (b"", b"")
