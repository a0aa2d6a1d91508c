"""A client from ``from_env`` goes on when the files of its token and its CA are replaced."""

import os
import shutil
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest

from minicloud.client import OutcomeUnknown, TwistedClient, Unauthorized, Unavailable
from minicloud.client_config.connection import VARIABLES
from minicloud.client_config.inherited import INHERITED_VARIABLE
from tests.support.certificates import Authority
from tests.support.clients import CLIENTS, client_of
from tests.support.scripted_servers import PUT_DONE, Network, document, late, problem
from tests.support.threaded_server import ReceivedRequest, Reply, ThreadedServer

REFUSED = problem(401, "unauthorized")


@pytest.fixture(autouse=True)
def folder(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    folder = tmp_path / "client"
    folder.mkdir()
    (folder / "servers").write_text("https://a\nhttps://b\n")
    (folder / "token").write_text("old\n")
    for name in (*VARIABLES, INHERITED_VARIABLE):
        monkeypatch.delenv(name, raising=False)
    monkeypatch.setenv("MINICLOUD_CLIENT", str(folder))
    return folder


def needs_new_token(request):
    return (document(PUT_DONE) if request.getHeader("Authorization") == "Bearer new" else REFUSED)(request)


def connect(network: Network, *servers: str, **options) -> TwistedClient:
    for server in ("a:443", "a:80", "proxy:443"):
        network.serve(server, always=needs_new_token)
    return TwistedClient.from_env(*servers, reactor=network.clock, agent=network.agent(), **options)


def tokens_sent(network: Network) -> list[str]:
    return [seen.headers.get("authorization", "").removeprefix("Bearer ") for seen in network.seen]


def assert_refused(network: Network, kv: TwistedClient) -> None:
    with pytest.raises(Unauthorized):
        network.result(kv.put("k", "v"))


def replace(file: Path, content: bytes | str) -> None:
    file.unlink()
    if isinstance(content, bytes):
        file.write_bytes(content)
    elif content == "a folder":
        file.mkdir()
    elif content == "a pipe":
        os.mkfifo(file)


UNUSABLE = ["nothing", "a folder", b"", b"two words", b"\xff\x00\xfe"]
if sys.platform != "win32":
    UNUSABLE.append("a pipe")


def test_all_calls_that_are_refused_go_on_with_the_new_token(network: Network, folder: Path) -> None:
    kv = connect(network)
    (folder / "token").write_text("new\r\n", encoding="utf-16")
    network.result(kv._session.transport.together([kv.put("k", "v"), kv.put("k", "w")]))
    network.result(kv.with_timeout(5).put("k", "x"))
    assert sorted(tokens_sent(network)) == ["new", "new", "new", "old", "old"]


@pytest.mark.parametrize("name", ["token", "servers"])
@pytest.mark.parametrize("content", UNUSABLE)
def test_an_unusable_file_changes_no_token(network: Network, folder: Path, name: str, content) -> None:
    kv = connect(network)
    (folder / "token").write_text("new")
    replace(folder / name, content)
    assert_refused(network, kv)
    assert_refused(network, kv)
    assert tokens_sent(network) == ["old", "old"]


@pytest.mark.parametrize(
    ("ours", "named_now", "is_taken"),
    [
        (None, "https://c,HTTPS://B:443/", True),
        (None, "https://c", False),
        ("a", "https://b", False),
        ("proxy", "https://b", True),
        ("proxy", "https://c", False),
    ],
)
def test_a_folder_counts_while_it_is_for_our_servers(network: Network, folder: Path, ours, named_now, is_taken) -> None:
    kv = connect(network, ours)
    (folder / "token").write_text("other")
    (folder / "servers").write_text(named_now)
    assert_refused(network, kv)
    assert tokens_sent(network) == (["old", "other"] if is_taken else ["old"])
    assert {seen.server for seen in network.seen} == {f"{ours or 'a'}:443"}


@pytest.mark.parametrize("named_now", ["https://a", "http://a"])
def test_the_new_token_stays_off_plain_http(network: Network, folder: Path, named_now: str) -> None:
    kv = connect(network, "http://a")
    (folder / "token").write_text("new")
    (folder / "servers").write_text(named_now)
    assert_refused(network, kv)
    assert set(tokens_sent(network)) == {""}


def test_a_token_from_elsewhere_never_yields_to_the_folders(network: Network, folder: Path, monkeypatch) -> None:
    (folder / "token").write_text("new")
    assert_refused(network, connect(network, token="argument"))
    (folder / "token").unlink()
    monkeypatch.setenv("AUTH_TOKEN", "variable")
    client = connect(network)
    (folder / "token").write_text("new")
    assert_refused(network, client)
    assert tokens_sent(network) == ["argument", "variable"]


@pytest.mark.parametrize("is_overtaken", [False, True], ids=["alone", "another call takes the new token"])
def test_a_write_with_an_unknown_outcome_keeps_its_token(network: Network, folder: Path, is_overtaken: bool) -> None:
    kv = connect(network, "a")
    network.serve("a:443", late(network, 0.5, problem(504, "outcome_unknown")), always=needs_new_token)
    unknown = network.start(kv.put("k", "only once"))
    (folder / "token").write_text("new")
    if is_overtaken:
        network.result(kv.put("k", "other"))
    with pytest.raises(OutcomeUnknown):
        network.result(unknown)
    assert [seen.headers["authorization"] for seen in network.seen if seen.body == b"only once"] == ["Bearer old"] * 2
    network.result(kv.put("k", "later"))


def test_a_write_that_has_succeeded_is_not_repeated_with_a_new_token(network: Network, folder: Path) -> None:
    kv = connect(network)
    network.serve("a:443", always=document(PUT_DONE))
    (folder / "token").write_text("new")
    network.result(kv.put("k", "only once"))
    assert tokens_sent(network) == ["old"]


def test_a_write_that_is_refused_midway_is_not_repeated(network: Network, folder: Path) -> None:
    kv = connect(network)
    network.serve("a:443", problem(401, "unauthorized", deleted=1000))
    (folder / "token").write_text("new")
    with pytest.raises(Unauthorized):
        network.result(kv.delete_prefix("app/"))
    assert tokens_sent(network) == ["old"]


def test_an_import_that_is_refused_during_its_first_batch_is_not_repeated(network: Network, folder: Path) -> None:
    kv = connect(network)
    network.serve("a:443", problem(401, "unauthorized", written=0))
    (folder / "token").write_text("new")
    with pytest.raises(Unauthorized):
        network.result(kv.import_lines(b'{"key":"k","value":"v"}\n'))
    assert tokens_sent(network) == ["old"]


# The CA


def respond_to_new_token(request: ReceivedRequest) -> Reply:
    return Reply(200 if request.headers["Authorization"] == "Bearer new" else 401, headers={"ETag": '"7"'})


@pytest.fixture
def new_ca(tmp_path: Path, folder: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[bytes]:
    """The CA of a real server. The system trusts it, but the folder has an older one."""
    shutil.copy(Authority(tmp_path, "old").file, folder / "ca.pem")
    authority = Authority(tmp_path, "new")
    monkeypatch.setenv("SSL_CERT_FILE", str(authority.file))
    with ThreadedServer(respond_to_new_token, https=authority.server_context("node1")) as server:
        (folder / "servers").write_text(server.url)
        yield authority.file.read_bytes()


@pytest.mark.parametrize("kind", CLIENTS)
def test_one_call_takes_a_new_ca_and_a_new_token(kind, folder: Path, new_ca: bytes) -> None:
    with client_of(kind, from_env=True) as kv:
        with (folder / "ca.pem").open("ab") as file:
            file.write("# Zürich\n".encode() + new_ca)
        (folder / "token").write_text("new")
        assert kv.head("k") == 7


@pytest.mark.thorough(but_first=4)
@pytest.mark.parametrize("kind", CLIENTS)
@pytest.mark.parametrize("content", UNUSABLE)
def test_an_unusable_file_never_means_the_systems_cas(kind, folder: Path, new_ca: bytes, content) -> None:
    with client_of(kind, from_env=True) as kv:
        replace(folder / "ca.pem", content)
        with pytest.raises(Unavailable, match="certificate"):
            kv.head("k")


@pytest.mark.parametrize("kind", CLIENTS)
def test_no_ca_is_taken_from_the_folder_of_another_cluster(kind, folder: Path, new_ca: bytes) -> None:
    with client_of(kind, from_env=True) as kv:
        (folder / "servers").write_text("https://127.0.0.1:1")
        (folder / "ca.pem").write_bytes(new_ca)
        with pytest.raises(Unavailable, match="certificate"):
            kv.head("k")
