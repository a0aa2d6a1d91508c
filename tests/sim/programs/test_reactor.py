"""The simulated reactor ends a connection attempt as a real one does."""

from random import Random

import pytest
from twisted.internet.error import ConnectingCancelledError
from twisted.internet.protocol import Factory, Protocol

from minicloud.http.outgoing.named_endpoint import host_endpoint
from tests.sim.clock import ProcessClock
from tests.sim.programs.hosts import Host
from tests.sim.programs.reactor import Reactor
from tests.sim.programs.tcp import HTTP_PORT
from tests.sim.settings import SimSettings
from tests.sim.world import World


@pytest.mark.parametrize("server", ["n1", "unreachable"])
def test_a_cancelled_attempt_leaves_no_timer_and_no_connection(server):
    world = World(SimSettings(has_programs=True), seed=1)
    tcp = world.servers.tcp
    host = Host(tcp, "c0", Random(1))
    clock = ProcessClock(world.clock, host, rate=1.0, booted_at_s=0.0)
    endpoint = host_endpoint(Reactor(tcp, host, clock), server, HTTP_PORT, timeout_s=5.0)
    failures = []
    connecting = endpoint.connect(Factory.forProtocol(Protocol))
    connecting.addErrback(failures.append)

    connecting.cancel()
    world.run(0.1)

    assert [failure.type for failure in failures] == [ConnectingCancelledError]
    assert clock.getDelayedCalls() == []
    assert list(tcp.ends) == []
