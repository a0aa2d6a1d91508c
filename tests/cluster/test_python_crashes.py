"""How a real Python program can end, and whether its service keeps that as a crash."""

import json
import sys

import pytest

from minicloud import Client
from tests.support.cluster import nodes_in
from tests.support.processes import run

pytestmark = pytest.mark.thorough

BEGINNING = """
import asyncio, atexit, sys
from dataclasses import dataclass
from minicloud import AsyncClient, Client
server, service = sys.argv[1:]

@dataclass
class App:
    k: int

def settings(kv, prefix="app/"):
    return kv.settings(App, prefix, service=service)

async def main(divisor):
    await settings(AsyncClient(server, timeout_s=60)).start()
    1 / divisor

kv = Client(server, timeout_s=60)
"""

ENDS = {
    "uncaught": ("settings(kv).start(); 1 / 0", "ZeroDivisionError"),
    "uncaught in the block of the client": ("with kv: settings(kv).start(); 1 / 0", "ZeroDivisionError"),
    "uncaught with asyncio": ("asyncio.run(main(0))", "ZeroDivisionError"),
    "uncaught at the start": ("settings(kv, 'empty/').start()", "InvalidSettings"),
    "status 1 in the block": ("with settings(kv): sys.exit(1)", "SystemExit"),
    "closed in finally": ("live = settings(kv).start()\ntry: 1 / 0\nfinally: live.close()", "ZeroDivisionError"),
    "closed at the exit": ("atexit.register(settings(kv).start().close); 1 / 0", "ZeroDivisionError"),
    "closed in a handler": ("live = settings(kv).start()\ntry: 1 / 0\nexcept Exception: live.close()", None),
    "closed at an orderly exit": ("atexit.register(settings(kv).start().close)", None),
    "caught": ("settings(kv).start()\ntry: 1 / 0\nexcept Exception: kv.close()", None),
    "asyncio in a handler": ("try: 1 / 0\nexcept Exception: asyncio.run(main(1))", None),
    "interrupted": ("settings(kv).start(); raise KeyboardInterrupt", None),
    "after the block": ("with settings(kv): pass\n1 / 0", None),
}


@pytest.fixture(scope="module")
def server(tmp_path_factory):
    with nodes_in(tmp_path_factory.mktemp("node")) as cluster:
        node = cluster.add("solo", bootstrap_expect=1).start().wait_ready()
        yield f"{node.host}:{node.http_port}"


@pytest.mark.parametrize("end", ENDS)
def test_only_an_error_that_ends_the_settings_is_a_crash(server, tmp_path, end):
    code, error_type = ENDS[end]
    with Client(server, timeout_s=60) as kv:
        kv.put("app/k", "1")
        done = run(tmp_path, [sys.executable, "-c", BEGINNING + code], server, end)
        reasons = [json.loads(item.value)["reason"] for item in kv.list(f"rollout/{end}/")]
    assert reasons == ([f"the program ended with {error_type}"] if error_type else []), done.stderr
