"""The simulated clients that retry with an Idempotency-Key."""

from random import Random

from minicloud.kv.commands import IdempotentRequest, Put
from tests.sim.mix import MAX_ATTEMPTS, KeyedRequest, Mix
from tests.sim.stage import elect, world_of


def test_a_client_gives_up_although_two_attempts_at_once_go_past_the_limit():
    world = world_of(all_operations=True, store_limits=(("n1", 2000),))
    elect(world, "n1")
    too_large = IdempotentRequest("request", b"0", Put("k", b"v" * 5000))
    request = KeyedRequest("k", too_large, Random(1), attempts=MAX_ATTEMPTS - 1)
    mix = Mix(world.clients)
    mix._send(request, "n1")
    mix._send(request, "n2")
    world.run(2.0)
    assert request.is_done
    assert [call.refusal for call in world.clients.calls] == ["StoreFull", "StoreFull"]
