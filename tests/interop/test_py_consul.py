"""The library py-consul. It runs in a process of its own, since it need not be installed beside the tests."""

import shutil
import subprocess
import sys
from pathlib import Path

import pytest

from tests.interop.programs import needs, run
from tests.interop.store import ConsulStore, example, snippet

pytestmark = needs()

TOUR = """
import base64, threading, consul

client = consul.Consul()
kv, sessions = client.kv, client.session

assert kv.get("app/color")[1] is None
assert kv.put("app/color", "blue", flags=7, cas=0) and not kv.put("app/color", "red", cas=0)
assert kv.put("app/more/bytes", bytes(range(256))) and kv.put("app/é empty", None)
index, entry = kv.get("app/color", consistency="consistent")
assert (entry["Value"], entry["Flags"], entry["ModifyIndex"]) == (b"blue", 7, int(index)), entry
assert [entry["Value"] for entry in kv.get("app/", recurse=True)[1]] == [b"blue", bytes(range(256)), None]
assert kv.get("app/", keys=True, separator="/")[1] == ["app/color", "app/more/", "app/é empty"]

assert kv.get("app/color", index=index, wait="100ms")[0] == index
threading.Timer(0.3, consul.Consul().kv.put, ["app/color", "green"]).start()
assert kv.get("app/color", index=index, wait="60s")[1]["Value"] == b"green"

ours, theirs = sessions.create(name="ours", ttl=60, lock_delay=0), sessions.create(name="theirs")
assert sessions.renew(ours)["TTL"] == "60s" and sessions.info(theirs)[1]["Name"] == "theirs"
node = sessions.info(ours)[1]["Node"]
assert {found["ID"] for found in sessions.list()[1]} == {found["ID"] for found in sessions.node(node)[1]} == {ours, theirs}
assert kv.put("lock", "", acquire=ours) and not kv.put("lock", "", acquire=theirs)
assert sessions.destroy(ours) and sessions.info(ours)[1] is None
assert kv.put("lock", "", acquire=theirs) and kv.put("lock", "", release=theirs)

client.http.session.headers["X-Consul-Token"] = client.token  # py-consul leaves it out of a transaction
written = client.txn.put([{"KV": {"Verb": "set", "Key": "app/txn", "Value": base64.b64encode(b"1").decode()}}])
assert written["Results"][0]["KV"]["ModifyIndex"] == kv.get("app/txn")[1]["ModifyIndex"]
assert client.status.leader() in client.status.peers()

try:
    kv.delete("app/", recurse=True, token="wrong")
except consul.ACLPermissionDenied:
    print("denied")
assert kv.delete("app/", recurse=True) and kv.get("app/", recurse=True)[1] is None
"""


@pytest.fixture(scope="module")
def python() -> str:
    """A Python with py-consul: ours, or that of Patroni, which needs it."""
    patroni = shutil.which("patroni")
    for candidate in (sys.executable, patroni and shutil.which("python", path=Path(patroni).resolve().parent)):
        if candidate and subprocess.run([candidate, "-I", "-c", "import consul"], capture_output=True).returncode == 0:
            return candidate
    pytest.skip("not installed: py-consul")


def test_the_program_of_the_guide_takes_a_lock_and_leaves_nothing(
    python: str, store: ConsulStore, tmp_path: Path
) -> None:
    printed = run([python, "-c", snippet("py-consul", store.port)], tmp_path, store.variables)
    assert printed == example("py-consul").output.text
    assert store.entries("") == {}


def test_keys_sessions_and_transactions_work(python: str, store: ConsulStore, tmp_path: Path) -> None:
    (tmp_path / "tour.py").write_text(TOUR, encoding="utf-8")
    assert run([python, "tour.py"], tmp_path, store.variables) == "denied\n"
    assert list(store.entries("")) == ["lock"]
