"""Mirrors, settings, watches, locks and leases in a forked process. A real node."""

import os
import subprocess
import sys

import pytest

from tests.support.cluster import TIMEOUT_S, nodes_in

pytestmark = pytest.mark.skipif(not hasattr(os, "fork"), reason="Windows has no fork")

PRELUDE = f"""
import asyncio, os, signal, sys, time, traceback
from concurrent.futures import ThreadPoolExecutor
from minicloud.client import *

TIMEOUT_S = {TIMEOUT_S}
kv = Client(sys.argv[1], timeout_s=TIMEOUT_S)
kv.delete_prefix("app/")
kv.delete("app/lock")

def in_child(work):
    if child := os.fork():
        assert os.waitpid(child, 0)[1] == 0
        return
    signal.alarm(int(TIMEOUT_S))
    try:
        work()
    except BaseException:
        traceback.print_exc()
        os._exit(1)
    os._exit(0)

def until(mirror, value):
    while mirror["k"] != value:
        assert mirror.wait(TIMEOUT_S)
"""


@pytest.fixture(scope="module")
def run(tmp_path_factory):
    with nodes_in(tmp_path_factory.mktemp("nodes")) as nodes:
        node = nodes.add("node1", bootstrap_expect=1).start().wait_ready()

        def run(program):
            command = [
                sys.executable,
                "-W",
                "ignore::DeprecationWarning",
                "-c",
                PRELUDE + program,
                f"127.0.0.1:{node.http_port}",
            ]
            done = subprocess.run(command, capture_output=True, text=True, timeout=2 * TIMEOUT_S, check=False)
            assert (done.returncode, done.stderr) == (0, "")

        yield run


def test_a_mirror_follows_the_cluster_in_a_child_a_grandchild_and_the_parent(run):
    run("""
kv["app/k"] = "parent"
settings = kv.mirror("app/").start()

def grandchild():
    kv["app/k"] = "grandchild"
    until(settings, b"grandchild")

def child():
    kv["app/k"] = "child"
    with ThreadPoolExecutor(8) as threads:
        list(threads.map(lambda _: until(settings, b"child"), range(8)))
    in_child(grandchild)
    until(settings, b"grandchild")
    settings.close()
    kv.close()

in_child(child)
in_child(settings.close)
kv["app/k"] = "last"
until(settings, b"last")
settings.close()
assert settings.is_stale and settings["k"] == b"last"
""")


def test_threads_of_a_child_and_of_its_parent_see_their_own_writes_after_sync(run):
    run("""
settings = kv.mirror("app/").start()

def write_and_sync(number):
    kv[f"app/{number}"] = str(os.getpid())
    kv["other"] = ""
    settings.sync()
    assert settings[str(number)] == b"%d" % os.getpid()
    del kv[f"app/{number}"]
    settings.sync()
    assert str(number) not in settings and not settings.is_stale

def work():
    with ThreadPoolExecutor(8) as threads:
        list(threads.map(write_and_sync, range(40)))

in_child(work)
work()
""")


@pytest.mark.parametrize("before", ["", "assert events.poll(0.05) is None"])
def test_parent_and_child_each_get_all_events_of_a_watch(run, before):
    run(f"""
events = kv.watch("app/")
{before}
keys = [f"app/{{number}}" for number in range(10)]

def child():
    for key in keys:
        kv[key] = "v"
    assert [next(events).key for _ in keys] == keys
    events.close()

in_child(child)
assert [next(events).key for _ in keys] == keys
""")


def test_a_mirror_of_asyncio_goes_on_in_the_loop_of_a_child_and_its_watch_raises(run):
    run("""
async def child(settings, events):
    kv["app/k"] = "child"
    while settings["k"] != b"child":
        await settings.wait()
    try:
        await anext(events)
    except ClientClosed as error:
        assert "fork" in str(error)
    else:
        raise AssertionError("the child has read its parent's connection")

async def main():
    kv["app/k"] = "parent"
    async with AsyncClient(sys.argv[1]) as own, own.mirror("app/") as settings, own.watch("app/") as events:
        in_child(lambda: asyncio.run(child(settings, events)))
        assert (await anext(events)).value == b"child"

asyncio.run(main())
""")


def test_a_child_neither_renews_nor_releases_the_lock_and_the_lease_of_its_parent(run):
    run("""
async def child(state):
    await state.release()
    try:
        await state.renew()
    except (LockLost, LeaseLost) as error:
        assert "forked" in str(error)
    else:
        raise AssertionError("the child has renewed it")

async def main():
    async with AsyncClient(sys.argv[1]) as own, own.lock("app/lock", 60) as lock, own.lease(60) as lease:
        kv.put("app/leased", "v", lease=lease.id)
        for held in (lock, lease):
            in_child(lambda: asyncio.run(child(held._state)))
        assert kv.item("app/lock").version == 1 and "app/leased" in kv
    assert kv.count("app/") == 0

asyncio.run(main())
""")


def test_a_child_writes_with_the_lease_of_its_parent_for_as_long_as_the_cluster_has_it(run):
    run("""
from minicloud.client.runtime import Runtime

skipped_s = 0
own = Client(sys.argv[1], timeout_s=TIMEOUT_S, runtime=Runtime(now=lambda: time.monotonic() + skipped_s))

def child():
    global skipped_s
    assert lease.is_inherited and not lease.wait_lost(0.01)
    skipped_s = 600
    assert lease.is_lost and lease.wait_lost()
    own.put("app/leased", "v", lease=lease)
    own.put("app/fenced", "v", fence=lock)

with own.lock("app/lock", 600) as lock, own.lease(600) as lease:
    in_child(child)
    assert "app/leased" in kv and not lease.is_inherited
assert [item.key for item in kv.list("app/")] == ["app/fenced"]
""")


