"""``sync()`` waits for a read that begins after the call."""

from dataclasses import dataclass

from twisted.internet.defer import Deferred

from minicloud.client.services.prefix_reader import PrefixReader
from tests.unit.cli.in_process import SERVER
from tests.unit.cli.real_routes import simulated_cluster


@dataclass
class Shop:
    port: int


def test_a_read_that_began_before_the_call_does_not_satisfy_sync(network, monkeypatch):
    simulated_cluster(network, monkeypatch)
    kv = network.client(SERVER)
    network.result(kv.put("shop/port", "1"))
    live = network.result(kv.settings(Shop, "shop/").start())
    read = PrefixReader.read
    held_reads = []

    async def read_and_hold(reader, before):
        state = await read(reader, before)
        held_reads.append(Deferred())
        await held_reads[-1]
        return state

    async def port_after_sync():
        await live.sync()
        return live.current.port

    monkeypatch.setattr(PrefixReader, "read", read_and_hold)
    earlier = network.start(port_after_sync())
    network.pass_time(0.2)
    (outdated_read,) = held_reads
    network.result(kv.put("shop/port", "2"))
    later = network.start(port_after_sync())

    outdated_read.callback(None)
    network.pass_time(0.2)
    assert network.result(earlier) == 1
    assert not later.called
    held_reads[1].callback(None)
    assert network.result(later) == 2
    network.result(kv.close())
