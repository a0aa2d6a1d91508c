"""``Client`` works in programs where it cannot use threads freely. A real node."""

import subprocess
import sys
from contextlib import suppress

import pytest

from minicloud.client import Client, Unavailable
from tests.support.cluster import TIMEOUT_S, nodes_in, wait_for

needs_gevent = pytest.mark.skipif(sys.platform == "win32", reason="the tests have no gevent on Windows")

LIKE_GREQUESTS = """
from gevent import monkey
monkey.patch_all(thread=False, select=False)
"""

CALLS = f"""
import sys
from minicloud import Client

kv = Client(sys.argv[1], timeout_s={TIMEOUT_S})

def make_calls():
    kv["app/count"] = "0"
    assert kv.add("app/count").value == 1
    kv.delete_prefix("app/")
    kv.status()
    kv.history_rules()
    assert kv.add("app/count").value == 1
    print("done", flush=True)
"""


@pytest.fixture(scope="module")
def server(tmp_path_factory):
    def is_up():
        with suppress(Unavailable), Client(address) as kv:
            return kv.put("k", "v")

    with nodes_in(tmp_path_factory.mktemp("nodes")) as nodes:
        address = f"localhost:{nodes.add('node1', bootstrap_expect=1).start().http_port}"
        wait_for(is_up, "the node serves")
        yield address


def check(program, server):
    done = subprocess.run([sys.executable, "-c", program, server], capture_output=True, text=True, timeout=TIMEOUT_S)
    assert (done.stdout, done.stderr) == ("done\n", "")


@needs_gevent
def test_calls_work_and_let_greenlets_run_if_gevent_has_not_patched_threads(server):
    program = """
import gevent
other = gevent.spawn(lambda: None)
kv["first"] = "v"
assert other.ready()
make_calls()
"""
    check(LIKE_GREQUESTS + CALLS + program, server)


@needs_gevent
def test_a_lock_is_renewed_if_gevent_has_not_patched_threads(server):
    program = """
with kv.lock("lock", ttl=6) as lock:
    taken_at = lock._state._renewed_at
    while lock._state._renewed_at == taken_at:
        assert not lock.wait_lost(0.1)
    make_calls()
"""
    check(LIKE_GREQUESTS + CALLS + program, server)


def test_calls_work_in_an_exit_handler(server):
    check(CALLS + "import atexit; atexit.register(make_calls)", server)


def test_calls_work_in_a_finalizer_while_python_exits(server):
    program = """
"localhost".encode("idna")  # Sockets need this codec, and Python imports nothing while it exits.

class Job:
    def __del__(self):
        assert sys.is_finalizing()
        make_calls()

job = Job()
"""
    check(CALLS + program, server)
