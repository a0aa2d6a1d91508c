"""The blocking client under gevent, where a forked child gets all greenlets of its parent. A real node."""

import os
import subprocess
import sys
from contextlib import suppress

import pytest

from minicloud.client import Client, Unavailable
from tests.support.certificates import Authority
from tests.support.cluster import HELD_TTL_S, TIMEOUT_S, nodes_in, wait_for

pytestmark = [pytest.mark.sampled("run"), pytest.mark.skipif(not hasattr(os, "fork"), reason="Windows has no fork")]

PRELUDE = f"""
from gevent import monkey
monkey.patch_all()

import contextlib, os, signal, sys, time, traceback
import gevent
from minicloud.client import *

HELD_TTL_S = {HELD_TTL_S}
TIMEOUT_S = {TIMEOUT_S}
kv = Client(sys.argv[1], ca_file=sys.argv[2], timeout_s=TIMEOUT_S)
kv.delete_prefix("app/")
kv.delete("app/lock")

def fork(work):
    if child := os.fork():
        return child
    signal.alarm(int(TIMEOUT_S))
    try:
        work()
    except BaseException:
        traceback.print_exc()
        os._exit(1)
    sys.exit()

def join(child):
    status = os.waitstatus_to_exitcode(os.waitpid(child, 0)[1])
    assert status == 0, status

def until(is_true):
    while not is_true():
        time.sleep(0.01)

def keep_busy(seconds):
    # No greenlet of this process runs meanwhile, so only the child could read what arrives.
    monkey.get_original("time", "sleep")(seconds)
"""


@pytest.fixture(scope="module", params=["http", "https"])
def run(request, tmp_path_factory):
    folder = tmp_path_factory.mktemp("nodes")
    authority = Authority(folder)
    cert, key = authority.issue("localhost")
    tls = {"tls": {"cert": str(cert), "key": str(key), "ca": str(authority.file)}} if request.param == "https" else {}

    def is_up():
        with suppress(Unavailable), Client(server, ca_file=authority.file) as kv:
            return kv.put("k", "v")

    def run(program):
        command = [sys.executable, "-W", "ignore::DeprecationWarning", "-c", PRELUDE + program, server, authority.file]
        done = subprocess.run(command, capture_output=True, text=True, timeout=2 * TIMEOUT_S, check=False)
        assert (done.returncode, done.stderr) == (0, ""), done.stderr

    with nodes_in(folder) as nodes:
        server = f"{request.param}://localhost:{nodes.add('node1', bootstrap_expect=1, **tls).start().http_port}"
        wait_for(is_up, "the node serves")
        yield run


def test_a_child_takes_no_events_from_its_parent_and_leaves_its_connections_open(run):
    run("""
settings = kv.mirror("app/").start()
events = kv.watch("app/")
assert events.poll(0.05) is None
connection = settings._newest_feed.watch._connection

def child():
    for number in range(10):
        kv[f"app/{number}"] = "v"
    time.sleep(0.2)
    kv.close()

writer = fork(child)
keep_busy(1)
join(writer)
kv["app/last"] = "v"
until(lambda: "last" in settings)
assert len(settings) == 11
assert [next(events).key for _ in range(11)] == [*(f"app/{number}" for number in range(10)), "app/last"]
assert settings._newest_feed.watch._connection is connection
""")


def test_greenlets_that_follow_a_watch_or_a_mirror_go_on_in_both_processes(run):
    run("""
settings = kv.mirror("app/").start()
events = kv.watch("app/")
followers = [gevent.spawn(lambda: next(events).key), gevent.spawn(lambda: settings.wait() and dict(settings))]
time.sleep(0.05)

def check():
    assert [follower.get() for follower in followers] == ["app/k", {"k": b"v"}]

child = fork(check)
kv["app/k"] = "v"
check()
join(child)
""")


def test_a_child_does_not_renew_the_lock_and_the_lease_of_its_parent_but_writes_with_them(run):
    run("""
from minicloud.client.renewals import Renewed

renewers = set()
send_renewal = Renewed._send_renewal
Renewed._send_renewal = lambda *arguments: renewers.add(os.getpid()) or send_renewal(*arguments)

def child():
    time.sleep(HELD_TTL_S / 2)
    assert os.getpid() not in renewers
    kv.put("app/k", "v", fence=lock, lease=lease)

with kv.lock("app/lock", ttl=HELD_TTL_S) as lock, kv.lease(ttl=HELD_TTL_S) as lease:
    join(fork(child))
    assert os.getpid() in renewers and "app/k" in kv
""")


def test_a_greenlet_that_waits_for_the_loss_of_a_lease_returns_in_the_child_once_it_is_lost(run):
    run("""
def child():
    assert waiter.get() == (True, True)

with kv.lease(ttl=HELD_TTL_S) as lease:
    waiter = gevent.spawn(lambda: (lease.wait_lost(), lease.is_lost))
    time.sleep(0.05)
    join(fork(child))
    assert not waiter.ready()
""")


def test_only_the_parent_gets_a_lock_for_which_a_greenlet_was_waiting(run):
    run("""
def wait_for_lock():
    try:
        with kv.lock("app/lock", ttl=60):
            return "held"
    except ClientClosed as error:
        return str(error)

def child():
    assert "fork" in waiter.get()

with kv.lock("app/lock", ttl=60):
    waiter = gevent.spawn(wait_for_lock)
    time.sleep(0.3)
    join(fork(child))
assert waiter.get() == "held"
""")


def test_a_child_does_not_take_part_in_a_connection_that_is_being_opened(run):
    run("""
def write(client):
    with contextlib.suppress(ClientClosed), client:
        return client.add("app/count").value

def child():
    writer.join(0.1)
    assert writer.value is None and writer.exception is None

# Each round forks a little later: during the lookup, the connect, the handshake or the request.
for turns in range(1, 9):
    writer = gevent.spawn(write, Client(sys.argv[1], ca_file=sys.argv[2], timeout_s=TIMEOUT_S))
    for _ in range(turns):
        gevent.sleep(0.0003)
    if not writer.ready():
        join(fork(child))
    assert writer.get() == turns
""")


def test_on_change_outlives_a_timeout_and_runs_once_in_each_process(run):
    run("""
import dataclasses, logging.handlers
from gevent.event import Event
logged = logging.handlers.BufferingHandler(10)
logging.getLogger("minicloud").addHandler(logged)
calls, gate = [], Event()

def on_change(app):
    calls.append(app.k)
    if app.k == 2:
        raise gevent.Timeout
    if app.k == 3:
        gate.wait()

def change_to(k):
    kv["app/k"] = str(k)
    live.sync()
    until(lambda: k in calls)

def child():
    kv["app/k"] = "4"
    gate.set()
    change_to(4)
    assert calls.count(4) == 1 and calls[-1] == 4, calls

kv["app/k"] = "1"
with kv.settings(dataclasses.make_dataclass("App", [("k", int)]), "app/", on_change=on_change) as live:
    change_to(2)
    change_to(3)
    assert any("has raised Timeout" in record.getMessage() for record in logged.buffer)
    join(fork(child))
    live.sync()
    assert (live.current.k, calls) == (4, [1, 2, 3])
    gate.set()
    until(lambda: calls == [1, 2, 3, 4])
""")
