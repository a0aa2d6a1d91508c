"""The three clients begin, hold and end things in the same way. A real node."""

import asyncio
import io
import json
import socket
import ssl
from contextlib import suppress

import pytest

from minicloud.client import (
    AsyncClient,
    Client,
    ClientClosed,
    ErrorResponse,
    LeaseLost,
    LockLost,
    LockTaken,
    Unavailable,
)
from tests.support.certificates import Authority
from tests.support.clients import CLIENTS, clear, client_of
from tests.support.cluster import TIMEOUT_S, nodes_in, wait_for


@pytest.fixture(params=CLIENTS)
def kind(request):
    return request.param


@pytest.fixture
def kv(kind, node):
    with client_of(kind, f"localhost:{node.http_port}", timeout_s=TIMEOUT_S) as kv:
        clear(kv, "app/")
        yield kv


def put_all(kv, **values):
    return kv.txn(then=[{"put": {"key": f"app/{key}", "value": value}} for key, value in values.items()]).revision


def test_closing_ends_watches_and_mirrors_and_refuses_calls(kv, node):
    with kv.watch("app/") as events, kv.mirror("app/") as settings:
        assert events.poll(0.01) is None
        kv.close()
        assert list(events) == []
        assert settings.is_stale
        for use in (lambda: kv.get("k"), lambda: events.poll(1), settings.wait, lambda: next(kv.watch())):
            with pytest.raises(ClientClosed):
                use()
    wait_for(lambda: node.metrics()["kv_watchers"] == 0, "nobody watches")


def test_locks_and_leases_last_as_long_as_their_blocks(kv):
    with kv.lock("app/lock") as lock, kv.lease() as lease:
        kv.put("app/leased", "1", lease=lease, fence=lock)
        for other in (kv.lock("app/lock", timeout_s=0), kv.lock("app/lock", timeout_s=0.05)):
            with pytest.raises(LockTaken), other:
                pass
        assert (kv.count("app/"), lock.is_lost, lease.is_lost) == (2, False, False)
    assert (kv.count("app/"), lock.is_lost, lease.is_lost) == (0, True, True)
    with pytest.raises(LockLost), kv.lock("app/lock"):
        kv.delete("app/lock")


def test_a_job_under_a_lock_with_at_least_runs_once(kv):
    runs = []
    for worker in range(3):
        with suppress(LockTaken), kv.lock("app/nightly", at_least="10m"):
            runs.append(worker)
    assert runs == [0]
    assert 500 < kv.item("app/nightly").expires_in_s <= 600


def test_a_write_that_the_node_refuses_shows_the_loss_of_its_lock_or_lease(kv):
    with pytest.raises(LockLost), kv.lock("app/lock", ttl=600) as lock:
        kv.delete("app/lock")
        with pytest.raises(LockLost):
            kv.apply("app/", {"a": 1}, fence=lock)
        assert lock.is_lost
    with pytest.raises(LeaseLost), kv.lease(ttl=600) as lease:
        kv.revoke_lease(lease)
        with pytest.raises(LeaseLost):
            kv.txn(then=[{"put": {"key": "app/a", "value": "1", "lease": lease}}])
        assert lease.is_lost


def test_a_lock_object_has_one_block_at_a_time(kv):
    shared = kv.lock("app/lock", timeout_s=0.05)
    for _ in range(2):
        with shared:
            with pytest.raises(LockTaken), shared:
                pass
            kv.put("app/a", "1", fence=shared)


def test_keys_move_by_export_and_import_and_by_backup_and_restore(kv):
    large = bytes(range(256)) * 2000
    put_all(kv, small="1", large=large)
    exported, backup = b"".join(kv.export("app/")), b"".join(kv.backup())
    assert [json.loads(line)["key"] for line in exported.splitlines()] == ["app/large", "app/small"]
    kv.delete_prefix("app/")
    assert kv.import_lines(exported) == 2
    put_all(kv, large="changed", later="3")
    with pytest.raises(ErrorResponse):
        kv.restore(io.BytesIO(backup[:-10]), replace=True)
    assert kv.restore(io.BytesIO(backup), replace=True).restored == 2
    assert [(item.key, item.value) for item in kv.list("app/")] == [("app/large", large), ("app/small", b"1")]


