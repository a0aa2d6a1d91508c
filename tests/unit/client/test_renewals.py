"""A client never believes that it holds a lock or a lease for longer than the cluster keeps it."""

from minicloud.client import LockLost
from minicloud.client.leases import LeaseState
from tests.support.scripted_servers import PUT_DONE, STEP_S, Network, document, silence

SERVER = "a:9001"
TTL_S = 3
DONE = document(PUT_DONE | {"create_revision": 12})


def done_after(network, seconds):
    def respond(request):
        network.clock.callLater(seconds, lambda: (request.write(DONE(request)), request.finish()))
        return silence(request)

    return respond


def pass_time(network, seconds):
    for _ in range(round(seconds / STEP_S)):
        network.advance(STEP_S)


def test_the_ttl_counts_from_the_sending_of_a_renewal():
    network = Network()
    network.serve(SERVER, DONE, done_after(network, 1.5), always=silence)
    lock = network.client(SERVER).lock("k", ttl=TTL_S)
    network.result(lock.acquire())
    ended = []
    network.start(lock.keep()).addErrback(lambda failure: ended.append(failure.type))
    pass_time(network, TTL_S + 0.5)
    assert ended == [], "the renewal was sent after a second"
    pass_time(network, 0.8)
    assert ended == [LockLost]


def test_a_lock_with_little_time_left_is_renewed_before_it_is_handed_out():
    network = Network()
    network.serve(SERVER, done_after(network, 2.5), DONE, always=silence)
    network.result(network.client(SERVER).lock("k", ttl=TTL_S).acquire(), within_s=2.8)
    assert len(network.seen) == 2


def test_a_lease_that_nobody_renews_is_lost_after_its_ttl():
    network = Network()
    network.serve(SERVER, document({"id": 5, "ttl": "3s", "key_count": 0, "revision": 5}), always=silence)
    client = network.client(SERVER)
    lease = LeaseState(client, client._transport, TTL_S)
    network.result(lease.acquire())
    assert not lease.is_lost
    pass_time(network, TTL_S + 0.1)
    assert lease.is_lost
