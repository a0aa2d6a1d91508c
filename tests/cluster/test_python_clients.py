"""The three clients do the same, through the leader and through a follower. Real nodes."""

import asyncio
import inspect
import os
import subprocess
import sys
import threading
from collections.abc import Iterator
from contextlib import AsyncExitStack, suppress
from dataclasses import dataclass
from datetime import timedelta
from itertools import product
from math import inf
from pathlib import Path
from typing import Any

import httpx
import pytest

from minicloud import AsyncClient, Client
from minicloud.client import (
    AddResult,
    Compacted,
    Conflict,
    DeleteResult,
    Item,
    LeaseLost,
    LockLost,
    LockTaken,
    NotFound,
    NotModified,
    PreconditionFailed,
    PutResult,
    Unauthorized,
    Unavailable,
)
from tests.support.clients import CLIENTS, clear, client_of
from tests.support.cluster import HELD_TTL_S, NAMES, TIMEOUT_S, Cluster, cluster_in

NDJSON = {"Content-Type": "application/x-ndjson"}

TTL_S = 0.3
"""Lifetime of keys that are expected to expire."""


@pytest.fixture(scope="module")
def cluster(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    with cluster_in(tmp_path_factory.mktemp("nodes")) as cluster:
        yield cluster


@pytest.fixture(params=["leader", "follower"])
def server(request: pytest.FixtureRequest, cluster: Cluster) -> str:
    leader = cluster.leader()
    node = cluster.members[leader if request.param == "leader" else cluster.others(leader)[0]]
    return f"http://127.0.0.1:{node.http_port}"


@pytest.fixture(params=CLIENTS)
def kv(request: pytest.FixtureRequest, server: str) -> Iterator[Any]:
    with client_of(request.param, server, timeout_s=TIMEOUT_S) as client:
        clear(client, "test/")
        yield client


def test_pydoc_shows_what_a_synchronous_method_returns() -> None:
    assert inspect.signature(Client.list).return_annotation == "Iterator[Item]"


def test_a_key_can_be_written_read_and_deleted(kv: Any) -> None:
    done = kv.put("test/a", b"\x00\xff")
    assert done == PutResult("test/a", done.revision, created=True)
    assert kv.get("test/a").value == b"\x00\xff"
    assert kv.get("test/a", min_revision=done.revision).revision == done.revision
    assert kv.head("test/a") == done.revision
    item = kv.item("test/a")
    assert (item.value, item.create_revision, item.version, item.expires_in_s) == (b"\x00\xff", done.revision, 1, None)
    assert kv.delete("test/a").deleted
    assert not kv.delete("test/a").deleted
    with pytest.raises(NotFound, match="no such key"):
        kv.get("test/a")


@pytest.mark.parametrize("key", ["a//b", "a/../b", "/x", "%2Fx", "ключ", ".", "..", "a b?c#d&e+f"])
def test_every_key_arrives_unchanged(kv: Any, key: str) -> None:
    kv.put(key, b"v")
    assert [item.key for item in kv.list(key)] == [key]
    assert kv.delete(key).deleted


def test_conditions_hold_or_fail(kv: Any) -> None:
    first = kv.put("test/a", b"1", if_absent=True)
    with pytest.raises(PreconditionFailed) as caught:
        kv.put("test/a", b"2", if_absent=True)
    assert caught.value.current_revision == first.revision
    kv.put("test/a", b"2", if_revision=first.revision)
    with pytest.raises(PreconditionFailed):
        kv.delete("test/a", if_revision=first.revision)


def test_a_key_with_a_ttl_expires_and_a_read_can_wait_for_that(kv: Any) -> None:
    kv.put("test/a", b"v", ttl=60)
    assert 0 < kv.item("test/a").expires_in_s <= 60
    kv.put("test/a", b"v", ttl=TTL_S)
    with pytest.raises(NotFound):
        kv.get("test/a", wait_s=TIMEOUT_S)


def test_a_read_that_waits_returns_a_change_or_says_that_there_was_none(kv: Any) -> None:
    old = kv.put("test/a", b"1").revision
    with pytest.raises(NotModified):
        kv.get("test/a", unless_revision=old, wait_s=0.01)
    kv.put("test/a", b"2")
    assert kv.get("test/a", unless_revision=old, wait_s=TIMEOUT_S).value == b"2"


def test_a_counter_adds_numbers_only(kv: Any) -> None:
    assert kv.add("test/n").value == 1
    assert kv.add("test/n", -3).value == -2
    kv.put("test/n", b"many")
    with pytest.raises(Conflict, match="not a decimal integer"):
        kv.add("test/n")


def test_a_transaction_does_everything_or_nothing(kv: Any) -> None:
    moves: Any = {
        "when": [{"key": "test/todo", "value": b"\xff"}],
        "then": [{"delete": {"key": "test/todo"}}, {"put": {"key": "test/doing", "value": b"me", "ttl": 60}}],
        "otherwise": [{"get": {"key": "test/doing"}}, {"add": {"key": "test/late", "by": 2}}],
    }
    kv.put("test/todo", b"\xff")
    done = kv.txn(**moves)
    assert done.succeeded
    assert done.results == (
        DeleteResult("test/todo", done.revision, deleted=True),
        PutResult("test/doing", done.revision, created=True),
    )
    late = kv.txn(**moves)
    found, added = late.results
    assert not late.succeeded
    assert isinstance(found, Item)
    assert (found.value, added) == (b"me", AddResult("test/late", 2, late.revision))


def test_many_keys_can_be_listed_counted_and_deleted(kv: Any) -> None:
    kv.txn(then=[{"put": {"key": f"test/{number}", "value": b"v"}} for number in range(5)])
    assert [item.key for item in kv.list("test/", start="test/2")] == ["test/2", "test/3", "test/4"]
    assert [len(page.items) for page in kv.pages("test/", limit=2)] == [2, 2, 1]
    assert kv.count("test/") == 5
    assert kv.delete_prefix("test/").deleted == 5
    assert kv.count("test/") == 0


def test_a_watch_shows_the_current_keys_and_then_each_change(kv: Any) -> None:
    first = kv.put("test/a", b"1")
    events = kv.watch("test/", initial=True)
    assert [(event.kind, event.key) for event in (next(events), next(events))] == [("put", "test/a"), ("synced", "")]
    changed = kv.put("test/a", b"2")
    kv.delete("test/a")
    kv.put("test/b", b"short", ttl=TTL_S)
    seen = [next(events) for _ in range(4)]
    assert [(event.kind, event.key, event.value) for event in seen] == [
        ("put", "test/a", b"2"),
        ("delete", "test/a", None),
        ("put", "test/b", b"short"),
        ("expire", "test/b", None),
    ]
    assert (seen[0].revision, seen[0].previous_revision) == (changed.revision, first.revision)
    assert next(kv.watch(key="test/a", after=first.revision)).value == b"2"


def test_after_a_restore_a_watch_that_began_with_the_current_keys_shows_what_is_different(kv: Any, server: str) -> None:
    kv.put("test/a", b"old")
    backup = httpx.get(f"{server}/raft/backup", follow_redirects=True).content
    changed = kv.put("test/a", b"new").revision
    kv.put("test/b", b"new")
    events, later = kv.watch("test/", initial=True), kv.watch("test/", after=changed)
    assert [next(events).key for _ in range(3)] == ["test/a", "test/b", ""]
    assert next(later).key == "test/b"
    httpx.post(
        f"{server}/raft/restore?replace", content=backup, headers=NDJSON, follow_redirects=True
    ).raise_for_status()
    kv.put("test/c", b"new")
    assert [(event.kind, event.key, event.value) for event in (next(events), next(events), next(events))] == [
        ("put", "test/a", b"old"),
        ("put", "test/c", b"new"),
        ("delete", "test/b", None),
    ]
    with pytest.raises(Compacted):
        next(later)


def test_a_write_with_the_fence_of_a_lost_lock_is_rejected(kv: Any) -> None:
    fence = f"test/lock:{kv.put('test/lock', b'me', ttl=60).revision}"
    writes = [
        lambda: kv.put("test/a", b"1", fence=fence),
        lambda: kv.add("test/n", fence=fence),
        lambda: kv.txn(then=[{"put": {"key": "test/a", "value": b"2"}}], fence=fence),
        lambda: kv.delete("test/a", fence=fence),
        lambda: kv.delete_prefix("test/a", fence=fence),
    ]
    for write in writes:
        write()
    kv.delete("test/lock")
    for write in writes:
        with pytest.raises(LockLost, match="not held"):
            write()


def test_all_clients_send_their_token_to_any_node(tmp_path: Path) -> None:
    with cluster_in(tmp_path, auth_token="secret") as cluster:
        for kind, node in product(CLIENTS, cluster.members.values()):
            server = f"http://127.0.0.1:{node.http_port}"
            with client_of(kind, server, token="secret", timeout_s=TIMEOUT_S) as kv:
                kv.put("a", b"1")
            with client_of(kind, server, token="wrong", timeout_s=TIMEOUT_S) as kv:
                with pytest.raises(Unauthorized, match="token is wrong"):
                    kv.delete("a")
                assert kv.get("a").value == b"1"


def test_text_timedeltas_and_defaults_are_understood(kv: Any) -> None:
    kv.put("test/a", "Größe", ttl=timedelta(hours=1))
    kv.add("test/n", ttl="1h")
    assert kv.txn(
        when=[{"key": "test/a", "value": "Größe"}], then=[{"put": {"key": "test/b", "value": "b", "ttl": "60m"}}]
    )
    assert not kv.txn(when=[{"key": "test/a", "exists": False}], then=[{"delete": {"key": "test/a"}}])
    assert [(item.value, round(item.expires_in_s / 3600)) for item in kv.list("test/")] == [
        ("Größe".encode(), 1),
        (b"b", 1),
        (b"1", 1),
    ]
    assert kv.get("test/b", default=None).value == b"b"
    assert kv.get("test/missing", default=None) is None
    with pytest.raises(ValueError, match="ttl must be a duration such as"):
        kv.put("test/a", b"", ttl="soon")


@pytest.mark.parametrize("method", ["get", "head", "item"])
def test_a_missing_key_is_named(kv: Any, method: str) -> None:
    with pytest.raises(NotFound, match="'test/missing'") as caught:
        getattr(kv, method)("test/missing")
    assert caught.value.key == "test/missing"


def test_members_and_their_status_are_shown(kv: Any) -> None:
    assert [member.node_id for member in kv.members().members] == list(NAMES)
    assert [report.status["node_id"] for report in kv.status()] == list(NAMES)


@pytest.mark.parametrize("kind", [Client, AsyncClient])
@pytest.mark.parametrize("variable", ["secret\n", "[secret, old]"])
def test_a_client_from_the_environment_has_the_servers_and_token_of_cloudctl(
    kind: Any, variable: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    def echo(request: httpx.Request) -> httpx.Response:
        return httpx.Response(
            200, text=f"{request.url.host} {request.headers['authorization']}", headers={"ETag": '"1"'}
        )

    monkeypatch.setenv("MINICLOUD_SERVER", "a:9001,b:9001")
    monkeypatch.setenv("AUTH_TOKEN", variable)
    found = kind.from_env(transport=httpx.MockTransport(echo)).get("k")
    assert (found if kind is Client else asyncio.run(found)).value == b"a Bearer secret"


# What differs between the two


def test_a_client_can_be_used_like_a_dictionary(server: str) -> None:
    with Client(server, timeout_s=TIMEOUT_S) as kv:
        kv["test/a"] = b"1"
        assert kv["test/a"] == b"1"
        assert "test/a" in kv
        assert "test/a" in list(kv)
        del kv["test/a"]
        assert "test/a" not in kv
        with pytest.raises(KeyError):
            kv["test/a"]
        with pytest.raises(KeyError):
            del kv["test/a"]


def test_only_one_client_holds_a_lock(server: str) -> None:
    order = []

    def wait_for_lock() -> None:
        with Client(server, timeout_s=TIMEOUT_S) as other, other.lock("test/lock"):
            order.append("other")

    with Client(server, timeout_s=TIMEOUT_S) as kv:
        with kv.lock("test/lock") as lock:
            waiting = threading.Thread(target=wait_for_lock)
            waiting.start()
            with pytest.raises(LockTaken, match="test/lock"), kv.lock("test/lock", timeout_s=0.1):
                pass
            kv.put("test/a", b"1", fence=lock)
            order.append("first")
        waiting.join(TIMEOUT_S)
        assert order == ["first", "other"]
        assert "test/lock" not in kv


@pytest.mark.parametrize("timeout_s", [-0.5, 0, inf])
def test_a_free_lock_is_acquired_with_any_timeout(timeout_s: float) -> None:
    """A program may calculate how much time it has left."""
    free = httpx.MockTransport(
        lambda _: httpx.Response(200, json={"revision": 5, "create_revision": 5, "deleted": True})
    )
    with Client(transport=free) as kv, kv.lock("test/lock", timeout_s=timeout_s) as lock:
        assert lock.fence == "test/lock:5"


def test_a_lock_is_renewed_while_it_is_held(server: str) -> None:
    with Client(server, timeout_s=TIMEOUT_S) as kv, kv.lock("test/lock", ttl=HELD_TTL_S):
        events = kv.watch(key="test/lock", initial=True)
        renewed = [event.kind for event, _ in zip(events, range(5), strict=False)]
        assert renewed == ["put", "synced", "put", "put", "put"]


def test_a_lease_is_renewed_until_it_is_lost(server: str) -> None:
    with Client(server) as kv, pytest.raises(LeaseLost, match="is not held"), kv.lease(ttl=HELD_TTL_S) as lease:
        kv.put("leased", "1", lease=lease)
        assert not lease.wait_lost(HELD_TTL_S + 0.5)
        assert kv.item("leased").lease == lease.id
        kv.revoke_lease(lease)
        assert lease.wait_lost(TIMEOUT_S) and lease.is_lost
        assert "leased" not in kv


def test_an_asynchronous_lease_ends_with_its_block_and_the_block_with_the_lease(server: str) -> None:
    async def register() -> None:
        async with AsyncClient(server) as kv:
            async with kv.lease() as lease:
                await kv.put("leased", "1", lease=lease)
            assert await kv.get("leased", None) is None
            with pytest.raises(LeaseLost):
                async with kv.lease(ttl=HELD_TTL_S) as lease:
                    await kv.revoke_lease(lease)
                    await asyncio.sleep(TIMEOUT_S)
                    pytest.fail("the block goes on")

    asyncio.run(register())


@pytest.mark.parametrize("in_other_task", [False, True])
def test_an_asynchronous_block_that_outlives_its_lock_ends_with_an_error(server: str, in_other_task: bool) -> None:
    """The block has caught its cancellation, or the task that entered it has ended, like a web server's start-up hook."""

    async def hold() -> None:
        async with AsyncClient(server) as kv:
            stack = AsyncExitStack()
            entering = stack.enter_async_context(kv.lock("test/lock", ttl=HELD_TTL_S))
            lock = await (asyncio.create_task(entering) if in_other_task else entering)
            with suppress(asyncio.CancelledError, LockLost):
                await kv.delete("test/lock")
                while lock.fence:
                    await asyncio.sleep(0.05)
            with pytest.raises(LockLost):
                await stack.aclose()

    asyncio.run(hold())


def test_a_failed_release_does_not_hide_the_error_of_the_block() -> None:
    def respond(request: httpx.Request) -> httpx.Response:
        if request.method == "DELETE":
            return httpx.Response(401, json={"code": "unauthorized"})
        return httpx.Response(200, json={"revision": 5, "create_revision": 5})

    async def fail() -> None:
        async with AsyncClient(transport=httpx.MockTransport(respond)) as kv, kv.lock("test/lock"):
            raise ZeroDivisionError

    with pytest.raises(ZeroDivisionError):
        asyncio.run(fail())
    with pytest.raises(ZeroDivisionError), Client(transport=httpx.MockTransport(respond)) as kv, kv.lock("test/lock"):
        raise ZeroDivisionError


def test_a_block_ends_with_an_error_if_its_lock_is_lost(server: str) -> None:
    with Client(server, timeout_s=TIMEOUT_S) as kv:
        with pytest.raises(LockLost), kv.lock("test/lock") as lock:
            del kv["test/lock"]
            with pytest.raises(LockLost):
                kv.put("test/a", b"1", fence=lock)
        with pytest.raises(ZeroDivisionError), kv.lock("test/lock"):
            del kv["test/lock"]
            raise ZeroDivisionError


def test_threads_that_share_a_lock_object_never_have_the_same_fence(server: str) -> None:
    """The first thread loses the lock. If the object got the fence of the second thread, the writes of both would be accepted."""
    with Client(server, timeout_s=TIMEOUT_S) as kv:
        shared = kv.lock("test/lock")
        has_lock = threading.Event()

        def hold_lock() -> None:
            with shared:
                has_lock.set()

        with pytest.raises(LockLost), shared:
            second = threading.Thread(target=hold_lock)
            second.start()
            del kv["test/lock"]
            assert not has_lock.wait(0.5)
            kv.put("test/a", b"1", fence=shared)
        second.join()
        assert has_lock.is_set()


def test_tasks_that_share_a_lock_object_never_have_the_same_fence(server: str) -> None:
    async def work() -> None:
        async with AsyncClient(server, timeout_s=TIMEOUT_S) as kv:
            shared = kv.lock("test/lock")
            has_lock = asyncio.Event()

            async def hold_lock() -> None:
                async with shared:
                    has_lock.set()

            with pytest.raises(LockLost):
                async with shared:
                    second = asyncio.create_task(hold_lock())
                    await kv.delete("test/lock")
                    await asyncio.sleep(0.5)
                    assert not has_lock.is_set()
                    await kv.put("test/a", b"1", fence=shared)
            await second

    asyncio.run(work())


def test_an_asynchronous_block_is_cancelled_as_soon_as_its_lock_is_lost(server: str) -> None:
    async def hold() -> None:
        async with AsyncClient(server, timeout_s=TIMEOUT_S) as kv, kv.lock("test/lock", HELD_TTL_S) as lock:
            await kv.put("test/a", b"1", fence=lock)
            await kv.delete("test/lock")
            await asyncio.Event().wait()

    with pytest.raises(LockLost):
        asyncio.run(hold())


def test_an_asynchronous_lock_is_free_after_its_block(server: str) -> None:
    async def hold_twice() -> None:
        async with AsyncClient(server, timeout_s=TIMEOUT_S) as kv:
            for _ in range(2):
                async with kv.lock("test/lock", ttl=60):
                    assert (await kv.item("test/lock")).version == 1
            with pytest.raises(NotFound):
                await kv.get("test/lock")

    asyncio.run(hold_twice())


# What the clients need

FORKS_IN_BLOCK = """
import os, signal, sys, httpx
from minicloud import Client
deletes = []
def respond(request):
    deletes.extend([request] * (request.method == "DELETE"))
    return httpx.Response(200, json={"revision": 5, "create_revision": 5, "deleted": True})
lock = Client(transport=httpx.MockTransport(respond)).lock("test/lock")
with lock:
    child = os.fork()
    if not child and sys.argv[1] == "acquires":
        signal.alarm(10)
        with lock:
            os._exit(0)
if not child:
    os._exit(len(deletes))
assert os.waitpid(child, 0)[1] == 0 and len(deletes) == 1
"""


@pytest.mark.skipif(not hasattr(os, "fork"), reason="Windows has no fork")
@pytest.mark.parametrize("child", ["acquires", "leaves"])
def test_a_process_that_was_forked_during_a_block_does_not_hold_the_lock(child: str) -> None:
    """It can acquire the lock later. If it only leaves the block, its parent still holds the lock."""
    subprocess.run([sys.executable, "-c", FORKS_IN_BLOCK, child], check=True, timeout=TIMEOUT_S)


@dataclass
class Shop:
    port: int


def test_asyncio_awaits_on_change_which_outlives_a_cancelled_task_but_not_its_loop(server: str, caplog) -> None:
    async def main() -> None:
        ports: asyncio.Queue[int] = asyncio.Queue()

        async def on_change(shop: Shop) -> None:
            await ports.put(shop.port)
            if shop.port == 2:
                worker = asyncio.create_task(asyncio.sleep(TIMEOUT_S))
                worker.cancel()
                await worker
            if shop.port == 3:
                await asyncio.Event().wait()

        kv = AsyncClient(server, timeout_s=TIMEOUT_S)
        await kv.put("on-change/port", "1")
        await kv.settings(Shop, "on-change/", on_change=on_change).start()
        assert ports.get_nowait() == 1
        for port in (2, 3):
            await kv.put("on-change/port", str(port))
            assert await asyncio.wait_for(ports.get(), TIMEOUT_S) == port

    asyncio.run(main())
    assert caplog.text.count("has raised CancelledError") == 1


def test_the_blocking_client_warns_of_a_coroutine_from_on_change(server: str, caplog) -> None:
    with Client(server, timeout_s=TIMEOUT_S) as kv:
        kv.put("on-change/port", "1")
        with kv.settings(Shop, "on-change/", on_change=lambda shop: asyncio.sleep(0)):
            assert "only an asynchronous client can await" in caplog.text


WITHOUT_TWISTED = """
import sys
for name in ("twisted", "treq", "klein"):
    sys.modules[name] = None  # Makes every import of it fail.
import httpx
from minicloud import AsyncClient, Client, client
found = httpx.MockTransport(lambda request: httpx.Response(200, content=b"v", headers={"ETag": '"1"'}))
assert Client(transport=found)["k"] == b"v"
"""


def test_the_clients_work_without_twisted() -> None:
    subprocess.run([sys.executable, "-c", WITHOUT_TWISTED], check=True, timeout=TIMEOUT_S)


def test_a_client_without_a_server_fails_at_once() -> None:
    with pytest.raises(Unavailable):
        Client("127.0.0.1:1").get("k")
    with pytest.raises(Unavailable), Client("127.0.0.1:1").lock("k"):
        pass
