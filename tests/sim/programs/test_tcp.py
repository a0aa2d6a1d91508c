"""A simulated connection sends when a real one would, if its process waits for a slow disk."""

from random import Random

import pytest
from twisted.internet.protocol import Protocol

from tests.sim.programs.hosts import Host
from tests.sim.programs.tcp import End
from tests.sim.settings import SimSettings
from tests.sim.world import World

BUFFER_BYTES = 600


class Receiver(Protocol):
    count = 0

    def dataReceived(self, data):
        self.count += len(data)


@pytest.fixture
def world():
    return World(SimSettings(has_programs=True), seed=1)


@pytest.fixture
def connection(world):
    tcp = world.servers.tcp
    tcp.buffer_bytes = BUFFER_BYTES
    ours, theirs = (End(tcp, Host(tcp, name, Random(1))) for name in ("c0", "c1"))
    ours.other, theirs.other = theirs, ours
    receiver = Receiver()
    theirs.begin(receiver)
    return ours, receiver


def test_bytes_that_are_written_after_a_sync_wait_for_it(world, connection):
    end, receiver = connection
    end.process.busy_until = world.clock.rightNow + 1.0
    end.write(b"x")

    world.run(0.9)
    assert receiver.count == 0
    world.run(0.2)
    assert receiver.count == 1


@pytest.mark.parametrize(("size", "arrives_whole"), [(BUFFER_BYTES + 1, True), (3 * BUFFER_BYTES, False)])
def test_a_later_sync_delays_only_what_exceeds_the_kernels_buffers(world, connection, size, arrives_whole):
    end, receiver = connection
    end.write(b"x" * size)
    end.process.busy_until = world.clock.rightNow + 1.0

    world.run(0.9)
    assert (receiver.count == size) is arrives_whole
    world.run(0.2)
    assert receiver.count == size
