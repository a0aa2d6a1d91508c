"""How a node with damaged data is rebuilt from its cluster."""

import json

import pytest
from twisted.internet.defer import Deferred
from twisted.web.http_headers import Headers

from minicloud.clustering.joining import MAX_DELAY_S
from minicloud.clustering.rebuilding import REBUILD_TIMEOUT_S, rebuild
from minicloud.http.outgoing.sender import ClientResponse, NoResponse
from minicloud.storage.errors import Damaged
from minicloud.storage.identity import IDENTITY_FILE
from tests.unit.clustering.startup import (
    ADDED,
    A,
    B,
    Startup,
    after_bootstrap,
    bootstrapping,
    connection_refused,
    status,
)


def damaged() -> tuple[Startup, Damaged]:
    files = after_bootstrap(has_data=True).files.kill()
    files.flip("hard_state", 40)
    startup = bootstrapping(files=files)
    with pytest.raises(Damaged) as caught:
        startup.open()
    return startup, caught.value


def begin_rebuilding(startup: Startup, damage: Damaged) -> list[object]:
    results: list[object] = []
    work = rebuild(startup.files, damage, startup.context)
    Deferred.fromCoroutine(work).addBoth(results.append)
    return results


def test_a_damaged_data_folder_is_replaced_once_the_cluster_has_added_the_node_as_a_new_instance() -> None:
    startup, damage = damaged()
    startup.others.status, startup.others.join = {A: status("a-cluster")}, {A: 503}
    before = startup.files.fingerprint()
    results = begin_rebuilding(startup, damage)
    startup.advance(5)
    assert results == []
    assert startup.files.fingerprint() == before
    startup.others.join = {A: ADDED}
    startup.advance(5)
    assert results == [None]
    join_request = json.loads(startup.others.join_requests[-1].body)
    new_instance = join_request["instance_id"]
    assert new_instance != "an-instance"
    assert join_request["cluster_id"] == "a-cluster"
    startup.open()
    assert (startup.storage.identity.instance_id, startup.storage.identity.cluster_id) == (new_instance, "a-cluster")
    assert startup.storage.recovered.entries == ()
    assert b"an-instance" in startup.files.content(f"damaged-1/{IDENTITY_FILE}")


@pytest.mark.parametrize("response", [400, 409])
def test_a_member_that_refuses_is_not_asked_again_without_the_limit(response: int) -> None:
    startup, damage = damaged()
    startup.others.status, startup.others.join = {A: status("a-cluster")}, {A: response}
    begin_rebuilding(startup, damage)
    sent = zip(startup.others.join_attempts, startup.others.join_requests, strict=True)
    assert [json.loads(request.body).get("only") for (_, base), request in sent if base == A] == ["replace"]


@pytest.mark.parametrize("response", [connection_refused(), status(), status("a-cluster"), "silence"])
def test_a_damaged_data_folder_is_not_changed_if_no_member_adds_the_node(response: object) -> None:
    startup, damage = damaged()
    startup.others.status = {A: NoResponse("no response") if response == "silence" else response}
    before = startup.files.fingerprint()
    results = begin_rebuilding(startup, damage)
    startup.advance(REBUILD_TIMEOUT_S + MAX_DELAY_S)
    assert results[0].value is damage
    assert startup.files.fingerprint() == before


@pytest.mark.parametrize("own_cluster", [status("a-cluster"), "silence"])
def test_a_damaged_node_does_not_join_another_cluster(own_cluster: object) -> None:
    """Another node has lost its disk and founded a second cluster, while the rest of ours is not ready yet."""
    startup, damage = damaged()
    startup.others.status = {
        A: status("theirs", node_id="node3"),
        B: NoResponse("no response") if own_cluster == "silence" else own_cluster,
    }
    startup.others.join = {A: 409, B: 503}
    before = startup.files.fingerprint()
    results = begin_rebuilding(startup, damage)
    startup.advance(5)
    assert results == []
    assert startup.files.fingerprint() == before
    # A leader rejects a request that names another cluster than its own.
    assert all(json.loads(each.body)["cluster_id"] == "a-cluster" for each in startup.others.join_requests)


def test_a_damaged_data_folder_of_another_cluster_is_rejected() -> None:
    startup, damage = damaged()
    startup.others.status = {A: status("theirs", node_id="other")}
    results = begin_rebuilding(startup, damage)
    assert "expected a data directory of cluster theirs" in str(results[0].value)


def test_a_damaged_duplicate_does_not_ask_again_at_its_next_start() -> None:
    startup, damage = damaged()
    startup.others.status = {A: status("a-cluster")}
    for response in (ClientResponse(A, 409, Headers(), b'{"id_in_use": true}'), ADDED):
        startup.others.join = {A: response}
        (result,) = begin_rebuilding(startup, damage)
        assert "It stays out of the cluster" in str(result.value)
    assert len(startup.others.join_requests) == 1
