"""A client uses each ticket for only one stay in a lock's queue, and tells the node so."""

import httpx

from minicloud.client import Client
from tests.support.scripted_servers import PUT_DONE


def requests_of_a_lock(queued=(), **options):
    """Hold a lock once. The first requests are refused, with these values of the field ``queued``."""
    requests = []
    refusals = [{"status": 409, "code": "lock_taken", "queued": each} for each in queued]

    def respond(request):
        requests.append(request)
        if refusals:
            return httpx.Response(409, json=refusals.pop(0), headers={"Content-Type": "application/problem+json"})
        return httpx.Response(200, json=PUT_DONE | {"create_revision": 12, "deleted": True})

    with Client("a:9001", transport=httpx.MockTransport(respond)) as kv, kv.lock("job", "10m", **options):
        pass
    return requests


def test_a_waiter_that_has_lost_its_place_queues_with_a_new_ticket():
    *attempts, _release = requests_of_a_lock(queued=[True, False])
    joined, resumed, joined_again = [each.url.params["ticket"] for each in attempts]
    assert joined == resumed != joined_again
    assert {each.headers["Minicloud-Ticket"] for each in attempts} == {"single-use"}


def test_a_release_that_leaves_the_key_in_place_says_that_it_is_one():
    release = requests_of_a_lock(at_least="1m")[-1]
    assert (release.method, release.headers["Minicloud-Ticket"]) == ("PUT", "released")
