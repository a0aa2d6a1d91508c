"""A busy node still sends its heartbeats."""

from minicloud.raft.messages import Heartbeat
from tests.sim.stage import elect, settle, world_of


def test_a_leader_whose_timers_are_late_sends_its_heartbeats_in_time(monkeypatch):
    world = world_of()
    leader = elect(world)
    settle(world)
    sent, send = [], leader.send
    monkeypatch.setattr(leader, "send", lambda to, message: sent.append(message) or send(to, message))
    for _ in range(40):  # reactor turns of 30 ms with one tick each
        leader.stop_acting()
        world.run(0.03)
        leader.act_again()
    heartbeats = [message for message in sent if isinstance(message, Heartbeat)]
    assert len(heartbeats) >= 2 * 18, "every other turn, to each of two followers"
