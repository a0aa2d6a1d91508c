"""After an attempt with an unknown outcome, a client neither writes twice nor reports a failure."""

import pytest

from minicloud.client import OutcomeUnknown
from minicloud.client.requests import write_request
from tests.support.scripted_servers import NO_LEADER, PUT_DONE, Network, document, problem, silence

A = "a:9001"
B = "b:9002"
DONE = document(PUT_DONE)
UNKNOWN = problem(504, "outcome_unknown")


def idempotency_keys(network: Network) -> list[str | None]:
    return [seen.headers.get("idempotency-key") for seen in network.seen]


@pytest.mark.parametrize(
    "failures",
    [(NO_LEADER, NO_LEADER), (UNKNOWN, NO_LEADER)],
    ids=["no leader", "unknown outcome"],
)
def test_each_retry_has_the_idempotency_key_of_the_first_attempt(network: Network, failures) -> None:
    network.serve(A, *failures, DONE)
    network.result(network.client(A).put("k", b"v"))
    first, *retries = idempotency_keys(network)
    assert first is not None
    assert retries == [first, first]


@pytest.mark.parametrize(
    ("method", "target", "refusal"),
    [
        pytest.param("PUT", "/kv/k", problem(404, "unknown_path"), id="unknown path"),
        pytest.param("PUT", "/kv/k", problem(403, "forbidden", right="lease"), id="foreign lease"),
        pytest.param("PUT", "/kv/k", problem(403, "forbidden", right="write", token_edited=True), id="edited token"),
        pytest.param("POST", "/kv", problem(403, "forbidden", right="write"), id="import"),
        pytest.param("DELETE", "/leases/7", problem(403, "forbidden", right="write"), id="keys of a lease"),
    ],
)
def test_a_refusal_that_the_first_attempt_may_have_escaped_proves_nothing(
    network: Network, method, target, refusal
) -> None:
    network.serve(A, UNKNOWN, refusal)
    with pytest.raises(OutcomeUnknown):
        network.result(network.client(A)._session.router.call(write_request(method, target), 5.0))


def test_an_unanswered_shortcut_to_the_leader_leaves_the_outcome_unknown(network: Network) -> None:
    def forwarded(request):
        request.setHeader("Minicloud-Forwarded-To", f"http://{B}")
        return DONE(request)

    network.serve(A, forwarded, problem(401, "unauthorized"))
    network.serve(B, UNKNOWN)
    client = network.client(A, B)
    network.result(client.put("k", b"first"))
    with pytest.raises(OutcomeUnknown):
        network.result(client.put("k", b"second"))


def test_a_write_with_a_short_timeout_is_not_sent_to_two_servers_like_a_read(network: Network) -> None:
    network.serve(A, silence)
    network.serve(B, DONE)
    without_key = write_request("PUT", "/kv/k").with_idempotency_key(None)
    with pytest.raises(OutcomeUnknown):
        network.result(network.client(A, B)._session.router.call(without_key, 2.0))
    assert network.requests() == [f"PUT {A}/kv/k"]
