"""How many calls one caller makes in a row, with the command line and with the blocking client, beside the peers' own."""

from __future__ import annotations

import contextlib
import shutil
import subprocess
import time
from collections.abc import Callable, Iterator, Mapping
from functools import partial
from importlib.util import find_spec
from typing import NamedTuple

from minicloud import Client
from tests.bench.load import KEY, VALUE, LoadResult, Missing
from tests.bench.peers import Consul, Etcd, consul_in, etcd_in
from tests.bench.run import BenchmarkRun, Minicloud, print_head, print_row, rate_columns
from tests.support.processes import CLOUDCTL, environment


class Caller(NamedTuple):
    put: Callable[[], object]
    get: Callable[[], bytes]


def _command(*words: str) -> bytes:
    return subprocess.check_output(words, env=environment()).removesuffix(b"\n")


def _cloudctl(store: Minicloud) -> Caller:
    command = partial(_command, *CLOUDCTL, "--server", f"127.0.0.1:{store.leader()}")
    return Caller(partial(command, "put", KEY, VALUE.decode()), partial(command, "get", KEY))


def _etcdctl(store: Etcd) -> Caller:
    command = partial(_command, "etcdctl", f"--endpoints=127.0.0.1:{store.leader()}")
    return Caller(partial(command, "put", KEY, VALUE.decode()), partial(command, "get", "--print-value-only", KEY))


def _consul_command(store: Consul) -> Caller:
    """Its ``get`` has no option for a linearizable read, so it does less than the others."""
    address = f"-http-addr=127.0.0.1:{store.leader()}"
    command = partial(_command, "consul", "kv")
    return Caller(partial(command, "put", address, KEY, VALUE.decode()), partial(command, "get", address, KEY))


@contextlib.contextmanager
def _client(store: Minicloud) -> Iterator[Caller]:
    with Client(f"127.0.0.1:{store.leader()}") as kv:
        yield Caller(partial(kv.put, KEY, VALUE), lambda: kv.get(KEY).value)


@contextlib.contextmanager
def _grpc(store: Etcd) -> Iterator[Caller]:
    """Call etcd through its bare gRPC stubs. A client library could only add to their time."""
    import grpc
    from aetcd import rpc

    with grpc.insecure_channel(f"127.0.0.1:{store.leader()}", [("grpc.enable_http_proxy", 0)]) as channel:
        kv, key = rpc.KVStub(channel), KEY.encode()
        yield Caller(
            lambda: kv.Put(rpc.PutRequest(key=key, value=VALUE)),
            lambda: kv.Range(rpc.RangeRequest(key=key)).kvs[0].value,
        )


def _py_consul(store: Consul) -> Caller:
    import consul

    kv = consul.Consul("127.0.0.1", store.leader(), consistency="consistent").kv
    return Caller(partial(kv.put, KEY, VALUE), lambda: kv.get(KEY)[1]["Value"])


def _in_a_row(caller: Caller, method: str, seconds: int) -> LoadResult:
    """Repeat a call. An error ends the benchmark, and so does a wrong value."""
    assert caller.put()
    done, began = 0, time.monotonic()
    while not done or time.monotonic() < began + seconds:
        assert caller.put() if method == "PUT" else caller.get() == VALUE
        done += 1
    return LoadResult(done, 0, time.monotonic() - began)


def _compare(run: BenchmarkRun, heading: str, callers: Mapping[str, Caller]) -> None:
    print_head(heading, *rate_columns(list(callers)))
    for method in ("PUT", "GET"):
        measures = {name: partial(_in_a_row, caller, method, run.seconds) for name, caller in callers.items()}
        print_row(method, *run.compare(method, measures))


def measure_callers(run: BenchmarkRun) -> None:
    """PUT and GET, one at a time, through cloudctl and through the blocking Client"""
    if run.peers and not (shutil.which("etcdctl") and all(map(find_spec, ("aetcd", "consul")))):
        raise Missing("the peers' clients are not installed: etcdctl, and pip install aetcd py-consul")
    with contextlib.ExitStack() as stack:
        store = stack.enter_context(run.minicloud())
        commands = {"cloudctl": _cloudctl(store)}
        clients = {"Client": stack.enter_context(_client(store))}
        if run.peers:
            etcd = stack.enter_context(etcd_in(run.new_folder()))
            consul = stack.enter_context(consul_in(run.new_folder()))
            commands |= {"etcdctl": _etcdctl(etcd), "consul kv": _consul_command(consul)}
            clients[etcd.name] = stack.enter_context(_grpc(etcd))
            clients[f"py-consul, {consul.name}"] = _py_consul(consul)
        _compare(run, "commands a second", commands)
        _compare(run, "calls a second", clients)
