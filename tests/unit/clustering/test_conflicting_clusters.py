"""What a node does if another cluster claims it."""

import json
from pathlib import Path
from random import Random

import pytest
from attrs import evolve
from twisted.internet.defer import Deferred

from minicloud.clustering.foreign_contacts import FORGET_S, PATIENCE_S
from minicloud.clustering.joining import MAX_SETTLING_DELAY_S
from minicloud.kv.commands import Put
from minicloud.node.errors import NodeStarting, NodeStopping, Suspended, UnknownCluster
from minicloud.node.members.join_request import JoinRequest
from minicloud.raft.configuration import Configuration, Member
from minicloud.raft.entries import Entry, EntryKind
from minicloud.wire.handshake import FORMAT, Claim
from tests.unit.clustering.startup import (
    ADDED,
    FIRST_ENTRY,
    LISTS_US,
    A,
    B,
    Startup,
    after_bootstrap,
    bootstrapping,
    connection_refused,
    status,
)


def test_a_paused_node_asks_the_others_again_before_it_creates_a_cluster() -> None:
    """The others did not run when it asked first, but they run when it continues."""
    startup = bootstrapping()
    late_status: Deferred[object] = Deferred()
    startup.others.status = {A: late_status}
    startup.start()
    startup.clock.rightNow += 1.0
    startup.others.status = {A: status("a-cluster")}
    late_status.callback(connection_refused())
    assert startup.storage.identity.cluster_id == ""


def test_a_node_without_data_joins_the_cluster_that_claims_it() -> None:
    startup = after_bootstrap(has_data=False)
    startup.others.status, startup.others.join = {A: LISTS_US}, {A: ADDED}
    startup.lifecycle.claimed("node2", "theirs")
    startup.advance(1)
    assert startup.storage.identity.cluster_id == ""
    assert startup.node.status().configuration.members == ()
    assert startup.node.status().term == 0
    assert startup.node.status().problem is None
    assert json.loads(startup.others.join_requests[-1].body)["instance_id"] == "an-instance"
    assert startup.lifecycle.cluster_offered("theirs")


def test_a_founder_that_lost_its_disk_does_not_leave_its_cluster_while_it_catches_up() -> None:
    """It has only the first entry, in which its previous instance is the only member. It may have voted."""
    startup = Startup().open()
    startup.storage.set_cluster("ours")
    (founder,) = FIRST_ENTRY.configuration.members
    founders = Configuration((evolve(founder, instance_id="its-previous-instance"),), FORMAT)
    startup.storage.append([Entry(1, 1, kind=EntryKind.CONFIGURATION, configuration=founders)])
    startup.storage.sync()
    again = Startup(files=startup.files.kill())
    again.others.status = {A: LISTS_US}
    again.start().advance(5)
    assert again.storage.identity.cluster_id == "ours"


def test_a_node_with_data_that_another_cluster_claims_stops_serving_and_keeps_its_data() -> None:
    startup = after_bootstrap(has_data=True)
    results: list[object] = []
    startup.node.propose(Put("pending", b"v"), 1.0).addErrback(lambda failure: results.append(failure.value))
    startup.lifecycle.claimed("node2", "theirs")
    assert isinstance(results[0], Suspended), "it arrived in the same reactor turn, and was not proposed yet"
    assert isinstance(startup.put(), Suspended)
    assert startup.storage.identity.cluster_id == "a-cluster"
    assert startup.node.store.get("k").value == b"v"
    assert "node2" in startup.node.status().problem
    problem = startup.node.status().problem
    assert "to cluster a-cluster, but node node2 is in cluster theirs" in problem
    assert "If theirs is an old cluster that you no longer need, stop its nodes" in problem
    assert "If you want to keep theirs" in problem
    assert f"move {Path('data/node1')} away" in problem
    startup.advance(60)
    assert isinstance(startup.put(), Suspended)
    assert startup.others.join_attempts == [], "it does not ask to join"


def test_a_claimed_node_with_data_acknowledges_nothing_after_a_restart() -> None:
    files = after_bootstrap(has_data=True).files.kill()
    again = bootstrapping(files=files)
    again.others.status = {A: LISTS_US}
    again.start()
    assert isinstance(again.put(), Suspended)
    again.advance(5)
    assert again.node.store.get("k").value == b"v", "its keys can still be read"


def suspended() -> Startup:
    """Return a node with data that has given way to a cluster. That cluster does not respond any more."""
    startup = after_bootstrap(has_data=True)
    startup.lifecycle.claimed("node2", "theirs", Claim(has_quorum=True))
    return startup


def test_neither_silence_nor_a_confirmation_nor_a_restart_ends_a_suspension() -> None:
    startup = suspended()
    startup.others.status = {A: status("a-cluster")}
    startup.advance(15)
    assert isinstance(startup.put(), Suspended)
    again = bootstrapping(files=startup.files.crash(Random(1))).start()
    assert isinstance(again.put(), Suspended)
    assert again.node.status().problem.endswith("cloudctl dismiss theirs")


