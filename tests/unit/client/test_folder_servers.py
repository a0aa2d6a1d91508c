"""A running client follows the servers of its client folder, but never to another cluster."""

import os
import time
from collections.abc import Iterator
from contextlib import suppress
from itertools import permutations
from pathlib import Path
from unittest.mock import patch

import pytest
from twisted.internet.defer import CancelledError

from minicloud.client import Client, TwistedClient, Unauthorized, Unavailable
from minicloud.client.credential_files import CredentialFiles
from minicloud.client.routing import ca_rotation, folder_servers
from minicloud.client.routing.folder_servers import SETTLE_S
from minicloud.client_config.connection import VARIABLES, choose, with_connection
from minicloud.client_config.inherited import INHERITED_VARIABLE
from tests.support.certificates import Authority
from tests.support.client_folders import Folder
from tests.support.clients import CLIENTS, client_of
from tests.support.issuers import MockIssuer
from tests.support.scripted_servers import NO_LEADER, PUT_DONE, Network, document, problem, silence
from tests.support.threaded_server import ReceivedRequest, Reply, ThreadedServer

pytestmark = pytest.mark.medium

DONE = document(PUT_DONE | {"fence": "k:7", "create_revision": 7})


@pytest.fixture(autouse=True)
def folder(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Folder:
    folder = Folder(tmp_path / "client")
    folder.list("a", "b")
    folder.write("token", "ours")
    for name in (*VARIABLES, INHERITED_VARIABLE):
        monkeypatch.delenv(name, raising=False)
    monkeypatch.setenv("MINICLOUD_CLIENT", str(folder.path))
    return folder


def connect(network: Network, *servers: str) -> TwistedClient:
    network.serve("new:443", always=DONE)
    network.serve("new:80", always=DONE)
    return TwistedClient.from_env(*servers, reactor=network.clock, agent=network.agent())


def stop(network: Network, server: str) -> None:
    del network.servers[server]
    network.cut(server)


def assert_stays(network: Network, kv: TwistedClient) -> None:
    for _ in range(3):
        with pytest.raises(Unavailable):
            network.result(kv.put("k", "v"))
        network.pass_time(SETTLE_S + 1)
    assert not any(server.startswith("new:") for server in network.dialled)


def accepting(token: str):
    def respond(request):
        is_valid = request.getHeader("Authorization") == f"Bearer {token}"
        return (DONE if is_valid else problem(401, "unauthorized"))(request)

    return respond


@pytest.mark.parametrize("failure", ["refuses", "is lost", "has no leader"])
@pytest.mark.parametrize("listed", ["a new", "down new"])
def test_the_first_call_after_a_move_succeeds(network: Network, folder: Folder, failure: str, listed: str) -> None:
    kv = connect(network)
    if failure == "is lost":
        network.silent |= {"a:443", "b:443", "down:443"}
    elif failure == "has no leader":
        network.serve("a:443", always=NO_LEADER)
    folder.list(*listed.split())
    network.result(kv.put("k", "v"))
    assert network.clock.seconds() >= SETTLE_S
    with_token = [seen.method for seen in network.seen if seen.server == "new:443" and "authorization" in seen.headers]
    assert with_token == ["PUT"]


def test_without_tls_a_client_follows_one_move_at_a_time(network: Network, folder: Folder) -> None:
    folder.list("http://a", "http://b")
    kv = connect(network)
    network.serve("b:80", always=DONE)
    folder.list("http://new", "http://b")
    network.result(kv.put("k", "v"), within_s=SETTLE_S / 2)
    network.pass_time(SETTLE_S + 1)
    stop(network, "b:80")
    folder.list("http://new", "http://newer")
    network.result(kv.put("k", "v"))
    assert network.seen[-1].server == "new:80"


def test_the_folder_is_read_only_after_failures_and_not_often(network: Network) -> None:
    kv = connect(network)
    network.serve("a:443", always=DONE)
    with patch.object(CredentialFiles, "read_folder", autospec=True, side_effect=CredentialFiles.read_folder) as read:
        for _ in range(3):
            network.result(kv.put("k", "v"))
            network.advance(60)
        assert read.call_count == 0
        stop(network, "a:443")
        network.serve("a:443", always=NO_LEADER)
        with pytest.raises(Unavailable):
            network.result(kv.with_timeout(5 * SETTLE_S).put("k", "v"))
        assert 2 <= read.call_count <= 5


def test_explicit_servers_never_change(network: Network, folder: Folder, monkeypatch: pytest.MonkeyPatch) -> None:
    by_argument = connect(network, "https://a,https://b")
    monkeypatch.setenv("MINICLOUD_SERVER", "https://a,https://b")
    by_variable = connect(network)
    folder.list("a", "new")
    assert_stays(network, by_argument)
    assert_stays(network, by_variable)


@pytest.mark.parametrize(
    ("before", "after", "reason"),
    [
        ("https://a", "https://a,http://new", "plain HTTP"),
        ("https://a", "http://new", "plain HTTP"),
        ("https://a", "new", "plain HTTP"),
        ("http://a", "http://new", "without TLS"),
        ("http://a", "https://new", "without TLS"),
    ],
)
def test_a_list_is_refused_for_lack_of_tls(network: Network, folder: Folder, caplog, before, after, reason) -> None:
    folder.write("servers", before)
    kv = connect(network)
    folder.write("servers", after)
    assert_stays(network, kv)
    assert caplog.text.count(reason) == 1


@pytest.mark.parametrize("name", ["servers", "token", "ca.pem"])
def test_a_list_is_not_taken_while_any_file_changes(network: Network, folder: Folder, name: str) -> None:
    kv = connect(network)
    folder.list("a", "new")
    call = network.start(kv.put("k", "v"))
    network.pass_time(SETTLE_S / 2)
    folder.write(name, "https://a,https://new,https://more")
    with pytest.raises(Unavailable):
        network.result(call)
    network.pass_time(SETTLE_S + 1)
    network.result(kv.put("k", "v"))


@pytest.mark.parametrize("name", ["token", "ca.pem"])
def test_all_servers_may_change_only_if_nothing_else_does(network: Network, folder: Folder, name: str) -> None:
    kv = connect(network)
    folder.list("new")
    folder.write(name, "theirs")
    assert_stays(network, kv)


def test_a_token_that_our_cluster_has_refused_counts_as_changed(network: Network, folder: Folder) -> None:
    kv = connect(network)
    network.serve("a:443", always=accepting("neither"))
    folder.write("token", "theirs")
    with pytest.raises(Unauthorized):
        network.result(kv.put("k", "v"))
    stop(network, "a:443")
    folder.list("new")
    assert_stays(network, kv)


@pytest.mark.parametrize("audience", ["ours", "theirs"])
def test_the_next_jwt_counts_as_unchanged_if_it_is_for_our_cluster(network: Network, folder: Folder, audience) -> None:
    folder.write("token", MockIssuer().jwt(aud="ours"))
    kv = connect(network)
    folder.write("token", MockIssuer().jwt(aud=audience))
    folder.list("new")
    if audience == "ours":
        network.result(kv.put("k", "v"))
        assert network.requests()[-1] == "PUT new:443/kv/k"
    else:
        assert_stays(network, kv)


def test_tokens_can_be_replaced_before_and_after_a_move(network: Network, folder: Folder) -> None:
    kv = connect(network)
    network.serve("a:443", always=accepting("second"))
    folder.write("token", "second")
    network.result(kv.put("k", "v"))
    stop(network, "a:443")
    folder.list("new")
    network.result(kv.put("k", "v"))
    stop(network, "new:443")
    network.serve("new:443", always=accepting("third"))
    folder.write("token", "third")
    network.result(kv.put("k", "v"))


@pytest.mark.parametrize(("before", "after"), [("a b c", "a new newer"), ("a", "new")])
@pytest.mark.parametrize("is_frozen", [False, True])
def test_a_lock_outlasts_a_move(network: Network, folder: Folder, before: str, after: str, is_frozen: bool) -> None:
    folder.list(*before.split())
    kv = connect(network)
    network.serve("a:443", always=DONE)
    network.silent |= {"b:443", "c:443"}
    lock = network.result(kv.lock("k", ttl=10).__aenter__())
    folder.list(*after.split())
    stop(network, "a:443")
    if is_frozen:
        network.serve("a:443", always=silence)
    network.pass_time(20)
    assert not lock.is_lost
    network.result(lock.__aexit__(None, None, None))


def streaming(value: str, revision: int):
    def respond(request):
        if request.path != b"/watch":
            return DONE(request)
        data = f'{{"key": "app/k", "value": "{value}", "revision": {revision}}}'
        request.write(f"id: {revision}\nevent: put\ndata: {data}\n\n".encode())
        if b"initial" in request.uri:
            request.write(f'id: {revision}\nevent: synced\ndata: {{"revision": {revision}}}\n\n'.encode())
        return silence(request)

    return respond


def test_a_watch_resumes_at_the_new_servers_and_forgets_the_old(network: Network, folder: Folder) -> None:
    kv = connect(network)
    network.serve("a:443", always=streaming("before", 1))
    network.serve("new:443", always=streaming("after", 2))
    values = []

    async def watch() -> None:
        async for event in kv.watch("app/k"):
            values.append(event.value)

    watching = network.start(watch())
    folder.list("new")
    stop(network, "a:443")
    network.pass_time(5)
    assert values == [b"before", b"after"]
    assert network.seen[-1].headers["last-event-id"] == "1"
    network.dialled.clear()
    stop(network, "new:443")
    network.pass_time(5)
    assert set(network.dialled) == {"new:443"}
    watching.addErrback(lambda failure: failure.trap(CancelledError)).cancel()


def test_a_mirror_follows(network: Network, folder: Folder) -> None:
    kv = connect(network)
    network.serve("a:443", always=streaming("before", 1))
    network.serve("new:443", always=streaming("after", 2))
    mirror = network.result(kv.mirror("app/").__aenter__())
    folder.list("new")
    stop(network, "a:443")
    network.pass_time(5)
    assert list(mirror.values()) == [b"after"]
    network.result(kv.close())


# All three clients, with real certificates

SHORT_SETTLE_S = 0.01


class TlsServer(ThreadedServer):
    """Responds with 200, and records the token of each request."""

    def __init__(self, authority: Authority) -> None:
        self.tokens: list[str] = []
        self.context = authority.server_context("node1")
        super().__init__(self._record, https=self.context)

    def _record(self, request: ReceivedRequest) -> Reply:
        self.tokens.append(request.headers.get("Authorization", "").removeprefix("Bearer "))
        return Reply(headers={"ETag": '"7"'})

    def certify(self, authority: Authority, *, expired: bool = False) -> None:
        self.context.load_cert_chain(*authority.issue("node1", expired=expired))


class Clusters:
    """Our cluster at its ``old`` and its ``new`` address, and a ``foreign`` cluster."""

    def __init__(self, path: Path) -> None:
        self.our_ca = Authority(path, "ours")
        self.foreign_ca = Authority(path, "foreign")
        self.old = TlsServer(self.our_ca)
        self.new = TlsServer(self.our_ca)
        self.foreign = TlsServer(self.foreign_ca)

    def break_old(self) -> None:
        """Make the old server fail in the way that also makes a client read the CA file."""
        self.old.certify(self.our_ca, expired=True)


@pytest.fixture
def clusters(tmp_path: Path, folder: Folder, monkeypatch: pytest.MonkeyPatch) -> Iterator[Clusters]:
    monkeypatch.setattr(folder_servers, "SETTLE_S", SHORT_SETTLE_S)
    clusters = Clusters(tmp_path)
    folder.list(clusters.old.url)
    folder.write("ca.pem", clusters.our_ca.file.read_text())
    with clusters.old, clusters.new, clusters.foreign:
        yield clusters


@pytest.mark.thorough(but_first=1)
@pytest.mark.parametrize("kind", CLIENTS)
def test_each_client_follows_a_rebuild(kind, folder: Folder, clusters: Clusters) -> None:
    with client_of(kind, from_env=True) as kv:
        kv.head("k")
        clusters.break_old()
        folder.list(clusters.new.url)
        kv.head("k")
    assert clusters.new.tokens == ["", "ours"]


@pytest.mark.thorough(but_first=1)
@pytest.mark.parametrize("kind", CLIENTS)
def test_a_client_follows_after_a_change_of_the_ca(kind, folder: Folder, clusters: Clusters, tmp_path: Path) -> None:
    renewed = Authority(tmp_path, "renewed")
    with client_of(kind, from_env=True) as kv:
        kv.head("k")
        folder.write("ca.pem", clusters.our_ca.file.read_text() + renewed.file.read_text())
        clusters.old.certify(renewed)
        clusters.new.certify(renewed)
        kv.head("k")
        folder.write("ca.pem", renewed.file.read_text())
        clusters.break_old()
        folder.list(clusters.new.url)
        kv.head("k")
    assert clusters.new.tokens == ["", "ours"]


def keep_calling(kv, is_done) -> None:
    """Use the client until ``is_done()``. That also lets an event loop run its background work."""
    deadline = time.monotonic() + 20
    while not is_done():
        assert time.monotonic() < deadline
        kv.head("k")


@pytest.fixture
def finished_proofs(monkeypatch: pytest.MonkeyPatch) -> list[bytes]:
    """Make clients look for a new CA at each call. Return the files whose handshakes have ended."""
    finished = []
    prove = ca_rotation.CaRotation._prove

    async def prove_and_record(self, server, found, unknown):
        await prove(self, server, found, unknown)
        finished.append(found)

    monkeypatch.setattr(ca_rotation, "LOOK_S", 0)
    monkeypatch.setattr(ca_rotation.CaRotation, "_prove", prove_and_record)
    return finished


@pytest.mark.thorough(but_first=1)
@pytest.mark.parametrize("kind", CLIENTS)
def test_a_client_follows_although_its_connection_is_older_than_the_ca(
    kind, folder: Folder, clusters: Clusters, tmp_path: Path, finished_proofs
) -> None:
    renewed = Authority(tmp_path, "renewed")
    clusters.old.keep_alive = True
    with client_of(kind, from_env=True) as kv:
        kv.head("k")
        clusters.old.certify(renewed)
        clusters.new.certify(renewed)
        folder.write("ca.pem", renewed.file.read_text())
        keep_calling(kv, lambda: finished_proofs)
        clusters.old.keep_alive = False
        kv.head("k")
        clusters.break_old()
        folder.list(clusters.new.url)
        kv.head("k")
    assert clusters.new.tokens == ["", "ours"]


@pytest.mark.thorough(but_first=1)
@pytest.mark.parametrize("is_appended", [False, True])
@pytest.mark.parametrize("kind", CLIENTS)
def test_a_foreign_ca_beside_our_working_servers_is_not_accepted(
    kind, is_appended: bool, folder: Folder, clusters: Clusters, finished_proofs
) -> None:
    theirs = clusters.foreign_ca.file.read_text()
    with client_of(kind, from_env=True) as kv:
        kv.head("k")
        folder.write("ca.pem", clusters.our_ca.file.read_text() + theirs if is_appended else theirs)
        keep_calling(kv, lambda: finished_proofs)
        kv.head("k")
        folder.write("ca.pem", theirs)
        folder.list(clusters.foreign.url)
        clusters.break_old()
        with pytest.raises(Unavailable):
            kv.head("k")
    assert clusters.foreign.tokens == []


def test_a_watch_tries_an_unproven_ca_ever_more_rarely(network: Network, folder: Folder, tmp_path: Path) -> None:
    streams = []
    tried_at = []

    async def refuse(server, authority, addresses) -> bool:
        tried_at.append(network.clock.seconds())
        return False

    def stream(request):
        streams.append(request)
        return streaming("value", 1)(request)

    async def watch() -> None:
        async for _event in kv.watch("app/k"):
            pass

    def send_heartbeats(seconds: int) -> None:
        for _ in range(seconds // 5):
            network.advance(5)
            streams[0].write(b": heartbeat\n\n")
            network.settle()

    folder.write("ca.pem", Authority(tmp_path, "ours").file.read_text())
    kv = connect(network)
    kv._session.transport.is_signed_by = refuse
    network.serve("a:443", always=stream)
    watching = network.start(watch())
    send_heartbeats(10)
    folder.write("ca.pem", Authority(tmp_path, "first").file.read_text())
    send_heartbeats(50)
    folder.write("ca.pem", Authority(tmp_path, "second").file.read_text())
    send_heartbeats(5)
    assert tried_at == [15, 20, 30, 50, 65]
    network.result(kv.close())
    network.result(watching)


@pytest.mark.medium(but_first=1)
@pytest.mark.thorough(but_first=2)
@pytest.mark.parametrize("order", list(permutations(["servers", "token", "ca.pem"])), ids=" ".join)
@pytest.mark.parametrize("their_token", ["theirs", "ours"])
@pytest.mark.parametrize("kind", CLIENTS)
def test_no_order_of_a_rewrite_leads_to_another_cluster(
    kind, their_token: str, order: tuple[str, ...], folder: Folder, clusters: Clusters
) -> None:
    theirs = {"servers": clusters.foreign.url, "token": their_token, "ca.pem": clusters.foreign_ca.file.read_text()}
    with client_of(kind, from_env=True) as kv:
        kv.head("k")
        clusters.break_old()
        for name in order:
            folder.write(name, theirs[name])
            time.sleep(5 * SHORT_SETTLE_S)
            with pytest.raises(Unavailable):
                kv.head("k")
        clusters.old.certify(clusters.our_ca)
        kv.head("k")
    assert clusters.foreign.tokens == []
    assert clusters.old.tokens == ["ours", "ours"]


def test_a_child_that_starts_after_a_rewrite_does_not_follow_it(folder: Folder, clusters: Clusters) -> None:
    parent = CredentialFiles(choose(os.environ), None)
    folder.list(clusters.foreign.url)
    folder.write("ca.pem", clusters.foreign_ca.file.read_text())
    environment = with_connection(os.environ, parent.connection)
    with patch.dict(os.environ, environment), Client.from_env() as child, suppress(Unavailable):
        child.head("k")
    assert clusters.foreign.tokens == []
