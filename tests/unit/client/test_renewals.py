"""A holder outlasts slow and hung servers, but never counts on more time than the cluster gives."""

import pytest

from minicloud.client import LockLost
from minicloud.client.leases import LeaseState
from tests.support.scripted_servers import NO_LEADER, PUT_DONE, STEP_S, Network, document, late, raw, redirect, silence

SERVER = "a:9001"
SECOND = "b:9002"
THIRD = "c:9003"
TTL_S = 3
DONE = document(PUT_DONE | {"create_revision": 12, "id": 5, "ttl": "3s", "key_count": 0})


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
    lease = LeaseState(client._session, TTL_S)
    network.result(lease.acquire())
    assert not lease.is_lost
    pass_time(network, TTL_S + 0.1)
    assert lease.is_lost


# Several servers


def due_for_renewal(network, kind="lock", grant=DONE):
    """Return a lock or a lease that has 2 s left."""
    network.serve(SERVER, grant)
    client = network.client(SERVER, SECOND, THIRD)
    held = client.lock("k", TTL_S) if kind == "lock" else client.lease(TTL_S)
    network.result(held.acquire())
    network.advance(1)
    network.seen.clear()
    return held


def servers_asked_to_renew(network, held):
    network.result(held.renew())
    network.advance(TTL_S + 0.1 - network.clock.seconds())
    assert not held.is_lost
    return [seen.server for seen in network.seen]


@pytest.mark.parametrize("kind", ["lock", "lease"])
@pytest.mark.parametrize("follower", [silence, NO_LEADER], ids=["forwards", "refuses"])
def test_a_renewal_waits_for_a_slow_leader_while_it_tries_the_others(network, kind, follower):
    held = due_for_renewal(network, kind)
    network.serve(SERVER, late(network, 1.9, DONE), always=follower)
    network.serve(SECOND, always=follower)
    network.serve(THIRD, always=follower)
    assert servers_asked_to_renew(network, held)[:3] == [SERVER, SECOND, THIRD]


@pytest.mark.parametrize("is_hung", [False, True])
def test_a_renewal_that_tries_a_shortcut_outlasts_a_slow_or_hung_leader(network, is_hung):
    forwarded = raw(200, b'{"create_revision": 12, "revision": 12}', minicloud_forwarded_to=f"http://{THIRD}")
    held = due_for_renewal(network, grant=forwarded)
    network.serve(SERVER, always=DONE if is_hung else silence)
    network.serve(THIRD, silence if is_hung else late(network, 1.9, DONE), always=silence)
    assert servers_asked_to_renew(network, held)[:2] == [THIRD, SERVER]


def test_a_renewal_asks_the_followers_again_while_they_replace_a_hung_leader(network):
    held = due_for_renewal(network)
    network.serve(SERVER, always=silence)
    network.serve(SECOND, silence, DONE)
    network.serve(THIRD, always=silence)
    assert servers_asked_to_renew(network, held) == [SERVER, SECOND, THIRD, SECOND]


def test_a_renewal_is_not_redirected_to_a_silent_leader_twice(network):
    held = due_for_renewal(network)
    network.serve(SERVER, *[redirect(f"http://{THIRD}")] * 2, DONE)
    network.serve(THIRD, always=silence)
    assert servers_asked_to_renew(network, held) == [SERVER, THIRD, SERVER, SERVER]


def test_a_renewal_without_threads_passes_a_hung_server(network, monkeypatch):
    held = due_for_renewal(network)
    monkeypatch.setattr(held.transport, "try_start", lambda work: work.close())
    network.serve(SERVER, always=silence)
    network.serve(SECOND, DONE)
    assert servers_asked_to_renew(network, held) == [SERVER, SECOND]


def test_a_holder_that_is_cut_off_gives_up_when_its_ttl_ends(network):
    held = due_for_renewal(network)
    for server in (SERVER, SECOND, THIRD):
        network.serve(server, always=silence)
    with pytest.raises(LockLost):
        network.result(held.keep(), within_s=2 + STEP_S)
