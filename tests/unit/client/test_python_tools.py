"""What debuggers, pickle and mistaken callers get from the clients. No request is sent."""

import pickle
from datetime import timedelta

import pytest

from minicloud.client import Client, TwistedClient
from tests.support.clients import CLIENTS
from tests.support.scripted_servers import document, silence

SERVER = "http://a:9001"
TOKEN = "the-secret-token"


def new_client(kind, network, **options):
    return network.client(SERVER, **options) if kind is TwistedClient else kind(SERVER, **options)


@pytest.fixture(params=CLIENTS)
def objects(request, network, monkeypatch):
    """A client, and what it returns."""
    monkeypatch.setattr("minicloud.client.blocking.run", lambda begin: begin.close())  # Do not connect.
    kv = new_client(request.param, network, token=TOKEN)
    return [kv, kv.mirror("app/"), kv.watch(key="k"), kv.lock("deploy", value="a value"), kv.lease()]


def test_each_object_says_what_it_is(objects):
    assert [repr(each).removeprefix(f"<{type(each).__name__}") for each in objects] == [
        f" for {SERVER}>",
        ": prefix 'app/', not started>",
        ": key 'k'>",
        ": lock 'deploy', not held>",
        ": lease 0, not held>",
    ]


def test_a_running_mirror_and_a_held_lease_show_their_state_but_no_values(network):
    def list_one_key(request):
        request.write(b'event: put\ndata: {"key":"app/password","value":"hunter2","revision":1}\n\n')
        request.write(b'event: synced\nid: 2\ndata: {"revision":2}\n\n')
        return silence(request)

    network.serve("a:9001", list_one_key, document({"id": 7, "ttl": 10, "key_count": 0, "revision": 7}))
    kv = network.client(SERVER)
    mirror = network.result(kv.mirror("app/").start())
    lease = kv.lease()
    network.result(lease.acquire())
    assert repr(mirror) == "<AsyncMirror: prefix 'app/', 1 keys at revision 2>"
    assert repr(lease) == "<TwistedLease: lease 7, held>"
    network.result(mirror.close())
    assert repr(mirror).endswith(", stale>")
    assert pickle.loads(pickle.dumps(mirror.snapshot())) == {"password": b"hunter2"}


def test_pickling_says_what_to_do_instead(objects):
    for each in objects:
        with pytest.raises(TypeError, match=r"cannot be pickled.*create a client in each process"):
            pickle.dumps(each)


@pytest.mark.parametrize("kind", CLIENTS)
@pytest.mark.parametrize("timeout_s", ["5s", timedelta(seconds=5)], ids=repr)
def test_a_timeout_that_is_no_number_is_refused_at_once(kind, network, timeout_s):
    kv = new_client(kind, network)
    calls = [
        lambda: new_client(kind, network, timeout_s=timeout_s),
        lambda: kv.with_timeout(timeout_s),
        lambda: kv.lock("deploy", timeout_s=timeout_s),
    ]
    if kind is Client:
        calls += [lambda: kv.mirror().sync(timeout_s), lambda: kv.lease().wait_lost(timeout_s)]
    for call in calls:
        with pytest.raises(TypeError, match="timeout_s must be a number of seconds, such as 5, not "):
            call()


def test_a_key_in_bytes_is_refused_wherever_it_is_given():
    kv = Client(SERVER)
    for call in (
        lambda: kv[b"k"],
        lambda: b"k" in kv,
        lambda: kv.put(b"k", b"v"),
        lambda: kv.delete(b"k"),
        lambda: kv.add(b"k"),
        lambda: kv.count(b"k"),
        lambda: kv.delete_prefix(b"k"),
        lambda: next(kv.list(b"k")),
        lambda: next(kv.history(b"k")),
        lambda: kv.undo(b"k"),
        lambda: kv.apply(b"k/", {"a": 1}),
        lambda: kv.txn(when=[{"key": b"k", "exists": True}]),
        lambda: kv.txn(then=[{"get": {"key": b"k"}}]),
        lambda: kv.watch(b"k"),
        lambda: kv.watch(key=b"k"),
        lambda: kv.mirror(b"k"),
        lambda: kv.lock(b"k"),
    ):
        with pytest.raises(TypeError, match=r"must be str, not bytes; decode\(\) it"):
            call()


@pytest.mark.parametrize("kind", CLIENTS)
def test_a_method_that_streams_refuses_a_wrong_argument_at_the_call(kind, network, tmp_path):
    kv = new_client(kind, network)
    for call in (
        lambda: kv.backup("nightly.snap"),
        lambda: kv.export("app/", "app.jsonl"),
        lambda: kv.export(tmp_path / "app.jsonl"),
        lambda: kv.list(folder="app/"),
        lambda: kv.history(prefix=b"app/"),
    ):
        with pytest.raises(TypeError):
            call()
