"""Links between nodes are established, lost and restored."""

import itertools

import pytest

from minicloud.kv.commands import Put
from minicloud.peer.interface import PeerAddress
from minicloud.peer.lines import MAX_UNSENT_BYTES
from minicloud.peer.link import KEEP_ALIVE_INTERVAL_S, MAX_SILENT_INTERVALS
from minicloud.raft.entries import Entry
from minicloud.raft.messages import AppendEntries, AppendReply, Heartbeat, HeartbeatReply, ReadIndexReply
from minicloud.wire.messages import decode_message, encode_message
from tests.unit.peer.memory import LATENCY_S

HEARTBEAT = Heartbeat(3, 7)
REPLY = HeartbeatReply(3, 0)


def test_two_nodes_link_both_ways_and_exchange_messages(world):
    n1, n2 = world.pair()
    assert n1.driver.all[-1] == ("up", "n2", "n2-disk")
    assert n2.driver.all[-1] == ("up", "n1", "n1-disk")
    assert n1.send("n2", HEARTBEAT)
    assert n2.send("n1", REPLY)
    world.advance(0.1)
    assert n2.driver.received == [("n1", HEARTBEAT)]
    assert n1.driver.received == [("n2", REPLY)]
    assert len(world.net.open) == 4, "one connection in each direction"


def test_links_set_tcp_no_delay_and_keep_alive(world):
    world.pair()
    assert all(each.is_no_delay and each.is_kept_alive for each in world.net.open)


def test_a_message_to_a_peer_without_a_link_is_dropped(world):
    n1, n2 = world.node("n1"), world.node("n2")
    assert not n1.send("n2", HEARTBEAT)
    n1.knows(n2)
    assert not n1.send("n2", HEARTBEAT), "the link is not established yet"
    world.advance(0.1)
    assert n2.driver.received == []


def test_the_links_report_no_event_during_a_call_to_them(world):
    n1, n2 = world.node("n1"), world.node("n2")
    n1.knows(n2)
    n2.knows(committed=None)
    world.advance(0.1)
    n2.knows(n1)  # the drivers check that this call does not report the new member
    assert n2.driver.count("up") == 0
    world.advance(0.1)
    assert n2.driver.count("up", "n1") >= 1
    n1.knows()
    n2.knows()
    world.advance(0.1)
    assert not n1.send("n2", HEARTBEAT)


def test_a_dead_peer_is_noticed_at_once_on_both_links(world):
    n1, _ = world.pair()
    world.net.die("n2")
    world.advance(0.01)
    assert n1.driver.count("lost", "n2") == 2
    assert not n1.send("n2", HEARTBEAT)


def test_a_stopped_peer_is_dialled_with_growing_delays_of_at_most_two_seconds(world):
    n1, _n2 = world.pair()
    world.net.die("n2")
    world.net.attempts.clear()
    world.advance(60, step=0.05)
    times = [at for at, host, _ in world.net.attempts if host == "n1"]
    pauses = [after - before for before, after in itertools.pairwise(times)]
    assert pauses[0] < 0.5
    assert 1.9 < max(pauses) < 2.2
    assert len(times) < 40
    assert sum("cannot reach node n2 at n2:1" in text for text in n1.warnings()) == 1, "logged once a minute"


def test_a_restarted_peer_is_linked_both_ways_as_soon_as_it_connects(world):
    n1, n2 = world.pair()
    world.net.die("n2")
    world.advance(30, step=0.05)
    n2 = world.restart(n2)
    world.net.attempts.clear()
    n2.knows(n1)
    world.advance(6 * LATENCY_S, step=LATENCY_S)
    assert [(host, to) for _, host, to in world.net.attempts] == [("n2", "n1"), ("n1", "n2")]
    world.advance(0.05)
    assert n1.driver.all[-1] == n1.driver.all[-2] == ("up", "n2", "n2-disk"), "over its link, then over ours"
    assert n1.send("n2", HEARTBEAT) and n2.send("n1", HEARTBEAT)


def test_a_link_from_the_peer_carries_messages_while_ours_is_down(world):
    n1, n2 = world.node("n1"), world.node("n2")
    n2.knows(n1)
    n1.knows(n2=PeerAddress("nowhere:1", n2.instance_id))
    world.advance(1)
    assert n1.driver.all == [("up", "n2", "n2-disk")]
    assert n1.send("n2", REPLY)
    world.advance(0.1)
    assert n2.driver.received == [("n1", REPLY)]