def test_a_dismissed_cluster_is_ignored_for_good() -> None:
    startup = suspended()
    with pytest.raises(UnknownCluster):
        startup.node.dismiss("a-typing-error")
    startup.node.dismiss("theirs")
    assert startup.put().created is False
    again = bootstrapping(files=startup.files.crash(Random(1)))
    again.others.status = {A: LISTS_US}
    again.start().lifecycle.claimed("node2", "theirs", Claim(has_quorum=True))
    assert again.put().created is False
    assert not again.node.status().other_clusters


def test_a_suspension_on_a_full_disk_holds_and_is_saved_later() -> None:
    startup = after_bootstrap(has_data=True)
    startup.files.capacity = startup.files.used_bytes
    startup.lifecycle.claimed("node2", "theirs", Claim(has_quorum=True))
    with pytest.raises(Suspended, match="no room to write"):
        startup.node.dismiss("theirs")
    assert isinstance(startup.put(), Suspended)
    startup.files.capacity = None
    startup.advance(MAX_SETTLING_DELAY_S)
    assert isinstance(bootstrapping(files=startup.files.crash(Random(1))).start().put(), Suspended)


def restarted_member_of_three(**settings) -> Startup:
    """Return a member of a cluster of three that has not started again yet."""
    startup = Startup(**settings).open()
    others = [Member(f"node{number}", f"10.0.0.{number}:9011", f"10.0.0.{number}:9001") for number in (2, 3)]
    members = Configuration((*FIRST_ENTRY.configuration.members, *others), FORMAT)
    startup.storage.create_cluster(Entry(1, 1, kind=EntryKind.CONFIGURATION, configuration=members), "a-cluster")
    return Startup(files=startup.files.kill(), **settings)


def test_a_restarted_member_does_not_wait_for_the_others() -> None:
    again = restarted_member_of_three()
    again.others.status = {A: "silence", B: "silence"}
    again.start()
    assert again.links.listens_on
    assert again.runner.control.is_running


def test_a_restarted_member_fails_if_join_url_names_another_cluster() -> None:
    again = restarted_member_of_three()
    again.others.status = {A: status("theirs", node_id="other")}
    again.start()
    assert "expected a data directory of cluster" in str(again.failures[0])


def test_a_starting_node_reports_starting_and_not_stopping() -> None:
    startup = bootstrapping().open()
    assert isinstance(startup.put(), NodeStarting)
    startup.lifecycle.start(startup.links)
    startup.runner.stop()
    assert isinstance(startup.put(), NodeStopping)


def test_a_node_does_not_take_the_time_before_its_start_for_a_pause() -> None:
    """Otherwise, join requests that arrive before it creates the cluster would make it reject others for two seconds."""
    startup = bootstrapping().open()
    startup.clock.rightNow += 10.0
    startup.node.check_age()
    startup.lifecycle.start(startup.links)
    assert startup.runner.control.is_running
    startup.node.check_age()


def test_a_data_folder_of_another_cluster_is_rejected() -> None:
    files = after_bootstrap(has_data=True).files.kill()
    again = bootstrapping(files=files)
    again.others.status = {A: status("theirs", node_id="other")}
    again.start()
    assert "expected a data directory of cluster theirs (the cluster of http://a:1 in join_url)" in str(
        again.failures[0]
    )
    assert not again.links.listens_on


def test_a_claim_without_a_quorum_is_shown_and_checked_again() -> None:
    startup = after_bootstrap(has_data=True, join_url=(), bootstrap_expect=1)
    startup.node.join(JoinRequest("node2", "b:12", "b:2"), 1.0)
    startup.advance(1)
    startup.lifecycle.claimed("node9", "theirs")
    assert startup.put().created is False
    assert "node node9 is in cluster theirs" in startup.node.status().other_clusters["theirs"]
    startup.advance(FORGET_S + MAX_SETTLING_DELAY_S)
    assert not startup.node.status().other_clusters
    startup.lifecycle.claimed("node9", "theirs", Claim(has_quorum=True))
    assert isinstance(startup.put(), Suspended)


def test_a_founder_gives_way_to_a_cluster_that_never_finds_it() -> None:
    """Both have data, and ours has the smaller node id. But the other one has no join_url that leads here."""
    startup = after_bootstrap(has_data=True)
    startup.others.status = {A: status("theirs") | {"has_stored": True}}
    startup.advance(MAX_SETTLING_DELAY_S)
    assert startup.put().created is False
    startup.advance(PATIENCE_S + MAX_SETTLING_DELAY_S)
    assert isinstance(startup.put(), Suspended)


def test_a_founder_stops_searching_once_all_of_join_url_is_in_its_cluster() -> None:
    startup = after_bootstrap(has_data=True)
    startup.others.status = {A: status("a-cluster"), B: status("a-cluster", node_id="node3")}
    startup.advance(MAX_SETTLING_DELAY_S)
    again = bootstrapping(files=startup.files.kill())
    again.others.status = startup.others.status | {B: status("theirs", node_id="a-node") | {"has_stored": True}}
    assert again.start().put().created is False