def test_a_watch_goes_on_after_a_wait_in_vain_and_marks_the_end_of_a_revision(kv):
    with kv.watch("app/") as events:
        assert [events.poll(0), events.poll(0.02)] == [None, None]
        put_all(kv, a="1", b="2")
        seen = [events.poll(TIMEOUT_S), next(events)]
    assert [(event.key, event.ends_revision) for event in seen] == [("app/a", False), ("app/b", True)]
    with pytest.raises(ValueError, match="either a prefix or a key"):
        kv.watch("app/", key="a")


def test_an_asynchronous_watch_survives_a_cancelled_wait(node):
    async def work():
        async with AsyncClient(f"127.0.0.1:{node.http_port}") as kv:
            events = kv.watch("app/", after=(await kv.put("app/a", "1")).revision)
            for seconds in (0, 0.001, 0.05):
                with suppress(TimeoutError):
                    async with asyncio.timeout(seconds):
                        pytest.fail(f"unexpected: {await anext(events)}")
            await kv.put("app/a", "2")
            return (await anext(events)).value

    assert asyncio.run(work()) == b"2"


def test_a_mirror_follows_changes_and_a_restore(kv):
    put_all(kv, host="a", port="1")
    backup = b"".join(kv.backup())
    with kv.mirror("app/") as settings:
        first = settings.snapshot()
        assert (dict(settings.items()), settings.is_stale) == ({"host": b"a", "port": b"1"}, False)
        assert not settings.wait(0.01)
        revision = put_all(kv, host="b", port="2", user="ann")
        assert settings.wait(TIMEOUT_S)
        assert settings.snapshot() == {"host": b"b", "port": b"2", "user": b"ann"}
        assert settings.snapshot().revision == revision
        assert (settings.wait(0), settings.wait(0, since=first)) == (False, True)
        kv.restore(io.BytesIO(backup), replace=True)
        assert settings.wait(TIMEOUT_S)
        assert settings.snapshot() == first == {"host": b"a", "port": b"1"}
    assert (settings.get("host"), settings.is_stale) == (b"a", True)


def test_after_sync_a_mirror_has_each_kind_of_write(kv):
    def synced():
        settings.sync()
        return dict(settings.items())

    put_all(kv, host="a")
    backup = b"".join(kv.backup())
    with kv.mirror("app/") as settings:
        for number in range(10):
            put_all(kv, host=str(number))
            kv.put("other", "")
            assert synced() == {"host": b"%d" % number}
        kv.delete("app/host")
        assert synced() == {}
        kv.put("app/brief", "", ttl=0.1)
        wait_for(lambda: not kv.count("app/"), "the key expires")
        assert synced() == {}
        kv.restore(io.BytesIO(backup), replace=True)
        assert synced() == {"host": b"a"}


def test_a_mirror_without_a_cluster_does_not_begin(kind):
    with socket.socket() as unused:
        unused.bind(("127.0.0.1", 0))
        with client_of(kind, f"127.0.0.1:{unused.getsockname()[1]}") as kv, pytest.raises(Unavailable), kv.mirror():
            pass


@pytest.mark.filterwarnings("ignore:Passing pyOpenSSL:DeprecationWarning")
def test_a_private_ca_is_trusted_only_if_it_is_named(tmp_path):
    authority = Authority(tmp_path)
    cert, key = authority.issue("localhost")
    with nodes_in(tmp_path) as nodes:
        tls = {"cert": str(cert), "key": str(key), "ca": str(authority.file)}
        server = f"https://localhost:{nodes.add('node1', bootstrap_expect=1, tls=tls).start().http_port}"

        def is_up():
            with suppress(Unavailable), Client(server, ca_file=authority.file) as kv:
                return kv.put("k", "v")

        wait_for(is_up, "the node serves")
        for kind in CLIENTS:
            with client_of(kind, server, ca_file=authority.file) as kv, kv.mirror() as settings:
                kv.put("k", kind.__name__ * 20_000)
                assert settings.wait(TIMEOUT_S)
                assert settings.get("k") == kv.get("k").value == kind.__name__.encode() * 20_000
            with client_of(kind, server) as kv, pytest.raises(Unavailable, match="certificate"):
                kv.get("k")
            with pytest.raises(ssl.SSLError):
                kind(server, ca_file=key)