def test_a_newer_link_from_a_peer_replaces_the_older_one(world):
    n1, n2 = world.node("n1"), world.node("n2")
    n1.knows(n2)
    n2.knows(n1)
    world.advance(0.5)
    world.net.vanish("n2")
    n2 = world.node("n2")
    n2.knows(n1)
    world.advance(0.1)
    assert n1.driver.count("lost", "n2") >= 1, "a peer that connects again has lost its old links"
    n2.send("n1", HEARTBEAT)
    world.advance(0.1)
    assert n1.driver.received == [("n2", HEARTBEAT)]
    accepted = [each for each in world.net.open if each.host == "n1" and not each.protocol.dialled_id]
    assert len(accepted) == 1


def test_a_half_open_link_is_closed_after_some_silence(world):
    n1, _ = world.pair()
    world.net.vanish("n2")
    world.advance((MAX_SILENT_INTERVALS - 1) * KEEP_ALIVE_INTERVAL_S)
    assert n1.driver.count("lost") == 0
    world.advance(2 * KEEP_ALIVE_INTERVAL_S)
    assert n1.driver.count("lost", "n2") == 2
    assert any("it has sent nothing for 5 s" in text for text in n1.warnings())


def test_a_link_stays_up_while_bytes_arrive_even_without_a_complete_line(world):
    n1, _ = world.pair()
    ends = [end for end in world.net.open if end.host == "n1"]
    world.net.vanish("n2")
    for _ in range(3 * MAX_SILENT_INTERVALS):
        for end in ends:
            end.protocol.dataReceived(b"x")
        world.advance(KEEP_ALIVE_INTERVAL_S)
    assert n1.driver.count("lost") == 0


def test_idle_links_stay_up(world):
    n1, n2 = world.pair()
    world.advance(120, step=0.1)
    assert n1.driver.count("lost") == n2.driver.count("lost") == 0
    assert n1.driver.received == []


def test_a_node_that_was_suspended_keeps_its_links(world):
    n1, n2 = world.pair()
    world.clock.advance(3600)  # a single call at the end, as in a suspended process
    world.advance(5)
    assert n1.driver.count("lost") == n2.driver.count("lost") == 0


def test_links_end_in_a_partition_and_return_after_it(world):
    n1, n2 = world.pair()
    world.net.isolate("n1", "n2")
    world.advance(60, step=0.05)
    assert not n1.send("n2", HEARTBEAT)
    world.net.heal()
    world.advance(5)
    assert n1.send("n2", HEARTBEAT) and n2.send("n1", HEARTBEAT)
    world.advance(0.1)
    assert n2.driver.received == [("n1", HEARTBEAT)]


def test_links_to_a_removed_peer_close_without_being_reported_as_lost(world):
    n1, n2 = world.pair()
    n1.index = 2
    n1.knows(committed=2)
    world.advance(0.1)
    assert not n1.send("n2", HEARTBEAT)
    assert n1.driver.count("lost") == 0
    assert world.net.open == set()
    assert n2.driver.count("lost", "n1") == 2


def test_a_peer_with_a_new_address_is_dialled_there(world):
    n1, n2 = world.node("n1"), world.node("n2")
    n1.knows(n2=PeerAddress("elsewhere:1", n2.instance_id))
    world.advance(1)
    assert n1.driver.count("up") == 0
    n1.knows(n2)
    world.advance(0.1)
    assert n1.driver.all == [("up", "n2", "n2-disk")]


def test_a_link_stays_up_when_the_peers_instance_becomes_known(world):
    n1, n2 = world.node("n1"), world.node("n2")
    n2.knows(n1)
    n1.knows(n2=PeerAddress("n2:1", ""))
    world.advance(0.5)
    n1.knows(n2)
    world.advance(0.5)
    assert n1.driver.count("lost") == n2.driver.count("lost") == 0
    assert n1.driver.count("up", "n2", "n2-disk") >= 1


def test_links_close_if_the_peer_should_be_another_instance(world):
    n1, _n2 = world.pair()
    n1.knows(n2=PeerAddress("n2:1", "another-disk"))
    world.advance(0.5)
    assert not n1.send("n2", HEARTBEAT)
    assert n1.driver.count("wrong instance", "n2", "n2-disk") >= 2, (
        "on the link that it dialled and on the one that it accepted"
    )


def test_stopping_closes_all_links_without_reporting_them_to_the_driver(world):
    n1, n2 = world.pair()
    n1.knows(n2, n3=PeerAddress("n3:1", ""))
    world.advance(0.05)
    before = list(n1.driver.all)
    done = []
    n1.links.stop().addCallback(done.append)
    world.advance(0.1)
    assert done == [None]
    assert n1.driver.all == before
    assert world.net.open == set()
    assert "n1" not in world.net.listening
    assert n2.driver.count("lost", "n1") == 2
    attempts = len([host for _, host, _ in world.net.attempts if host == "n1"])
    n1.knows(n2)
    world.advance(5)
    assert attempts == len([host for _, host, _ in world.net.attempts if host == "n1"])


