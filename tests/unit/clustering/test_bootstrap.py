"""How a node with ``bootstrap`` creates a cluster."""

from random import Random

import pytest

from minicloud.clustering.lifecycle import MAX_SETTLING_DELAY_S
from minicloud.http.outgoing.sender import NoResponse
from minicloud.storage.encryption import NO_KEYS
from minicloud.storage.storage import Storage
from tests.unit.clustering.startup import (
    ADDED,
    FIRST_ENTRY,
    ITSELF,
    LISTS_US,
    A,
    B,
    Startup,
    after_bootstrap,
    bootstrapping,
)


def test_a_node_with_bootstrap_creates_a_cluster_at_once_if_no_other_node_runs() -> None:
    startup = bootstrapping().start()
    assert startup.storage.identity.cluster_id == "a-cluster"
    assert startup.links.listens_on == "10.0.0.1:9011"
    assert startup.put().created
    again = Storage.open(startup.files.crash(Random(1)), node_id="node1", new_instance_id=lambda: "x", keys=NO_KEYS)
    assert again.identity.cluster_id == "a-cluster"
    assert again.recovered.entries[0] == FIRST_ENTRY


def test_bootstrap_is_ignored_if_the_data_folder_belongs_to_a_cluster(captured_log) -> None:
    first = bootstrapping().start()
    again = bootstrapping(files=first.files.kill()).start()
    assert again.storage.identity.cluster_id == "a-cluster"
    assert "bootstrap is ignored: the data directory already belongs to cluster a-cluster" in captured_log(
        "minicloud.identity.participation"
    )


def test_a_node_without_bootstrap_creates_no_cluster() -> None:
    startup = Startup(join_url=()).start()
    startup.advance(30)
    assert startup.storage.identity.cluster_id == ""
    assert startup.links.listens_on, "a member may add it"


@pytest.mark.parametrize(
    ("join_url", "advice"),
    [((), "set join_url"), ((ITSELF,), "add another node to join_url")],
)
def test_a_node_without_other_nodes_in_join_url_logs_how_to_add_it(captured_log, join_url, advice) -> None:
    Startup(join_url=join_url).start()
    assert captured_log("minicloud.identity.joining") == [
        f"waiting for a cluster: {advice}, or run this on a member's machine: "
        "cloudctl join node1 10.0.0.1:9011 --http-addr kv.example:9001"
    ]


def test_a_node_with_bootstrap_does_not_wait_to_be_added(captured_log) -> None:
    after_bootstrap(has_data=False, join_url=())
    assert captured_log("minicloud.identity.joining") == []


def test_a_node_with_bootstrap_that_lost_its_disk_joins_its_old_cluster() -> None:
    startup = bootstrapping()
    startup.others.status, startup.others.join = {B: LISTS_US}, {B: ADDED}
    startup.start().advance(5)
    assert startup.storage.identity.cluster_id == "", "the leader tells it the cluster"
    assert {server for _, server in startup.others.join_attempts} == {A, B}
    assert isinstance(startup.put(), Exception)


def test_a_node_with_bootstrap_waits_while_another_node_does_not_respond(captured_log) -> None:
    startup = bootstrapping()
    startup.others.status = {B: NoResponse("no response within 1 s")}
    startup.start().advance(60)
    assert startup.storage.identity.cluster_id == ""
    assert not startup.links.listens_on
    assert startup.node.status().problem.startswith("This node has no data and creates no cluster yet: http://b:2")
    assert isinstance(startup.put(), Exception)
    assert len(captured_log("minicloud.identity.participation")) == 1
    startup.others.status = {}
    startup.advance(MAX_SETTLING_DELAY_S)
    assert startup.storage.identity.cluster_id == "a-cluster"
    assert startup.node.status().problem is None


def test_the_next_start_completes_an_interrupted_bootstrap() -> None:
    for last_step in range(100):
        startup = bootstrapping().open()
        startup.stop_after(last_step)
        startup.lifecycle.start(startup.links)
        if startup.storage.identity.cluster_id and last_step > 10:
            return
        again = bootstrapping(files=startup.files.crash(Random(last_step))).start()
        assert again.storage.identity.cluster_id == "a-cluster"
        assert again.put().created
        assert again.storage.recovered.entries in ((), (FIRST_ENTRY,))
    pytest.fail("the bootstrap never ended")


def test_a_node_that_crashed_while_it_created_a_cluster_can_still_join_another_one() -> None:
    startup = bootstrapping().open()
    startup.stop_after(2)  # The first entry is on disk, but not the id of the cluster.
    startup.lifecycle.start(startup.links)
    again = bootstrapping(files=startup.files.kill())
    again.others.status, again.others.join = {B: LISTS_US}, {B: ADDED}
    again.start().advance(5)
    assert isinstance(again.put(), Exception), "it does not lead a cluster of its own"