def test_a_child_that_leaves_the_blocks_and_exits_releases_nothing(run):
    run("""
with kv, kv.lock("app/lock", 600), kv.lease(600) as lease, kv.mirror("app/") as settings:
    kv.put("app/k", "parent", lease=lease)
    if not (child := os.fork()):
        signal.alarm(int(TIMEOUT_S))
        sys.exit()
    assert os.waitpid(child, 0)[1] == 0
    assert kv.count("app/") == 2
    kv["app/k"] = "later"
    while settings.get("k") != b"later":
        assert settings.wait(TIMEOUT_S)
""")


def test_a_child_does_not_wake_a_thread_of_its_parent_that_may_hold_a_lock(run):
    run("""
import threading

events = kv.watch("app/")
woken = threading.Event()

def child():
    kv["app/k"] = "v"
    assert next(events).key == "app/k"

# This is what a thread holds for a moment when it begins to wait for an event.
with events._events._fetch_ended.calling(woken.set), woken._cond:
    in_child(child)
""")


def test_a_mirror_of_asyncio_that_is_read_after_the_end_of_its_loop_logs_a_warning(run):
    run("""
import logging.handlers

logged = logging.handlers.BufferingHandler(10)
logging.getLogger("minicloud").addHandler(logged)
kv["app/k"] = "v"
settings = asyncio.run(AsyncClient(sys.argv[1], timeout_s=TIMEOUT_S).mirror("app/").start())
logged.flush()
assert settings["k"] == b"v" and settings.is_stale
assert ["event loop" in record.getMessage() for record in logged.buffer] == [True]
""")


SETTINGS = """
import dataclasses
App = dataclasses.make_dataclass("App", [("k", int)])
kv["app/k"] = "1"

def until_published():
    while not kv.count("rollout/app/"):
        time.sleep(0.01)
"""


@pytest.mark.thorough
def test_settings_follow_in_a_child_which_leaves_the_cache_and_the_record_to_its_parent(run, tmp_path):
    run(f"""{SETTINGS}
from minicloud.client.settings.cache import SettingsCache
live = kv.settings(App, "app/", cache={str(tmp_path / "cache")!r}, service="app")
with ThreadPoolExecutor(8) as threads:
    assert set(threads.map(lambda _: live.start().current.k, range(8))) == {{1}}
until_published()

def child():
    SettingsCache.save = None
    kv["app/k"] = "2"
    while live.current.k != 2:
        assert live.wait(TIMEOUT_S)
    assert kv.count("rollout/app/") == 1
    live.close()
    kv.close()

in_child(child)
live.sync()
assert (live.current.k, kv.count("rollout/app/")) == (2, 1)
""")
    run('assert kv.count("rollout/app/") == 0, "the exit has deleted the record"')


@pytest.mark.thorough
def test_settings_delete_their_record_when_their_event_loop_ends(run):
    run(f"""{SETTINGS}
from twisted.internet import task, threads

async def with_asyncio():
    await AsyncClient(sys.argv[1], timeout_s=TIMEOUT_S).settings(App, "app/", service="app").start()
    await asyncio.to_thread(until_published)

async def with_twisted(reactor):
    await TwistedClient(sys.argv[1], timeout_s=TIMEOUT_S).settings(App, "app/", service="app").start()
    await threads.deferToThread(until_published)

asyncio.run(with_asyncio())
assert kv.count("rollout/app/") == 0
try:
    task.react(with_twisted)
finally:
    assert kv.count("rollout/app/") == 0
""")


@pytest.mark.thorough
@pytest.mark.parametrize(("has_cache", "seen"), [(True, (2, False)), (False, (1, True))])
def test_an_idle_child_has_the_last_valid_settings_or_is_stale(run, tmp_path, has_cache, seen):
    run(f"""{SETTINGS}
import logging
logging.disable(logging.WARNING)
live = kv.settings(App, "app/", cache={str(tmp_path / "cache") if has_cache else None!r}).start()
reading, writing = os.pipe()
if child := os.fork():
    kv["app/k"] = "2"
    live.sync()
    kv["app/k"] = "typo"
    os.write(writing, b"!")
    sys.exit(os.waitstatus_to_exitcode(os.waitpid(child, 0)[1]))
os.close(writing)
os.read(reading, 1)
try:
    live.sync()
except InvalidSettings:
    assert (live.current.k, live.is_stale) == {seen}
else:
    raise AssertionError("the typo is not refused")
""")


@pytest.mark.thorough
def test_on_change_is_called_in_the_parent_and_in_a_child_that_uses_the_settings(run):
    run(f"""{SETTINGS}
import threading
calls = []

def on_change(app):
    live.sync()
    calls.append((app.k, threading.current_thread() is threading.main_thread()))

def until_called():
    while len(calls) < 2:
        time.sleep(0.01)
    assert calls == [(1, True), (2, False)]

def child():
    kv["app/k"] = "2"
    live.sync()
    until_called()

live = kv.settings(App, "app/", on_change=on_change)
with live:
    assert calls == [(1, True)]
    in_child(child)
    until_called()
""")