def test_stopping_twice_or_before_anything_happened_is_harmless(world):
    node = world.node("n1")
    node.knows()
    done = []
    node.links.stop().addCallback(done.append)
    node.links.stop().addCallback(done.append)
    world.advance(0.1)
    assert done == [None, None]
    assert world.clock.getDelayedCalls() == []


def test_stopping_does_not_wait_for_a_peer_that_has_stopped_reading(world):
    n1, _ = world.pair()
    for transport in world.net.open:
        transport.stalled = True
    done = []
    n1.links.stop().addCallback(done.append)
    world.advance(2)
    assert done == [None]


@pytest.mark.thorough
def test_unsent_lines_are_bounded_and_sent_when_the_peer_reads_again(world):
    n1, n2 = world.pair()
    ours = next(each for each in world.net.open if each.host == "n1" and each.protocol.dialled_id)
    ours.stalled = True
    big = decode_message(encode_message(AppendEntries(1, 0, 0, (Entry(1, 1, data=Put("k", bytes(750_000))),), 0)))
    sent = 0
    while n1.send("n2", big):
        sent += 1
        assert sent < 100
    assert MAX_UNSENT_BYTES < sent * 1_000_000 < MAX_UNSENT_BYTES + 2_500_000
    assert not n1.send("n2", HEARTBEAT)
    ours.stalled = False
    world.advance(3)
    assert len(n2.driver.received) == sent
    assert n1.send("n2", HEARTBEAT)
    world.advance(0.1)
    assert n2.driver.received[-1] == ("n1", HEARTBEAT)


def test_responses_to_a_leader_are_accepted_only_from_members(world):
    leader, late = world.node("n1", index=5), world.node("n2", index=1)
    leader.knows(late, committed=5)
    late.knows(committed=None)
    world.advance(0.1)
    for message in (HEARTBEAT, AppendReply(1, True, 9), ReadIndexReply(3, 1, 7)):
        assert leader.send("n2", message)
    world.advance(0.1)
    assert late.driver.received == [("n1", HEARTBEAT), ("n1", ReadIndexReply(3, 1, 7))]
    assert late.driver.count("up") == 0, "link events are only reported for members"
    late.index = 5
    late.knows(leader, committed=5)
    leader.send("n2", AppendReply(1, True, 9))
    world.advance(0.1)
    assert late.driver.received[-1] == ("n1", AppendReply(1, True, 9))
    assert late.driver.count("up", "n1") >= 1


def test_links_outlast_the_secret_that_opened_them(world):
    nodes = world.pair(secret=b"old")
    for secrets in ([b"old", b"new"], [b"new"], [b"newer", b"new"], [b"newer"]):
        for node in nodes:
            node.links.use_secrets(secrets)
            world.advance(0.1)
    assert [(node.driver.count("lost"), node.warnings()) for node in nodes] == [(0, [])] * 2


def test_a_peer_with_only_a_removed_secret_is_cut_off_until_it_has_the_new_one(world):
    one, other = world.pair(secret=b"old")
    one.links.use_secrets([b"new"])
    world.advance(1)
    assert one.links.linked("n2") is other.links.linked("n1") is None
    assert any("no longer have a secret in common" in line for line in one.warnings())
    other.links.use_secrets([b"old", b"new"])
    world.advance(0.1)
    assert one.links.linked("n2") is not None


@pytest.mark.parametrize(
    ("ours", "theirs", "differ"),
    [(["a"], ["a"], False), (["a", "b"], ["c", "b"], False), ([], [], False), (["a"], ["b"], True), (["a"], [], True)],
)
def test_members_notice_if_they_have_no_token_in_common(world, ours, theirs, differ):
    one, other = world.pair(secret=b"old")
    one.links.use_tokens(ours)
    world.advance(0.1)
    assert one.links.other_token_ids() == [], "the other node has not told its tokens yet"
    for node, tokens, secrets in ((other, theirs, [b"old", b"new"]), (one, ours, [b"new"])):
        node.links.use_secrets(secrets)
        node.links.use_tokens(tokens)
        world.advance(0.1)
        assert (one.links.other_token_ids(), other.links.other_token_ids()) == (
            (["n2"], ["n1"]) if differ else ([], [])
        )
    other.links.use_tokens(ours)
    world.advance(0.1)
    assert one.links.other_token_ids() == other.links.other_token_ids() == []


def test_the_proof_of_a_token_is_different_on_each_link(world):
    nodes = world.pair()
    for node in nodes:
        node.links.use_tokens(["the same token"])
    world.advance(0.1)
    proofs = [proof for node in nodes for link in node.links._open for proof in link._their_token_proofs]
    assert len(proofs) == len(set(proofs)) == 4
